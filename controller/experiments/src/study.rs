//! An experiment as the analysis needs it: the policy's words, the stored run and its history, at one time.

use ombre_analysis::{
    self as analysis, Design, GroupState, Horizon, Measure, Metric, Reading, Scheme,
};
use ombre_language::experiments::{ExperimentSpec, GroupSpec};
use ombre_language::policy::PlannedEnd;
use ombre_language::raw::{Better, GoalValue};
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_store::{Run, StoredStratum};

use super::history::History;

/// What is known of an experiment beside its people.
pub(super) struct Study<'a> {
    pub(super) spec: &'a ExperimentSpec,
    pub(super) run: Run,
    pub(super) history: History,
    pub(super) now: Moment,
}

/// Whether an experiment may have a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Not before its minimum duration ends at this time.
    TooYoung(Moment),
    /// Not before this time, which is its planned end and the last conversion window.
    Planned(Moment),
    /// By this test.
    Open(Horizon),
}

impl Study<'_> {
    pub(super) fn since(&self) -> Option<Moment> {
        self.strata()
            .next()
            .map(|stratum| Moment::from_unix_millis(stratum.since_ms))
    }

    /// Since when all units get one group, by a command or by the weights.
    pub(super) fn ended(&self) -> Option<Moment> {
        let decided = self.spec.ended().into_iter();
        decided.chain(self.history.undivided_since()).min()
    }

    /// The end of the exposures so far.
    fn until(&self) -> Moment {
        self.ended().unwrap_or(self.now)
    }

    /// The end of the measurement so far.
    pub(super) fn measured_until(&self) -> Moment {
        self.closing(self.until()).min(self.now)
    }

    /// When the last conversion window of a unit that was exposed at this time closes.
    pub(super) fn closing(&self, exposed: Moment) -> Moment {
        let windows = self.spec.protocol.limits.iter().filter_map(|it| it.window);
        windows
            .max()
            .map_or(exposed, |window| exposed.after(window))
    }

    /// The group that has all the weight.
    pub(super) fn sole_group(&self) -> Option<&GroupSpec> {
        self.spec.groups.iter().find(|it| it.weight == Share::FULL)
    }

    /// Maps a group's position in the policy to that in the analysis, and back. The first group that has ever had weight
    /// is the control.
    pub(super) fn position(&self, at: usize) -> usize {
        let control = self.spec.groups.iter().position(|it| self.had_weight(it));
        match control {
            Some(control) if at == 0 => control,
            Some(control) if at == control => 0,
            _ => at,
        }
    }

    /// Reorders a list with one item for each group by [`Self::position`].
    pub(super) fn reordered<T: Clone>(&self, items: &[T]) -> Vec<T> {
        (0..items.len())
            .filter_map(|at| items.get(self.position(at)).cloned())
            .collect()
    }

    fn had_weight(&self, group: &GroupSpec) -> bool {
        self.strata().any(|stratum| slots(stratum, group) > 0)
    }

    fn strata(&self) -> impl Iterator<Item = &StoredStratum> {
        self.run.strata.iter().filter(|stratum| stratum.divides())
    }

    pub(super) fn reading(&self) -> Reading {
        Reading {
            now_ms: Some(self.now.unix_millis()),
            ended_ms: self.ended().map(Moment::unix_millis),
            login_can_exit: self.spec.reassigns_at_login()
                && self.coverage().is_some_and(|share| share < 1.0),
        }
    }

    pub(super) fn planned_end(&self) -> Option<Moment> {
        match self.history.planned_end(self.spec)? {
            PlannedEnd::After(span) => Some(self.since()?.after(span)),
            PlannedEnd::At(end) => Some(end),
        }
    }

    pub(super) fn stage(&self) -> Stage {
        let protocol = &self.spec.protocol;
        if let Some(end) = self.planned_end() {
            let due = self.closing(end);
            return match self.ended() {
                _ if due <= self.until() => Stage::Open(Horizon::Fixed),
                // An early end may have followed a look at the data.
                Some(_) => Stage::Open(Horizon::Sequential),
                None => Stage::Planned(due),
            };
        }
        let late_start = self
            .spec
            .evaluation
            .goals
            .first()
            .and_then(|goal| self.history.start_of(goal));
        let start = late_start.or(self.since()).unwrap_or(self.now);
        let due = protocol
            .min_duration
            .map(|span| start.after(span))
            .filter(|due| self.until() < *due);
        due.map_or(Stage::Open(Horizon::Sequential), Stage::TooYoung)
    }

    /// The share of the service's users that it exposes, if that is known.
    pub(super) fn coverage(&self) -> Option<f64> {
        (self.spec.audience.is_none() && self.spec.protocol.exposure.is_empty())
            .then(|| self.spec.share.fraction())
    }

    pub(super) fn scheme(&self) -> Scheme {
        let spec = self.spec;
        let groups = self.reordered(&spec.groups);
        let position =
            |(name, _): &(String, u32)| groups.iter().position(|group| group.name == *name);
        let strata = self
            .strata()
            .map(|stratum| (stratum.id, stratum.groups.iter().map(position).collect()));
        let metrics =
            spec.evaluation
                .goals
                .iter()
                .zip(&spec.protocol.limits)
                .map(|(goal, limits)| Metric {
                    source: goal.source(),
                    ignores_values: goal.event().is_some() && goal.value != GoalValue::Sum,
                    cap: limits.cap,
                    window_ms: limits.window.map(Millis::get),
                    since_ms: self.history.start_of(goal).map_or(0, Moment::unix_millis),
                });
        Scheme {
            design: design(self, &groups),
            strata: strata.collect(),
            metrics: metrics.collect(),
            since_ms: self.since().map_or(0, Moment::unix_millis),
            end_ms: self.planned_end().map(Moment::unix_millis),
            last_sampled: self.run.last_sampled(),
            coverage: self.coverage(),
        }
    }
}

fn slots(stratum: &StoredStratum, group: &GroupSpec) -> u32 {
    let found = stratum.groups.iter().find(|it| it.0 == group.name);
    found.map_or(0, |it| it.1)
}

fn design(study: &Study<'_>, groups: &[GroupSpec]) -> Design {
    let spec = study.spec;
    let states = groups.iter().enumerate().map(|(at, group)| {
        let has_weight = match study.sole_group() {
            None if at > 0 => group.weight != Share::ZERO,
            _ => study.had_weight(group),
        };
        match spec.interventions.stopped_groups.get(&group.name) {
            None if has_weight => GroupState::Running,
            Some(by) if has_weight && by.actor.is_some() => GroupState::Withdrawn,
            _ => GroupState::Stopped,
        }
    });
    let goals = spec.evaluation.goals.iter().map(|goal| analysis::Goal {
        measure: match goal.value {
            GoalValue::Conversion => Measure::Conversion,
            GoalValue::Count | GoalValue::Sum => Measure::Mean,
        },
        better: match goal.better {
            Better::Higher => analysis::Better::Higher,
            Better::Lower => analysis::Better::Lower,
        },
    });
    let strata = study
        .strata()
        .map(|stratum| groups.iter().map(|it| slots(stratum, it).into()).collect());
    Design {
        groups: states.collect(),
        goals: goals.collect(),
        strata: strata.collect(),
        min_effect: spec.evaluation.min_effect,
    }
}
