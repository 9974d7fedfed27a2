//! The decisions in a store, as a set that can be compared with a backup's. Stored types are taken apart without `..`, so
//! that a new field does not compile until it is listed or dismissed here.

use std::collections::BTreeSet;

use ombre_api::timestamp::short;
use ombre_language::experiments::ExperimentSpec;
use ombre_language::interventions::Interventions;
use ombre_language::policy::Policy;
use ombre_release::duration::Moment;
use ombre_release::machine::Release;
use ombre_runtime::files::StoredFiles;
use ombre_store::{Stored, StoredRelease};
use serde_json::{Value, json};

use crate::policies::overrides::{self, FLEET};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Decision {
    pub(super) service: String,
    /// A noun phrase.
    pub(super) text: String,
    /// The command that makes it again.
    pub(super) repeat: Option<String>,
}

impl Decision {
    fn new(service: &str, text: String, command: Option<String>) -> Self {
        let repeat = command.map(|command| format!("ombre {command} --reason WHY"));
        Self {
            service: service.to_owned(),
            text,
            repeat,
        }
    }
}

/// The policies that name the experiments of both sides.
pub(super) fn policies(sides: [&Stored; 2]) -> Vec<Policy> {
    let loaded = sides.map(|side| StoredFiles(&side.policies).load());
    loaded
        .into_iter()
        .flatten()
        .map(|loaded| loaded.policy)
        .collect()
}

/// The decisions about releases and experiments, except shares, rollbacks and builds.
pub(super) fn of(stored: &Stored, policies: &[Policy], now: Moment) -> BTreeSet<Decision> {
    let experiments = policies
        .iter()
        .flat_map(|policy| policy.experiments(&stored.slots));
    let releases = stored
        .releases
        .values()
        .flat_map(|record| of_release(record, now));
    releases
        .chain(experiments.flat_map(|spec| of_experiment(&spec)))
        .collect()
}

/// The overrides, policy files and assignments of the backup that replace the current ones.
pub(super) fn replaced(current: &Stored, restored: &Stored, now: Moment) -> Vec<Decision> {
    // Revisions and documents follow from the rest.
    let Stored {
        overrides,
        policies,
        slots,
        releases: _,
        revisions: _,
        documents: _,
    } = restored;
    let overrides = overrides
        .iter()
        .filter(|entry| overrides::holds(entry, now) && !current.overrides.contains(entry));
    let overrides = overrides.map(|entry| {
        let text = overrides::sentence_of(&entry.field, &entry.name, &entry.value);
        Decision::new(&entry.service, format!("the override \"{text}\""), None)
    });
    let kept = BTreeSet::from_iter(policies.iter().map(|file| (&file.path, file.hash())));
    let edited = current
        .policies
        .iter()
        .filter(|file| !kept.contains(&(&file.path, file.hash())));
    let files = edited.map(|file| {
        format!(
            "the earlier state of `{}` (until the controller rereads it)",
            file.path
        )
    });
    let general = files.chain(assignments(&json!(current.slots), &json!(slots)));
    overrides
        .chain(general.map(|text| Decision::new(FLEET, text, None)))
        .collect()
}

/// Compares the slot tables as JSON, which covers every field that is not listed in another way.
fn assignments(current: &Value, restored: &Value) -> Vec<String> {
    let fields = restored.as_object().into_iter().flatten();
    let fields = fields.filter(|(field, _)| !["builds", "interventions"].contains(&field.as_str()));
    let changed = fields.flat_map(|(field, tables)| {
        let tables = tables.as_object().into_iter().flatten();
        tables.filter_map(move |(name, table)| {
            (current.get(field)?.get(name)? != table).then_some(name)
        })
    });
    changed
        .map(|name| {
            format!(
                "the earlier assignment of `{}` (some users may change group)",
                name.trim_start_matches("arm:")
            )
        })
        .collect()
}

fn of_release(record: &StoredRelease, now: Moment) -> Vec<Decision> {
    let StoredRelease {
        service,
        attempt,
        release,
        awaited: _,
    } = record;
    #[rustfmt::skip]
    let Release {
        target, promoted, trips, paused, unguarded_until, locked, approval, accepted,
        // Listed as a share, a rollback or a build.
        phase: _, failed: _, followed: _, serial: _, earlier: _, weight: _, pending_edit: _,
        // Evidence and bookkeeping, which the controller rebuilds.
        decision_id: _, moved_by: _, waits: _, untried: _, reach: _, acquitted: _, stable_failed: _, lowered_from: _,
        raised: _, step: _, shared_fault: _, unknown: _, unknown_alerted: _, unconfirmed: _, evidence: _,
        stable_before: _, baseline: _, tests: _, probe: _, observe_until: _, record: _,
    } = release;
    let build = attempt
        .build_id
        .as_ref()
        .map(|build| format!(" (build {build})"));
    let candidate = format!("{}{}", attempt.candidate, build.unwrap_or_default());
    // A promoted build is listed as the new stable slot.
    let is_listed = release.serial.is_some();
    let single = [
        (!is_listed).then(|| (format!("the release of {candidate} up to {target}"), None)),
        (*promoted && !is_listed).then(|| (format!("the promotion of {candidate}"), None)),
        paused.as_ref().map(|_| {
            (
                format!("the pause of {candidate}"),
                Some(format!("pause {service}")),
            )
        }),
        locked.map(|_| (format!("the lock on {candidate}"), None)),
        unguarded_until.filter(|until| *until > now).map(|until| {
            (
                format!(
                    "the suspension of automatic rollbacks until {}",
                    short(until)
                ),
                None,
            )
        }),
        approval
            .approved
            .as_ref()
            .map(|approved| (format!("the approval by {}", approved.actor), None)),
    ];
    let trips = trips.iter().map(|at| format!("the trip at {}", short(*at)));
    let accepted = accepted.iter().map(|subject| {
        format!(
            "the acceptance of a finding of the check `{}`",
            <&str>::from(subject.check)
        )
    });
    let all = single
        .into_iter()
        .flatten()
        .chain(trips.chain(accepted).map(|text| (text, None)));
    all.map(|(text, command)| Decision::new(service, text, command))
        .collect()
}

fn of_experiment(spec: &ExperimentSpec) -> Vec<Decision> {
    // A lost resume is listed as the stop that comes back.
    let Interventions {
        stopped_groups,
        end,
        resumed: _,
    } = &spec.interventions;
    let (service, name) = (&spec.service, &spec.name);
    let stops = stopped_groups.keys().map(|group| {
        (
            format!("the stop of group {group} of"),
            format!("stop {service} {name} {group}"),
        )
    });
    let end = end.iter().map(|end| match &end.shipped {
        Some(group) => (
            format!("shipping group {group} of"),
            format!("ship {service} {name} {group}"),
        ),
        None => ("the stop of".to_owned(), format!("stop {service} {name}")),
    });
    stops
        .chain(end)
        .map(|(text, command)| {
            Decision::new(
                service,
                format!("{text} experiment {name}"),
                Some(format!("experiment {command}")),
            )
        })
        .collect()
}
