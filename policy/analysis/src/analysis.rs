//! The results of an experiment, from the sums at each look.

use crate::comparison::{Comparison, Lift, MIN_UNITS};
use crate::design::{Design, Measure};
use crate::interval::Horizon;
use crate::sums::Sums;
use crate::verdict::{Verdict, decide, doubt};
use crate::{forecast, sample_ratio};

/// Everything that an experiment's data say.
#[derive(Clone, Debug, PartialEq)]
pub struct Analysis {
    /// The units of each group.
    pub units: Vec<u64>,
    /// The units that saw more than one group. They count for their first.
    pub saw_several: u64,
    /// The always-valid p-value of the groups' sizes under their weights.
    pub ratio_p_value: f64,
    /// By goal, then by group.
    pub goals: Vec<Vec<Estimate>>,
    /// The data as they stood at evenly spaced times. The last look has the figures above.
    pub timeline: Vec<Look>,
    /// The conclusion.
    pub verdict: Verdict,
}

/// One group's result on one goal.
#[derive(Clone, Debug, PartialEq)]
pub struct Estimate {
    /// The units with any action.
    pub converted: u64,
    /// The sum of the units' values. For a conversion it equals `converted`.
    pub total: f64,
    /// The plain mean, not stratified. `None` without units.
    pub mean: Option<f64>,
    /// `None` for the control, and while there are too few data for a reliable interval.
    pub lift: Option<Lift>,
}

/// The lifts at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Look {
    /// The look includes everything up to and including this time.
    pub at_ms: u64,
    /// The units of all groups.
    pub units: u64,
    /// By goal, then by group.
    pub lifts: Vec<Vec<Option<Lift>>>,
}

impl Analysis {
    /// Takes the time of each look and what changed since the look before.
    pub(crate) fn new(
        design: &Design,
        horizon: Horizon,
        changes: &[(u64, Sums)],
        saw_several: u64,
        lost_share: f64,
    ) -> Self {
        let mut sums = Sums::new(design);
        let mut timeline = Vec::with_capacity(changes.len());
        for (at_ms, change) in changes {
            sums.absorb(change);
            timeline.push(look(design, Horizon::Sequential, &sums, *at_ms));
        }
        let ratio_p_value = sample_ratio::p_value(design, &sums);
        let several_share = saw_several as f64 / sums.all_units().max(MIN_UNITS) as f64;
        let verdict = match doubt(ratio_p_value, lost_share, several_share) {
            Some(doubt) => Verdict::NotTrustworthy(doubt),
            None => conclude(design, horizon, &sums, &timeline),
        };
        let units_of = |group| {
            (0..design.strata.len())
                .map(|stratum| sums.units(stratum, group))
                .sum()
        };
        Self {
            units: (0..design.groups.len()).map(units_of).collect(),
            saw_several,
            ratio_p_value,
            goals: table(design, |goal, group| {
                estimate(design, horizon, &sums, goal, group)
            }),
            timeline,
            verdict,
        }
    }
}

pub(crate) fn table<T>(design: &Design, cell: impl Fn(usize, usize) -> T) -> Vec<Vec<T>> {
    let row = |goal| {
        (0..design.groups.len())
            .map(|group| cell(goal, group))
            .collect()
    };
    (0..design.goals.len()).map(row).collect()
}

pub(crate) fn compare(
    design: &Design,
    horizon: Horizon,
    sums: &Sums,
    goal: usize,
    group: usize,
) -> Comparison {
    let pair = |stratum| {
        (
            sums.moments(stratum, 0, goal),
            sums.moments(stratum, group, goal),
        )
    };
    let measure = design
        .goals
        .get(goal)
        .map_or(Measure::Mean, |goal| goal.measure);
    Comparison::new(
        (0..design.strata.len()).map(pair),
        measure,
        horizon.test(design, goal),
    )
}

fn lift(design: &Design, horizon: Horizon, sums: &Sums, goal: usize, group: usize) -> Option<Lift> {
    (group > 0).then(|| compare(design, horizon, sums, goal, group).lift())?
}

fn look(design: &Design, horizon: Horizon, sums: &Sums, at_ms: u64) -> Look {
    let lifts = table(design, |goal, group| {
        lift(design, horizon, sums, goal, group)
    });
    Look {
        at_ms,
        units: sums.all_units(),
        lifts,
    }
}

fn estimate(design: &Design, horizon: Horizon, sums: &Sums, goal: usize, group: usize) -> Estimate {
    let all = sums.pooled(group, goal);
    Estimate {
        converted: all.converted,
        total: all.sum,
        mean: all.mean(),
        lift: lift(design, horizon, sums, goal, group),
    }
}

fn conclude(design: &Design, horizon: Horizon, sums: &Sums, timeline: &[Look]) -> Verdict {
    let compare = |group| compare(design, horizon, sums, 0, group);
    decide(design, compare).unwrap_or_else(|| {
        let comparisons: Vec<_> = (0..design.groups.len()).map(compare).collect();
        let more_units = forecast::more_units(design, &comparisons);
        let more_ms = more_units.and_then(|units| time_for(units, timeline));
        Verdict::KeepRunning {
            more_units,
            more_ms,
        }
    })
}

/// New units slow down as users return, so only the last quarter of the timeline sets the rate.
fn time_for(units: u64, timeline: &[Look]) -> Option<u64> {
    let (last, earlier) = timeline.split_last()?;
    let first = earlier.get(earlier.len() * 3 / 4)?;
    let (arrived, elapsed_ms) = (last.units - first.units, last.at_ms - first.at_ms);
    (arrived > 0).then(|| (units as f64 * elapsed_ms as f64 / arrived as f64).ceil() as u64)
}
