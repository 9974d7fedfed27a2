//! What an experiment compares and how it splits its units.

/// The chance that any interval of an experiment ever misses its true value.
pub const ALPHA: f64 = 0.05;

/// How a unit's actions become one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// 1 if the unit has any action, otherwise 0.
    Conversion,
    /// The sum of the unit's action values.
    Mean,
}

/// The desired direction of a goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    /// More is better, as for purchases.
    Higher,
    /// Less is better, as for cancellations.
    Lower,
}

/// A metric by which groups are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goal {
    /// What is averaged over the units.
    pub measure: Measure,
    /// Which direction wins.
    pub better: Better,
}

/// Whether a group takes part in the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    /// The group can win.
    Running,
    /// The group is still compared, but cannot win and does not block a verdict.
    Stopped,
    /// An operator has stopped it. It still wins if no running group does, because its lead has not gone.
    Withdrawn,
}

/// The plan of an experiment.
#[derive(Clone, Debug, PartialEq)]
pub struct Design {
    /// The first group is the control.
    pub groups: Vec<GroupState>,
    /// The first goal, if any, decides the verdict.
    pub goals: Vec<Goal>,
    /// The weight of each group, on any scale, in each period of constant weights. The last period is the
    /// current one. A weight that is missing, negative or not finite counts as zero.
    pub strata: Vec<Vec<f64>>,
    /// The smallest relative lift that matters: 0.05 is 5 %.
    pub min_effect: f64,
}

impl Better {
    /// The factor that turns a difference into a gain.
    pub(crate) const fn sign(self) -> f64 {
        match self {
            Self::Higher => 1.0,
            Self::Lower => -1.0,
        }
    }
}

impl Design {
    /// The number of groups after the control that have ever had weight.
    pub(crate) fn challengers(&self) -> usize {
        let has_weight = |group: &usize| self.strata.iter().any(|it| it.get(*group) > Some(&0.0));
        (1..self.groups.len()).filter(has_weight).count()
    }

    /// Each group's expected share of a stratum's units. All are zero if no group has weight.
    pub(crate) fn shares(&self, stratum: usize) -> Vec<f64> {
        let weights = self.strata.get(stratum).into_iter().flatten();
        let mut shares: Vec<f64> = weights
            .map(|&weight| {
                if weight.is_finite() {
                    weight.max(0.0)
                } else {
                    0.0
                }
            })
            .collect();
        shares.resize(self.groups.len(), 0.0);
        let total: f64 = shares.iter().sum();
        if total > 0.0 {
            shares.iter_mut().for_each(|share| *share /= total);
        }
        shares
    }
}
