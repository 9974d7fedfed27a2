//! An experiment as the analysis needs it: the policy's words, the stored run and its history, at one time.

use ombre_analysis::{self as analysis, Design, GroupState, Horizon, Measure, Metric, Scheme};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::PlannedEnd;
use ombre_language::raw::{Better, GoalValue};
use ombre_release::duration::{Millis, Moment};

use super::history::History;
use crate::store::Run;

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
        self.run
            .strata
            .first()
            .map(|stratum| Moment::from_unix_millis(stratum.since_ms))
    }

    /// The end of the measurement so far.
    pub(super) fn until(&self) -> Moment {
        self.spec
            .interventions
            .end
            .as_ref()
            .map_or(self.now, |end| end.since)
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
            let window = protocol
                .limits
                .iter()
                .filter_map(|limits| limits.window)
                .max();
            let due = window.map_or(end, |window| end.after(window));
            return match self.spec.interventions.end {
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
        let position =
            |(name, _): &(String, u32)| spec.groups.iter().position(|group| group.name == *name);
        let strata = self
            .run
            .strata
            .iter()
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
            design: design(spec, &self.run),
            strata: strata.collect(),
            metrics: metrics.collect(),
            since_ms: self.since().map_or(0, Moment::unix_millis),
            end_ms: self.planned_end().map(Moment::unix_millis),
            last_sampled: self.run.last_sampled(),
            coverage: self.coverage(),
        }
    }
}

fn design(spec: &ExperimentSpec, run: &Run) -> Design {
    let groups = spec.groups.iter().map(|it| {
        match spec.interventions.stopped_groups.contains_key(&it.name) {
            true => GroupState::Stopped,
            false => GroupState::Running,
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
    let strata = run.strata.iter().map(|stratum| {
        let slots = |name: &String| {
            stratum
                .groups
                .iter()
                .find(|it| it.0 == *name)
                .map_or(0, |it| it.1)
        };
        spec.groups
            .iter()
            .map(|it| slots(&it.name).into())
            .collect()
    });
    Design {
        groups: groups.collect(),
        goals: goals.collect(),
        strata: strata.collect(),
        min_effect: spec.evaluation.min_effect,
    }
}
