//! Turns the ledger of an experiment into the results of the API.

use std::collections::BTreeMap;

use ombre_analysis::{self as analysis, Fate, GoalAccount, Horizon, Judgement, Ledger};
use ombre_api::experiments::{
    EventAccount, ExperimentChange, ExperimentResults, ExperimentSetup, GoalResults, GroupResult,
    Lift, People, SplitCheck, TimedLift,
};
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::Goal;
use ombre_release::duration::Moment;
use ombre_store::{Counter, ExperimentStore, StoreError};

use super::evaluation::feature_value;
use super::study::{Stage, Study};
use super::summary::{self, Findings};
use super::{health, identity, notes, verdict};

/// What a run has counted and not stored, by the source of goals.
#[derive(Default)]
pub(super) struct Unstored(BTreeMap<(Counter, u32), u64>);

impl Unstored {
    pub(super) fn read(store: &ExperimentStore, run: u64) -> Result<Self, StoreError> {
        let mut all = BTreeMap::new();
        for counter in [
            Counter::Rejected,
            Counter::Dropped,
            Counter::Unmatched,
            Counter::Early,
        ] {
            all.extend(
                store
                    .counts(run, counter)?
                    .into_iter()
                    .map(|(source, count)| ((counter, source), count)),
            );
        }
        Ok(Self(all))
    }

    fn get(&self, counter: Counter, goal: Option<&Goal>) -> u64 {
        self.0
            .get(&(counter, goal.map_or(0, Goal::source)))
            .copied()
            .unwrap_or(0)
    }

    fn account(&self, goal: &Goal, stored: &GoalAccount) -> EventAccount {
        EventAccount {
            counted: stored.count(Fate::Counted),
            capped: stored.count(Fate::Capped),
            before_exposure: stored.count(Fate::BeforeExposure)
                + self.get(Counter::Early, Some(goal)),
            unmatched: stored.count(Fate::Unmatched) + self.get(Counter::Unmatched, Some(goal)),
            outside_window: stored.count(Fate::OutsideWindow),
            excluded: stored.count(Fate::Excluded),
            dropped: self.get(Counter::Dropped, Some(goal)),
        }
    }
}

pub(super) fn of(
    study: &Study<'_>,
    ledger: &Ledger,
    unstored: &Unstored,
) -> (Findings, ExperimentResults) {
    let (
        Study {
            spec, run, history, ..
        },
        census,
    ) = (study, ledger.census());
    let horizon = match study.stage() {
        Stage::Open(horizon) => horizon,
        Stage::TooYoung(_) | Stage::Planned(_) => Horizon::Sequential,
    };
    let lost_share = run.lost as f64 / (run.lost as f64 + run.received as f64).max(1.0);
    let judgement = ledger.judge(
        horizon,
        lost_share,
        unstored.get(Counter::Unmatched, spec.evaluation.goals.first()),
    );
    let goals = spec
        .evaluation
        .goals
        .iter()
        .zip(ledger.accounts())
        .enumerate();
    let goals: Vec<_> = goals
        .map(|(at, (goal, account))| GoalResults {
            name: goal.name.clone(),
            value: <&str>::from(goal.value).to_owned(),
            better: <&str>::from(goal.better).to_owned(),
            groups: spec
                .groups
                .iter()
                .enumerate()
                .filter_map(|(group, spec)| {
                    group_result(&judgement, [at, study.position(group)], &spec.name)
                })
                .collect(),
            since: history.start_of(goal).map(Moment::unix_millis),
            cap: spec.protocol.limits.get(at).and_then(|limits| limits.cap),
            events: goal.event().map(|_| unstored.account(goal, account)),
        })
        .collect();
    let findings = Findings {
        health: health::of(spec, &run.strata, study.now),
        strata: Vec::new(),
        cookieless: identity::cookieless(spec, &census.one_time, &judgement.analysis.units),
        fresh_until: None,
        archived: String::new(),
        analyzed: (!goals.is_empty()).then(|| {
            (
                study.reordered(&judgement.analysis.units),
                verdict::of(study, ledger, &judgement, &goals),
            )
        }),
        events: goals
            .iter()
            .filter_map(|goal| Some((goal.name.clone(), goal.events?)))
            .collect(),
    };
    let changes = history.changes().into_iter();
    let mut results = ExperimentResults {
        experiment: summary::of(spec, &findings),
        since: study.since().map(Moment::unix_millis),
        min_effect: spec.evaluation.min_effect,
        goals,
        saw_several_groups: judgement.analysis.saw_several,
        lost: run.lost,
        sampled_one_in: 2_u64.saturating_pow(run.halvings),
        sample_ratio_p_value: judgement.analysis.ratio_p_value,
        notes: Vec::new(),
        people: People {
            signed_in: census.signed_in,
            switched_group: census.switched,
            shared_visitors: census.shared,
            one_time: study.reordered(&census.one_time),
        },
        rejected_events: unstored.get(Counter::Rejected, None),
        changes: changes
            .map(|change| ExperimentChange {
                at: change.at.unix_millis(),
                text: change.text,
            })
            .collect(),
        planned_end: study.planned_end().map(Moment::unix_millis),
        fixed_horizon: horizon == Horizon::Fixed,
        setup: Some(setup(spec, &judgement)),
    };
    let dropped = spec
        .evaluation
        .goals
        .iter()
        .map(|goal| unstored.get(Counter::Dropped, Some(goal)));
    results.notes = notes::of(study, ledger, &results, dropped);
    (findings, results)
}

fn setup(spec: &ExperimentSpec, judgement: &Judgement) -> ExperimentSetup {
    let groups = spec.groups.iter().zip(&spec.versions);
    let treatments = groups.map(|(group, version)| {
        let version = version.iter().map(|name| format!("version {name}"));
        let features = group.features.iter();
        let features = features.map(|(name, value)| format!("{name} = {}", feature_value(value)));
        (group.name.clone(), version.chain(features).collect())
    });
    let split = if judgement.analysis.ratio_p_value < analysis::RATIO_ALPHA {
        SplitCheck::Failed
    } else if judgement.shortfall.is_some() {
        SplitCheck::Doubtful
    } else {
        SplitCheck::Passed
    };
    let has_units = judgement.analysis.units.iter().any(|units| *units > 0);
    ExperimentSetup {
        share: spec.share.as_percent(),
        audience: spec.audience.clone(),
        treatments: treatments.collect(),
        split: has_units.then_some(split),
    }
}

fn group_result(
    judgement: &Judgement,
    [goal, group]: [usize; 2],
    name: &str,
) -> Option<GroupResult> {
    let lift = |analysis::Lift {
                    estimate,
                    low,
                    high,
                }| Lift {
        estimate,
        low,
        high,
    };
    let estimate = judgement.analysis.goals.get(goal)?.get(group)?;
    let figures = judgement.figures.get(goal)?.get(group)?;
    let timeline = judgement.analysis.timeline.iter().filter_map(|look| {
        Some(TimedLift {
            at: look.at_ms,
            lift: look.lifts.get(goal)?.get(group)?.map(lift)?,
        })
    });
    Some(GroupResult {
        group: name.to_owned(),
        units: figures.units,
        converted: estimate.converted,
        total: estimate.total,
        mean: estimate.mean,
        lift: estimate.lift.map(lift),
        difference: figures.difference.map(lift),
        timeline: timeline.collect(),
    })
}
