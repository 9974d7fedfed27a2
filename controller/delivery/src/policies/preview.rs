//! What policy files would change against the policy in force: the fields, the releases, and the users. Nothing is
//! published or stored. Releases follow the files in a copy of the fleet, by the code of the release loop.

mod release;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use ombre_api::schemas;
use ombre_language::changes::{FieldChange, ServiceChange, changed_services, other_changes};
use ombre_language::decisions::{CandidateDecision, Overrides};
use ombre_language::problem::{Problem, Problems};
use ombre_plan::decisions::DecisionTable;
use ombre_release::duration::Moment;
use ombre_release::fleet::{Attempt, Circumstances, Fleet, Reconciled};
use ombre_release::machine::{Event, Outside, Release};
use ombre_runtime::files::StoredFiles;
use ombre_store::{PolicyFile, StoredRelease};
use serde::Serialize;
use utoipa::ToSchema;

use super::active::ActivePolicy;
use super::automation::by_itself_now;
use super::compiled::{Compiled, Deciders};
use super::hosts::KnownHosts;
pub(crate) use release::{ReleaseChange, ReleaseEffect};
pub(super) use text::Moved;

/// What is in force.
pub struct InForce<'a> {
    /// The files of the policy.
    pub files: &'a [PolicyFile],
    /// The policy.
    pub compiled: &'a Compiled,
    /// The releases, by service.
    pub releases: BTreeMap<String, (Attempt, Release)>,
    /// What people decided beside them.
    pub overrides: Overrides,
}

impl<'a> InForce<'a> {
    /// The active policy with the stored releases.
    pub fn of(active: &'a ActivePolicy, releases: impl Iterator<Item = StoredRelease>) -> Self {
        Self {
            files: &active.files,
            compiled: &active.compiled,
            releases: releases
                .map(|it| (it.service, (it.attempt, it.release)))
                .collect(),
            overrides: active.deciders.overrides.clone(),
        }
    }
}

/// What policy files would change.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Preview {
    /// Whether anything changes.
    pub changes: bool,
    /// The services that change.
    pub services: Vec<ServicePreview>,
    /// Fields outside of services that differ: clusters, listeners and `debug`.
    #[schema(value_type = Vec<schemas::FieldChange>)]
    pub other: Vec<FieldChange>,
    /// Files that are not among those in force. They count once `ombre serve --policy` names them.
    pub new_files: Vec<String>,
    /// What is valid, and probably a mistake.
    #[schema(value_type = Vec<schemas::Problem>)]
    pub warnings: Vec<Problem>,
}

/// What changes in a service.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ServicePreview {
    /// Its fields and its users.
    #[serde(flatten)]
    #[schema(value_type = schemas::ServiceChange)]
    pub change: ServiceChange,
    /// What happens to its release. `null` when it has none, before and after.
    pub release: Option<ReleaseChange>,
    /// What ombre does with the release by itself afterwards. `null` without a release.
    pub by_itself: Option<String>,
}

/// Compares what is in force with the same policy in which `given` replaces the files that it stands for.
///
/// # Errors
/// The problems for which the controller would refuse the files.
pub fn preview(
    in_force: &InForce<'_>,
    given: &[PolicyFile],
    now: Moment,
) -> Result<Preview, Problems> {
    preview_with_hosts(in_force, given, &KnownHosts::default(), now)
}

/// [`preview`], with what Envoys report of their clusters.
pub fn preview_with_hosts(
    in_force: &InForce<'_>,
    given: &[PolicyFile],
    hosts: &KnownHosts,
    now: Moment,
) -> Result<Preview, Problems> {
    let (files, new_files) = replace(in_force.files, given);
    let loaded = StoredFiles(&files).load()?;
    let after = Compiled::new(loaded, &in_force.compiled.slots);
    let mut fleet = Fleet::restore(in_force.releases.clone());
    let outside = in_force.overrides.outside(now);
    follow(
        &mut fleet,
        in_force.compiled,
        &KnownHosts::default(),
        outside,
        now,
    );
    let before = fleet.clone();
    let decided_before = decide(&before, in_force.compiled, &in_force.overrides, now);
    Problems::none_of(
        after
            .policy
            .check_successors(&in_force.compiled.policy, &decisions(&before)),
    )?;
    Problems::none_of(after.policy.check_interventions(&in_force.compiled.slots))?;
    Problems::none_of(after.policy.check_slots(&in_force.compiled.slots))?;
    let reconciled = follow(&mut fleet, &after, hosts, outside, now);
    let decided_after = decide(&fleet, &after, &in_force.overrides, now);
    let releases = release::changes(&before, &fleet, &reconciled);
    let fields = [in_force.files, &files].map(|files| StoredFiles(files).fields());
    let [fields_before, fields_after] = &fields;
    let side_before = &in_force.compiled.side(fields_before, &decided_before);
    let side_after = &after.side(fields_after, &decided_after);
    let moved = releases
        .iter()
        .filter(|(_, it)| it.effect != ReleaseEffect::Unchanged);
    let moved: BTreeSet<String> = moved.map(|(service, _)| service.clone()).collect();
    let services = changed_services(side_before, side_after, &moved).into_iter();
    let services = services.map(|change| ServicePreview {
        release: releases.get(&change.service).cloned(),
        by_itself: fleet.member(&change.service).map(by_itself_now),
        change,
    });
    let services: Vec<ServicePreview> = services.collect();
    let other = other_changes(side_before, side_after);
    // Those of the other files are for their owners.
    let mut warnings = after.warnings;
    warnings.extend(hosts.warnings(&after.policy));
    warnings.retain(|warning| {
        let included = given.iter().flat_map(|file| &file.included);
        let names = given.iter().map(|file| &file.path);
        let mut names = names.chain(included.map(|file| &file.path));
        names.any(|name| *name == warning.file)
    });
    Ok(Preview {
        changes: !services.is_empty() || !other.is_empty(),
        services,
        other,
        new_files,
        warnings,
    })
}

/// The files as they would be, and the names of those that are new. In a repository a file is at another path than beside the
/// controller. So a given file stands for those that have a service of its own; if one of them has its name, only for that.
/// If there is none, it stands for the only file that has its name.
fn replace(in_force: &[PolicyFile], given: &[PolicyFile]) -> (Vec<PolicyFile>, Vec<String>) {
    let mut files: Vec<(bool, &PolicyFile)> = in_force.iter().map(|file| (false, file)).collect();
    let mut new = Vec::new();
    for file in given {
        let own = StoredFiles(std::slice::from_ref(file)).fields();
        let has_own = |other: &PolicyFile| {
            let others = StoredFiles(std::slice::from_ref(other)).fields();
            !others.services().is_disjoint(&own.services())
        };
        let name = Path::new(&file.path).file_name();
        let has_name = |other: &PolicyFile| Path::new(&other.path).file_name() == name;
        let with_service = paths(in_force, has_own);
        let with_both = paths(in_force, |other| has_own(other) && has_name(other));
        let stands_for = match (with_service.len(), with_both.len()) {
            (0, _) => Some(paths(in_force, has_name)).filter(|named| named.len() == 1),
            (_, 1) => Some(with_both),
            _ => Some(with_service),
        };
        let stands_for = stands_for.unwrap_or_default();
        let is_replaced = |(is_given, other): &(bool, &PolicyFile)| {
            !is_given && stands_for.contains(other.path.as_str())
        };
        // The order of files decides between routes with patterns.
        let first = files.iter().position(is_replaced);
        if stands_for.is_empty() {
            new.push(file.path.clone());
        }
        files.retain(|other| !is_replaced(other));
        files.insert(first.unwrap_or(files.len()), (true, file));
    }
    let files = files.into_iter().map(|(_, file)| file.clone());
    (files.collect(), new)
}

fn paths(files: &[PolicyFile], is_wanted: impl Fn(&PolicyFile) -> bool) -> BTreeSet<&str> {
    let wanted = files.iter().filter(|file| is_wanted(file));
    wanted.map(|file| file.path.as_str()).collect()
}

/// What will hold once the release loop has followed another policy.
pub(super) fn decisions_under(
    in_force: &InForce<'_>,
    after: &Compiled,
    now: Moment,
) -> DecisionTable {
    let mut fleet = Fleet::restore(in_force.releases.clone());
    for compiled in [in_force.compiled, after] {
        follow(
            &mut fleet,
            compiled,
            &KnownHosts::default(),
            in_force.overrides.outside(now),
            now,
        );
    }
    decide(&fleet, after, &in_force.overrides, now)
}

/// Lets the releases follow a policy, as the release loop does.
fn follow(
    fleet: &mut Fleet,
    compiled: &Compiled,
    hosts: &KnownHosts,
    outside: Outside,
    now: Moment,
) -> Reconciled {
    let circumstances = Circumstances {
        now,
        outside,
        ..Circumstances::default()
    };
    let mut desired = compiled.policy.desired(&compiled.slots);
    desired.hosts = hosts.of(&compiled.policy, &desired.specs);
    let reconciled = fleet.reconcile(&desired, &circumstances);
    for proposal in &reconciled.proposals {
        // The controller has not restarted.
        if proposal.event != Some(Event::Restarted) {
            fleet.accept(proposal);
        }
    }
    reconciled
}

fn decisions(fleet: &Fleet) -> BTreeMap<String, CandidateDecision> {
    let dormant = fleet.dormant();
    let members = fleet.members();
    let members = members.map(|(service, member)| (service, &member.attempt, &member.release));
    let all = dormant.chain(members).map(|(service, attempt, release)| {
        (service.to_owned(), CandidateDecision::of(attempt, release))
    });
    all.collect()
}

fn decide(fleet: &Fleet, compiled: &Compiled, overrides: &Overrides, now: Moment) -> DecisionTable {
    let deciders = Deciders {
        releases: decisions(fleet),
        overrides: overrides.clone(),
        ..Deciders::default()
    };
    compiled.decide(&deciders, now).table
}

#[cfg(test)]
mod tests;
