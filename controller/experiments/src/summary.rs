//! An experiment at a glance: what the policy says and what was decided, with the last findings.

use std::collections::BTreeMap;
use std::time::Instant;

use ombre_api::experiments::{
    EventAccount, Experiment, ExperimentGroup, ExperimentState, ExperimentVerdict,
};
use ombre_language::experiments::ExperimentSpec;
use ombre_store::StoredStratum;

use super::health::Health;
use super::sentences;

/// What was last read from the store.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// In the order of the groups.
    pub(super) health: Vec<Health>,
    /// The stored part of the health, which keeps its totals while the store is unreadable.
    pub(super) strata: Vec<StoredStratum>,
    /// The units of each group, and the verdict.
    pub(super) analyzed: Option<(Vec<u64>, ExperimentVerdict)>,
    /// The warning that most units are cookies which never came back.
    pub(super) cookieless: Option<String>,
    /// By the name of the goal.
    pub(super) events: BTreeMap<String, EventAccount>,
    /// Until when no analysis is needed in the background.
    pub(super) fresh_until: Option<Instant>,
    /// The summary of the results that were last archived.
    pub(super) archived: String,
}

pub(super) fn of(spec: &ExperimentSpec, findings: &Findings) -> Experiment {
    let (names, decided) = (spec.group_names(), &spec.interventions);
    let has_goals = !spec.evaluation.goals.is_empty();
    let (units, verdict) = findings.analyzed.clone().filter(|_| has_goals).unzip();
    let unknown = Health::default();
    let groups = spec.groups.iter().enumerate().map(|(at, group)| {
        let health = findings.health.get(at).unwrap_or(&unknown);
        let harm = health
            .harm
            .as_ref()
            .filter(|_| decided.replacement(at, &names).is_none());
        ExperimentGroup {
            name: group.name.clone(),
            weight: group.weight.as_percent(),
            stopped: decided.stopped_groups.contains_key(&group.name),
            units: units.as_ref().and_then(|all| all.get(at).copied()),
            requests: health.totals.requests,
            failed: health.totals.failed,
            slow: health.totals.slow,
            p50_ms: health.percentile(0.5),
            p95_ms: health.percentile(0.95),
            harm: harm.map(|(harm, reference)| sentences::harm(harm, reference)),
        }
    });
    let groups = Vec::from_iter(groups);
    let mut needs_person = sentences::needs(spec, &groups);
    needs_person.extend(
        findings
            .cookieless
            .clone()
            .filter(|_| decided.end.is_none()),
    );
    let serves = decided.replacement(0, &names).and_then(|at| names.get(at));
    Experiment {
        service: spec.service.clone(),
        name: spec.name.clone(),
        state: match &decided.end {
            None => ExperimentState::Running,
            Some(end) if end.shipped.is_some() => ExperimentState::Shipped,
            Some(_) => ExperimentState::Stopped,
        },
        serves: serves.map(|it| (*it).to_owned()),
        text: sentences::state(spec),
        needs_person,
        groups,
        verdict,
        events: findings.events.clone(),
    }
}
