//! Designs and tallies that several tests share.

use ombre_analysis::{
    Action, Analysis, Better, Design, Goal, GroupState, Horizon, Measure, Missing, Tally, Unit,
};

pub(crate) const CONVERSION: Goal = Goal {
    measure: Measure::Conversion,
    better: Better::Higher,
};
pub(crate) const MEAN: Goal = Goal {
    measure: Measure::Mean,
    better: Better::Higher,
};

/// The sequential analysis that the controller reports.
pub(crate) trait Results {
    fn results(&self, lost_share: f64) -> Analysis;
}

impl Results for Tally {
    fn results(&self, lost_share: f64) -> Analysis {
        let missing = Missing {
            lost_share,
            unmatched: 0.0,
        };
        self.judge(Horizon::Sequential, &missing).analysis
    }
}

pub(crate) fn design(goals: &[Goal], strata: &[&[f64]]) -> Design {
    Design {
        groups: vec![GroupState::Running; strata[0].len()],
        goals: goals.to_vec(),
        strata: strata.iter().map(|weights| weights.to_vec()).collect(),
        min_effect: 0.05,
    }
}

pub(crate) fn unit(stratum: usize, group: usize, actions: &mut [Action]) -> Unit<'_> {
    Unit {
        stratum,
        group,
        exposed_ms: 0,
        saw_several: false,
        actions,
    }
}

/// Adds units with one action for the first goal, or with none.
pub(crate) fn add(tally: &mut Tally, stratum: usize, group: usize, units: u64, value: Option<f64>) {
    let mut action = value.map(|value| Action {
        goal: 0,
        at_ms: 0,
        value,
    });
    for _ in 0..units {
        tally.add(unit(stratum, group, action.as_mut_slice()));
    }
}

/// Takes each group's converted units and all its units.
pub(crate) fn counts(design: Design, groups: &[(u64, u64)]) -> Tally {
    let mut tally = Tally::new(design, 0, 0);
    for (group, &(converted, units)) in groups.iter().enumerate() {
        add(&mut tally, 0, group, converted, Some(1.0));
        add(&mut tally, 0, group, units - converted, None);
    }
    tally
}

/// The group whose range of the cumulative weights, which sum to 1, holds `position`.
pub(crate) fn assign(weights: &[f64], position: f64) -> usize {
    let mut end = 0.0;
    let passed = weights[..weights.len() - 1].iter().filter(|weight| {
        end += **weight;
        end < position
    });
    passed.count()
}

pub(crate) fn percentile(values: &mut [u64], percent: usize) -> u64 {
    values.sort_unstable();
    values[values.len() * percent / 100]
}
