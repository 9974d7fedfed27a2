//! The experiments of a policy as they run: with what was decided about them, and with what filters measure of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_plan::experiments::{
    MAX_GROUPS, MeasuredExperiment, RouteGoal, Stratum, Tracking, UnitKey,
};
use ombre_plan::share::Share;
use ombre_plan::targeting::Effect;
use ombre_plan::vocabulary::UnitSource;
use ombre_release::duration::{Millis, Moment};
use ombre_release::health::Period;

use crate::interventions::Interventions;
use crate::policy::experiment::{Experiment, Layer};
use crate::policy::{
    Evaluation, Goal, GoalTrigger, Policy, Protocol, Service, SlotTables, TestedBuild,
};
use crate::problem::Problem;
use crate::raw::OnHarm;
use crate::raw::{Feature, GoalValue};
use crate::report::Place;

/// The latency from which a request is slow in a service without `degrade`.
const SLOW: Millis = Millis::new(800);

/// An experiment.
#[derive(Clone, Debug)]
pub struct ExperimentSpec {
    /// Whether a harmful group is stopped, or only raises an alert.
    pub stops_harm: bool,
    /// Its service.
    pub service: String,
    /// Its name.
    pub name: String,
    /// The positions of its service in the policy, its layer in the service, and itself in the layer.
    pub position: [usize; 3],
    /// The first is the control.
    pub groups: Vec<GroupSpec>,
    /// How it is evaluated.
    pub evaluation: Evaluation,
    /// What was decided about it.
    pub interventions: Interventions,
    /// `None` if it has one group or too many, or if no controller has given the slots a secret.
    pub measured: Option<Arc<MeasuredExperiment>>,
    /// What counts, and when there is a verdict.
    pub protocol: Protocol,
    /// What is bucketed.
    pub unit: Vec<UnitSource>,
    /// The claim that comes before that, as `PAYLOAD.NAME`.
    pub unit_claim: Option<String>,
    /// Its share of the layer's units.
    pub share: Share,
    /// The audience that takes part, in words.
    pub audience: Option<String>,
    /// For each group, the version that serves it.
    pub versions: Vec<Option<String>>,
    /// The build that it tests, if a group gets the candidate of slots or of a workload.
    pub tested: Option<TestedBuild>,
    pub(crate) tracking: Option<Arc<Tracking>>,
    pub(crate) key: String,
    takeovers: Vec<(String, Period)>,
}

/// A group of an experiment.
#[derive(Clone, Debug)]
pub struct GroupSpec {
    /// Its name.
    pub name: String,
    /// Its weight in the policy.
    pub weight: Share,
    /// Its features.
    pub features: BTreeMap<String, Feature>,
}

impl ExperimentSpec {
    /// When the stable version served the requests of a version that one of its groups has.
    pub fn takeovers(&self) -> &[(String, Period)] {
        &self.takeovers
    }

    /// The names of its groups.
    pub fn group_names(&self) -> Vec<&str> {
        self.groups.iter().map(|it| it.name.as_str()).collect()
    }

    /// Since when no unit is exposed, because of a command or because its build has gone.
    pub fn ended(&self) -> Option<Moment> {
        let gone = match self.tested {
            Some(TestedBuild::Ended { since, .. }) => since,
            _ => None,
        };
        let decided = self.interventions.end.iter().map(|end| end.since);
        decided.chain(gone).min()
    }

    /// If it has ended, when the last conversion window of the chosen goals closes.
    pub fn closes(&self, is_chosen: impl Fn(&Goal) -> bool) -> Option<Moment> {
        let end = self.ended()?;
        let goals = self.evaluation.goals.iter().zip(&self.protocol.limits);
        let windows = goals
            .filter(|(goal, _)| is_chosen(goal))
            .filter_map(|(_, limits)| limits.window);
        Some(windows.max().map_or(end, |window| end.after(window)))
    }

    /// Whether it has goals, and a login assigns the group again.
    pub fn reassigns_at_login(&self) -> bool {
        let login = self.tracking.as_ref().and_then(|it| it.login.as_ref());
        login.is_some_and(|(user, _)| self.unit.first() == Some(user))
    }

    /// These slots with other decisions about it.
    pub fn decided(&self, slots: &SlotTables, interventions: Interventions) -> SlotTables {
        let mut slots = slots.clone();
        slots.interventions.insert(self.key.clone(), interventions);
        slots
    }
}

impl Policy {
    /// All experiments. `slots` must come from [`Policy::slots`] of this policy.
    pub fn experiments(&self, slots: &SlotTables) -> Vec<ExperimentSpec> {
        let mut all = Vec::new();
        for (number, service) in self.services.iter().enumerate() {
            for (layer, written) in service.layers.iter().enumerate() {
                let experiments = written.experiments.iter().enumerate();
                all.extend(
                    experiments
                        .map(|(at, it)| spec([number, layer, at], (service, written), it, slots)),
                );
            }
        }
        all
    }

    /// A problem for each experiment whose groups no longer fit what was decided about it under `previous`.
    pub fn check_interventions(&self, previous: &SlotTables) -> Vec<Problem> {
        let all = self.services.iter().flat_map(|service| {
            let experiments = service.experiments();
            experiments.map(move |experiment| (&service.name, experiment))
        });
        let problems = all.filter_map(|(service, experiment)| {
            let decided = previous
                .interventions
                .get(&previous.run_key(service, experiment))?;
            let (cause, Place { file, path, .. }) = (
                decided.undone_by(&experiment.group_names())?,
                &experiment.place,
            );
            let resume = format!("ombre experiment resume {service} {}", experiment.name);
            let message =
                format!("{cause}: run `{resume}` first, or start afresh with another `salt`");
            Some(Problem::of_field(file, path.clone(), message))
        });
        problems.collect()
    }
}

fn spec(
    position: [usize; 3],
    (service, layer): (&Service, &Layer),
    written: &Experiment,
    slots: &SlotTables,
) -> ExperimentSpec {
    let key = slots.run_key(&service.name, written);
    let runs = slots.runs(&service.name, written);
    let on_harm = written.evaluation.on_harm;
    let interventions = slots.interventions.get(&key).cloned().unwrap_or_default();
    let secret = slots
        .secret
        .filter(|_| (2..=MAX_GROUPS).contains(&written.groups.len()));
    let groups = written.groups.iter().map(|group| GroupSpec {
        name: group.name.clone(),
        weight: group.weight,
        features: group.features.clone(),
    });
    let versions = written.groups.iter().map(|group| {
        Some(
            service
                .versions
                .get(usize::from(group.version?))?
                .name
                .clone(),
        )
    });
    let versions: Vec<_> = versions.collect();
    let records = slots.health.get(&service.name).into_iter().flatten();
    let takeovers = records
        .filter(|(version, _)| versions.iter().flatten().any(|it| it == *version))
        .flat_map(|(version, record)| record.periods().map(|period| (version.clone(), period)));
    ExperimentSpec {
        takeovers: takeovers.collect(),
        stops_harm: on_harm.map_or(runs.stops_harm(), |it| it == OnHarm::Stop),
        service: service.name.clone(),
        name: written.name.clone(),
        position,
        groups: groups.collect(),
        evaluation: written.evaluation.clone(),
        protocol: written.protocol.clone(),
        unit: if layer.unit.is_empty() {
            service.units.clone()
        } else {
            layer.unit.clone()
        },
        unit_claim: service.unit_claim.clone().filter(|_| layer.unit.is_empty()),
        share: written.share,
        audience: audience(service, position),
        versions,
        tested: written.tested.clone(),
        tracking: (!written.evaluation.goals.is_empty()).then(|| tracking(layer, written)),
        measured: secret.map(|it| measured(it.derive(&key), service, written, &interventions)),
        interventions,
        key,
    }
}

fn audience(service: &Service, [_, layer, experiment]: [usize; 3]) -> Option<String> {
    let effect = Effect::Experiment {
        layer: layer as u32,
        experiment: experiment as u32,
    };
    let mut uses = service.audiences.targeting.uses.iter();
    uses.find(|used| used.effect == effect)
        .map(|used| used.text.clone())
}

fn measured(
    key: UnitKey,
    service: &Service,
    written: &Experiment,
    decided: &Interventions,
) -> Arc<MeasuredExperiment> {
    let groups = written.groups.iter().map(|group| {
        let is_stopped = decided.stopped_groups.contains_key(&group.name);
        (
            group.name.clone(),
            if is_stopped { 0 } else { group.weight.slots() },
        )
    });
    let stratum = Stratum {
        // No unit is empty.
        run: key.hash(b""),
        resumed_ms: decided.resumed.unix_millis(),
        groups: groups.collect(),
    };
    let limit = service
        .degrade
        .as_ref()
        .map_or(SLOW, |it| it.settings.limits.latency);
    // Conversion windows stay open after the end.
    let goals = written
        .evaluation
        .goals
        .iter()
        .zip(&written.protocol.limits);
    let open = goals.filter(|(_, limits)| match decided.end {
        Some(_) => limits.window.is_some(),
        None => written.is_live(),
    });
    let open: Vec<_> = open.map(|(goal, _)| goal).collect();
    Arc::new(MeasuredExperiment {
        stratum: Arc::new(stratum),
        key,
        limit: limit.get().saturating_mul(1000),
        goals: (!open.is_empty()).then(|| route_goals(&open)),
    })
}

/// Requests to a goal's route are normally stored as a unit's first one, or as daily totals. That is not enough where
/// some precede the exposure, or where a count ends within a day.
fn tracking(layer: &Layer, written: &Experiment) -> Arc<Tracking> {
    let protocol = &written.protocol;
    let goals = written.evaluation.goals.iter().zip(&protocol.limits);
    let is_undivided = written.groups.iter().any(|it| it.weight == Share::FULL);
    let timed = goals.filter(|(goal, limits)| {
        let ends = limits.window.is_some() || protocol.planned_end.is_some();
        is_undivided || !protocol.exposure.is_empty() || ends && goal.value == GoalValue::Count
    });
    Arc::new(Tracking {
        login: layer.login.clone(),
        exposing_routes: protocol.exposure.clone(),
        timed_goals: timed.map(|(goal, _)| goal.source()).collect(),
    })
}

/// Two goals that count the same have one source, which must be reported once.
fn route_goals(goals: &[&Goal]) -> Vec<RouteGoal> {
    let goals = goals.iter().filter_map(|goal| match &goal.trigger {
        GoalTrigger::Event(_) => None,
        GoalTrigger::Route(route, statuses) => Some(RouteGoal {
            source: goal.source(),
            route: route.clone(),
            statuses: statuses.clone(),
            counts_all: goal.value == GoalValue::Count,
        }),
    });
    let distinct = BTreeMap::from_iter(goals.map(|goal| (goal.source, goal)));
    distinct.into_values().collect()
}
