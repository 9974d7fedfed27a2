//! Reads the stored units of an experiment into the analysis, and its result into the types of the API.

use ombre_analysis::{
    self as analysis, Action, Analysis, Design, GroupState, Measure, Tally, Unit,
};
use ombre_api::experiments::{ExperimentResults, GoalResults, GroupResult, Lift, TimedLift};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::{Goal, GoalTrigger};
use ombre_language::raw::{Better, GoalValue};
use ombre_release::duration::{Millis, Moment};

use super::summary::{self, Findings};
use super::{health, sentences};
use crate::store::{Fact, FactKind, Run};

/// The facts that a run may have for each unit that it may have.
const FACTS_PER_UNIT: u64 = 10;
/// How long the goals of a unit wait for its exposure at least.
const STRAY: Millis = Millis::from_secs(3600);

/// An analysis under way.
pub(super) struct Reading<'a> {
    spec: &'a ExperimentSpec,
    run: &'a Run,
    now: Moment,
    /// For each stratum, the positions that its groups have now. The policy may have lost or renamed some.
    positions: Vec<Vec<Option<usize>>>,
    sources: Vec<u32>,
    tally: Tally,
    actions: Vec<Action>,
    /// The units that were seen, and their facts.
    units: u64,
    facts: u64,
    /// The expired goals of all other units.
    pub(super) strays: u64,
}

impl<'a> Reading<'a> {
    pub(super) fn new(spec: &'a ExperimentSpec, run: &'a Run, now: Moment) -> Self {
        let position =
            |(name, _): &(String, u32)| spec.groups.iter().position(|it| it.name == *name);
        let positions = run
            .strata
            .iter()
            .map(|it| it.groups.iter().map(position).collect());
        let until = spec
            .interventions
            .end
            .as_ref()
            .map_or(now, |end| end.since)
            .unix_millis();
        let since = run
            .strata
            .first()
            .map_or(until, |it| it.since_ms.min(until));
        Self {
            spec,
            run,
            now,
            positions: positions.collect(),
            sources: spec.evaluation.goals.iter().map(Goal::source).collect(),
            tally: Tally::new(design(spec, run), since, until),
            actions: Vec::new(),
            units: 0,
            facts: 0,
            strays: 0,
        }
    }

    /// Adds the facts of one unit. Only what it did from its first exposure on counts.
    pub(super) fn add(&mut self, facts: &[Fact]) {
        let exposures = facts.iter().filter_map(|fact| match fact.kind {
            FactKind::Exposure(id, group) => {
                let stratum = self.run.strata.iter().position(|it| it.id == id)?;
                Some((
                    fact.at_ms,
                    stratum,
                    *self.positions.get(stratum)?.get(group)?,
                ))
            }
            FactKind::Withheld | FactKind::Goal(..) => None,
        });
        if facts.iter().all(|it| matches!(it.kind, FactKind::Goal(..))) {
            let expired = facts
                .iter()
                .filter(|it| it.at_ms < self.strays_expired().unix_millis());
            self.strays += expired.count() as u64;
            return;
        }
        self.units += 1;
        self.facts += facts.len() as u64;
        let Some((exposed_ms, stratum, first)) = exposures.clone().min() else {
            return;
        };
        // No other group has such units among those that it got after the resume.
        if facts
            .iter()
            .any(|it| it.kind == FactKind::Withheld && it.at_ms < exposed_ms)
        {
            return;
        }
        let saw_several = exposures.clone().any(|(.., group)| group != first);
        self.actions.clear();
        for fact in facts.iter().filter(|it| it.at_ms >= exposed_ms) {
            let goals = self
                .spec
                .evaluation
                .goals
                .iter()
                .zip(&self.sources)
                .enumerate();
            self.actions
                .extend(goals.filter_map(|(at, (goal, source))| action(fact, at, goal, *source)));
        }
        if let Some(group) = first {
            let actions = &mut self.actions;
            self.tally.add(Unit {
                stratum,
                group,
                exposed_ms,
                saw_several,
                actions,
            });
        }
    }

    /// The time before which the goals of units that were never seen may be deleted.
    pub(super) const fn strays_expired(&self) -> Moment {
        self.now.before(STRAY)
    }

    /// How often the sample must be halved to have at most so many units.
    pub(super) fn excess_halvings(&self, most: u64) -> u32 {
        let size = self.units.max(self.facts / FACTS_PER_UNIT);
        size.div_ceil(most.max(1)).next_power_of_two().ilog2()
    }

    pub(super) fn finish(self) -> (Findings, ExperimentResults) {
        let Self { spec, run, .. } = self;
        let sampled_one_in = 2_u64.saturating_pow(run.halvings);
        let all = run.lost as f64 + run.received as f64;
        let analysis = self.tally.analyze(run.lost as f64 / all.max(1.0));
        let has_goals = !spec.evaluation.goals.is_empty();
        let findings = Findings {
            health: health::of(spec, run, self.now),
            fresh_until: None,
            analyzed: has_goals
                .then(|| (analysis.units.clone(), sentences::verdict(spec, &analysis))),
        };
        let goals = spec.evaluation.goals.iter().enumerate();
        let mut results = ExperimentResults {
            experiment: summary::of(spec, &findings),
            since: run.strata.first().map(|it| it.since_ms),
            min_effect: spec.evaluation.min_effect,
            goals: goals
                .map(|(at, goal)| goal_results(spec, &analysis, at, goal))
                .collect(),
            saw_several_groups: analysis.saw_several,
            lost: run.lost,
            sampled_one_in,
            sample_ratio_p_value: analysis.ratio_p_value,
            notes: Vec::new(),
        };
        results.notes = sentences::notes(&results);
        (findings, results)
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

/// What a fact adds to the goal at this position.
fn action(fact: &Fact, position: usize, goal: &Goal, source: u32) -> Option<Action> {
    let value = match (fact.kind, &goal.trigger, goal.value) {
        (FactKind::Exposure(..) | FactKind::Withheld, ..) => return None,
        (FactKind::Goal(other, _), ..) if other != source => return None,
        (_, GoalTrigger::Event(_), GoalValue::Conversion | GoalValue::Count) => 1.0,
        (FactKind::Goal(_, value), ..) => value,
    };
    Some(Action {
        goal: position,
        at_ms: fact.at_ms,
        value,
    })
}

fn goal_results(spec: &ExperimentSpec, analysis: &Analysis, at: usize, goal: &Goal) -> GoalResults {
    let lift = |it: analysis::Lift| Lift {
        estimate: it.estimate,
        low: it.low,
        high: it.high,
    };
    let estimates = analysis.goals.get(at).into_iter().flatten();
    let groups = spec
        .groups
        .iter()
        .zip(&analysis.units)
        .zip(estimates)
        .enumerate();
    let groups = groups.map(|(number, ((group, units), estimate))| {
        let timeline = analysis.timeline.iter().filter_map(|look| {
            let found = look.lifts.get(at)?.get(number)?.map(lift)?;
            Some(TimedLift {
                at: look.at_ms,
                lift: found,
            })
        });
        GroupResult {
            group: group.name.clone(),
            units: *units,
            converted: estimate.converted,
            total: estimate.total,
            mean: estimate.mean,
            lift: estimate.lift.map(lift),
            timeline: timeline.collect(),
        }
    });
    GoalResults {
        name: goal.name.clone(),
        value: <&str>::from(goal.value).to_owned(),
        better: <&str>::from(goal.better).to_owned(),
        groups: groups.collect(),
    }
}
