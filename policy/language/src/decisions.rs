//! Decisions: what Envoys do beside the policy. Releases make them, and people by overrides. [`compile`]
//! is the one place that combines both, by these rules:
//!
//! | release | override | result |
//! | --- | --- | --- |
//! | share | | the release's share; a candidate without a release has the policy's weight |
//! | v2 degraded | | the stable version takes v2's requests |
//! | v2 degraded to v1 | v3 degraded to v2 | v1 takes the requests of both |
//! | v2 degraded to v1 | v1 degraded to v2 | the release: it has seen that v2 fails |
//! | v2 degraded to v1 | v2 degraded to v3 | v3 takes v2's requests: a person chose it |
//! | v2 frozen | v2 frozen | writes to v2 are refused until both end; clients wait the longer time |
//! | v2 has no hosts, and `on_no_hosts: default` | | the default version takes v2's requests, unless a decision above says otherwise |
//! | | v2 degraded to v2 | v2 keeps its requests, whatever its `degrade_to` says |
//! | a slot without a release | | the stable slot takes its requests |
//! | a lower share in its release group | | that share |
//! | | route disabled | requests to the route get 404 |
//! | | blackout | a new candidate gets nobody yet; releases take no step |

mod diversions;
mod groups;
mod lanes;
mod overrides;
mod table;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::decisions::{DecisionTable, Diverted, FreezeEnd};
use ombre_plan::share::Share;
use ombre_plan::turns;
use ombre_release::duration::Moment;
use ombre_release::fleet::Attempt;
use ombre_release::machine::{
    Beginning, EarlierRelease, Frozen, MovedBy, Outside, Release, ReleaseDecision, Serial, Turn,
    WriteOwner,
};
use ombre_release::schema::Percent;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::policy::{Policy, Service};
use crate::problem::Problem;
use crate::report::{Field, Report};
pub use diversions::diverted;
pub use lanes::Lane;
pub use overrides::{
    FreezeOverride, Overrides, OverridesPatch, RouteOverride, ServiceOverrides, ServicePatch,
    TimedOverride, given,
};
pub use traffic::VersionTraffic;

const NO_VERSION: &str = "names a version that the policy does not have";

/// All decisions, by name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Decisions {
    /// By service. [`compile`] lists every service of the policy.
    #[serde(default)]
    pub services: BTreeMap<String, ServiceDecisions>,
}

/// The decisions for one service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceDecisions {
    /// The candidate's share of the traffic. Only a service with a rollout has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Percent>")]
    pub share: Option<Share>,
    /// Degraded versions, each with the version that takes its requests.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub degraded: BTreeMap<String, String>,
    /// The part of the users whose requests are copied to the candidate, which is degraded. Nobody sees its answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Percent>")]
    pub shadow: Option<Share>,
    /// Versions whose writes are refused with 503, each with the seconds in `Retry-After`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "BTreeMap<String, u32>")]
    pub frozen: BTreeMap<String, Freezes>,
    /// Routes whose requests get 404.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub disabled_routes: BTreeSet<String>,
    /// The candidate's requests that a test diverts, and the version that serves them. The release shows the test, and
    /// clients of earlier releases refuse unknown fields here.
    #[serde(skip)]
    pub diversion: Option<(Diverted, String)>,
    /// Whether the share expires without a controller. Only Envoys need that.
    #[serde(skip)]
    pub is_leased: bool,
}

/// The freezes of one version, each with its seconds in `Retry-After`. JSON has only the most seconds, because
/// the rest is for Envoys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
pub struct Freezes(Vec<(FreezeEnd, u32)>);

/// The decision of a release, and its candidate.
#[derive(Clone, Debug, PartialEq)]
pub struct CandidateDecision {
    /// What is released, and the version that takes over.
    pub attempt: Attempt,
    /// The decision.
    pub decision: ReleaseDecision,
    /// The seconds in `Retry-After` when writes are refused.
    pub retry_after: u32,
    /// The milliseconds after which an Envoy that hears no more lets them in again.
    pub lease_ms: u32,
    /// The releases before it.
    pub earlier: Vec<EarlierRelease>,
    /// Whether the next release waits for a person.
    pub holds_the_next: bool,
    /// Who moved its share last.
    pub moved_by: MovedBy,
    /// Identifies the release if its candidate is a build in a slot.
    pub serial: Option<Serial>,
    /// Whether its group moves without it.
    pub has_ended: bool,
    /// Whether its candidate has users only for as long as the controller judges it.
    pub is_on_probation: bool,
}

impl From<u32> for Freezes {
    fn from(retry_after: u32) -> Self {
        Self(vec![(FreezeEnd::At(u64::MAX), retry_after)])
    }
}

impl From<Freezes> for u32 {
    fn from(Freezes(freezes): Freezes) -> Self {
        let seconds = freezes.into_iter().map(|(_, seconds)| seconds);
        seconds.max().unwrap_or_default()
    }
}

impl CandidateDecision {
    /// What this release decides. Clients may try a refused write again when the fail-back has ended.
    #[must_use]
    pub fn of(attempt: &Attempt, release: &Release) -> Self {
        let fail_back = release.phase.fail_back();
        let (timeout, lease) = fail_back.map_or_else(Default::default, |fail_back| {
            (fail_back.timeout().get(), fail_back.lease().get())
        });
        let seconds = timeout.div_ceil(1000).clamp(1, 3600);
        Self {
            attempt: attempt.clone(),
            decision: release.decision(),
            retry_after: u32::try_from(seconds).unwrap_or(3600),
            lease_ms: u32::try_from(lease).unwrap_or(u32::MAX),
            earlier: release.earlier.clone(),
            holds_the_next: release.holds_the_next(),
            moved_by: release.moved_by,
            serial: release.serial,
            has_ended: release.has_ended(),
            is_on_probation: release.is_on_probation(),
        }
    }

    /// What the release of the next candidate will decide. A policy is published a moment before the release loop has
    /// read it, and nobody may change the version in between.
    pub(crate) fn of_next(&self, attempt: &Attempt, weight: Share) -> Self {
        let next = (&*attempt.candidate, attempt.build_id.as_deref());
        let known = match self.attempt.is_succeeded_by(self.decision.share, attempt) {
            true => &[],
            false => self.earlier.as_slice(),
        };
        let (share, degraded) = match Beginning::of(next, known, self.holds_the_next) {
            Beginning::GoesOn(known) => (
                known.phase.share(),
                known.phase.owner() == WriteOwner::Stable,
            ),
            Beginning::Waits => (Share::ZERO, false),
            Beginning::Anew => (weight, false),
        };
        Self {
            attempt: attempt.clone(),
            decision: ReleaseDecision {
                share,
                degraded,
                shadow: Share::ZERO,
                frozen: None,
                ..self.decision
            },
            is_on_probation: false,
            ..self.clone()
        }
    }
}

/// The combined decisions, for people and for Envoys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compiled {
    /// By name.
    pub decisions: Decisions,
    /// The same decisions by number, for the plan of the same policy.
    pub table: DecisionTable,
    /// Overrides that have no effect under this policy, each with the reason.
    pub without_effect: Vec<Problem>,
}

/// Combines releases and overrides under `policy` at `now`.
#[must_use]
pub fn compile(
    policy: &Policy,
    releases: &BTreeMap<String, CandidateDecision>,
    overrides: &Overrides,
    now: Moment,
) -> Compiled {
    compile_without_hosts(policy, releases, overrides, &BTreeSet::new(), now)
}

/// [`compile`], where the candidates of the services in `hostless` are known to have no host. One whose release has not
/// begun gets no users.
#[must_use]
pub fn compile_without_hosts(
    policy: &Policy,
    releases: &BTreeMap<String, CandidateDecision>,
    overrides: &Overrides,
    hostless: &BTreeSet<String>,
    now: Moment,
) -> Compiled {
    let report = Report::default();
    let root = report.file("overrides").key("services");
    for name in overrides.services.keys() {
        if policy.service(name).is_none() {
            let at = root.key(name);
            at.warning("is not a service of the policy");
        }
    }
    let mut decisions = Decisions::default();
    for service in &policy.services {
        let name = &service.name;
        let outside = overrides.outside(now);
        let mut holds = by_release(service, releases.get(name), outside, now);
        if hostless.contains(name) && !has_begun(service, releases.get(name)) {
            holds.share = holds.share.and(Some(Share::ZERO));
        }
        if let Some(overrides) = overrides.services.get(name) {
            override_with(&mut holds, service, overrides, now, &root.key(name));
        }
        // An operator's override decides where the users are.
        holds.is_leased &= holds.degraded.is_empty() && holds.frozen.is_empty();
        decisions.services.insert(name.clone(), holds);
    }
    groups::level(&mut decisions, policy, releases);
    Compiled {
        table: decisions.table(policy),
        decisions,
        without_effect: report.warnings.take(),
    }
}

/// Whether this is the release of the service's candidate.
fn has_begun(service: &Service, release: Option<&CandidateDecision>) -> bool {
    let both = service.attempt().zip(release);
    let serial = service.rollout.as_ref().and_then(|rollout| rollout.serial);
    both.is_some_and(|(attempt, release)| {
        attempt.is_same_candidate(&release.attempt) && release.serial == serial
    })
}

/// The decisions of a service's release.
fn by_release(
    service: &Service,
    release: Option<&CandidateDecision>,
    outside: Outside,
    now: Moment,
) -> ServiceDecisions {
    let mut holds = ServiceDecisions::default();
    if let Some((spare, stable)) = service.spare().zip(service.stable())
        && !has_begun(service, release)
    {
        holds.share = service.rollout.as_ref().map(|_| Share::ZERO);
        holds
            .degraded
            .insert(spare.name.clone(), stable.name.clone());
        return holds;
    }
    let Some(rollout) = &service.rollout else {
        return holds;
    };
    let weight = rollout.beginning(outside, now);
    holds.share = Some(weight);
    let (Some(attempt), Some(release)) = (service.attempt(), release) else {
        return holds;
    };
    let next;
    let release = match has_begun(service, Some(release)) {
        true => release,
        false => {
            next = release.of_next(&attempt, weight);
            &next
        }
    };
    let candidate = release.attempt.candidate.clone();
    holds.share = Some(release.decision.share);
    // With a sync log, the stable version lacks the candidate's writes.
    let mut degrade = service.degrade.iter();
    holds.is_leased = release.is_on_probation
        && rollout.may_expire()
        && degrade.any(|it| it.settings.sync_log.is_none());
    if release.decision.degraded {
        // The policy may no longer have the version that took over.
        let stable = match service.has_version(&release.attempt.stable) {
            true => Some(release.attempt.stable.clone()),
            false => service.stable().map(|version| version.name.clone()),
        };
        let stable = stable.filter(|stable| *stable != candidate);
        let shadow = release.decision.shadow;
        holds.shadow = (shadow > Share::ZERO).then_some(shadow);
        holds
            .degraded
            .extend(stable.map(|to| (candidate.clone(), to)));
    }
    if let Some(frozen) = release.decision.frozen {
        let id = |turn: Turn| turns::id(&service.name, turn.get());
        let end = match frozen {
            Frozen::Leased(turn) => FreezeEnd::Lease {
                turn: id(turn),
                millis: release.lease_ms,
            },
            Frozen::Prepared(turn) => FreezeEnd::Prepared { turn: id(turn) },
        };
        let Freezes(freezes) = holds.frozen.entry(candidate).or_default();
        freezes.push((end, release.retry_after));
    }
    holds
}

/// Applies the overrides of a service. Those without an effect are warnings.
fn override_with(
    holds: &mut ServiceDecisions,
    service: &Service,
    overrides: &ServiceOverrides,
    now: Moment,
    at: &Field<'_>,
) {
    for (version, to) in &overrides.degraded {
        let at = at.key("degraded").key(version);
        let (versions, targets) = (service.versions_named(version), service.versions_named(to));
        let Some(to) = targets.first().filter(|_| !versions.is_empty()) else {
            at.warning(NO_VERSION);
            continue;
        };
        for version in versions {
            send(holds, service, version, to, &at);
        }
    }
    follow_on(&mut holds.degraded);
    for (version, freeze) in &overrides.frozen {
        let mut versions = service.versions_named(version);
        if versions.is_empty() {
            at.key("frozen").key(version).warning(NO_VERSION);
        } else if now < freeze.until {
            // A release must not thaw the stable slot's users.
            let is_stable = service
                .stable()
                .is_some_and(|it| versions.contains(&it.name.as_str()));
            let spare = service
                .candidate()
                .and(service.spare())
                .map(|it| it.name.as_str());
            if let Some(spare) = spare.filter(|it| is_stable && !versions.contains(it)) {
                versions.push(spare);
            }
            for version in versions {
                let Freezes(freezes) = holds.frozen.entry(version.to_owned()).or_default();
                let end = FreezeEnd::At(freeze.until.unix_millis());
                freezes.push((end, freeze.retry_after));
            }
        }
    }
    for (route, disabled) in &overrides.disabled_routes {
        if service.has_route(route) {
            holds
                .disabled_routes
                .extend(disabled.holds(now).then(|| route.clone()));
        } else {
            let at = at.key("disabled_routes").key(route);
            at.warning("is not a route of this service");
        }
    }
}

/// Sends the requests of one version to another, unless that would have no effect.
fn send(holds: &mut ServiceDecisions, service: &Service, version: &str, to: &str, at: &Field<'_>) {
    if version == to {
        // It keeps the version serving, which only its guard needs to know.
        if !service.can_be_kept(version) {
            at.warning("keeps a version serving that has no `degrade_to`");
        }
    } else if service.rollout.is_none() && service.spare().is_some_and(|spare| spare.name == to) {
        at.warning(format!("`{to}` is the idle slot, and gets no users: `ombre release {} --undo --build BUILD -- DEPLOY` returns to the previous build", service.name));
    } else if leads_to(&holds.degraded, to, version) {
        let candidate = service.candidate().map_or(to, |it| it.name.as_str());
        let force = service.spare().map_or("", |_| " --force");
        at.warning(format!(
                "`{version}` serves the users of `{candidate}`, which was rolled back: `ombre set-weight {} 100{force} --reason WHY` gives `{candidate}` the users again",
                service.name
            ));
    } else {
        holds.degraded.insert(version.to_owned(), to.to_owned());
    }
}

/// Whether requests for `from` would end at `version`.
fn leads_to(degraded: &BTreeMap<String, String>, from: &str, version: &str) -> bool {
    let steps = std::iter::successors(Some(from), |at| degraded.get(*at).map(String::as_str));
    // In a circle the steps would not end.
    let mut steps = steps.take(degraded.len() + 1);
    steps.any(|at| at == version)
}

/// When the version that takes over is degraded itself, the requests go on to the version behind it. Envoys
/// look up only one step, so the final version is computed here. A version in a circle is not degraded:
/// overrides with circles are refused, but a later release may close one.
fn follow_on(degraded: &mut BTreeMap<String, String>) {
    let direct = degraded.clone();
    degraded.retain(|version, to| {
        for _ in 0..direct.len() {
            match direct.get(to) {
                Some(next) => to.clone_from(next),
                None => break,
            }
        }
        to != version && !direct.contains_key(to)
    });
}

#[cfg(test)]
mod tests;
