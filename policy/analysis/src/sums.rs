//! The moments of a whole experiment, in flat arrays.

use crate::design::Design;
use crate::moments::{Moments, Sign};

/// The moments of every stratum, group and goal. Callers keep indices within the design.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Sums {
    groups: usize,
    goals: usize,
    /// By stratum and group. Kept apart from `moments`, since a design may have no goal.
    units: Vec<u64>,
    /// By stratum, group and goal. A goal that was added late has fewer units.
    moments: Vec<Moments>,
}

impl Sums {
    pub(crate) fn new(design: &Design) -> Self {
        let (groups, goals) = (design.groups.len(), design.goals.len());
        let cells = design.strata.len() * groups;
        Self {
            groups,
            goals,
            units: vec![0; cells],
            moments: vec![Moments::default(); cells * goals],
        }
    }

    pub(crate) fn add_unit(&mut self, sign: Sign, stratum: usize, group: usize) {
        if let Some(units) = self.units.get_mut(stratum * self.groups + group) {
            sign.count(units, 1);
        }
    }

    pub(crate) fn add(&mut self, sign: Sign, [stratum, group, goal]: [usize; 3], change: Moments) {
        let index = self.index(stratum, group, goal);
        if let Some(moments) = self.moments.get_mut(index) {
            moments.apply(sign, change);
        }
    }

    pub(crate) fn absorb(&mut self, change: &Self) {
        for (units, more) in self.units.iter_mut().zip(&change.units) {
            *units += more;
        }
        for (moments, more) in self.moments.iter_mut().zip(&change.moments) {
            *moments = *moments + *more;
        }
    }

    pub(crate) fn all_units(&self) -> u64 {
        self.units.iter().sum()
    }

    pub(crate) fn units(&self, stratum: usize, group: usize) -> u64 {
        self.units
            .get(stratum * self.groups + group)
            .copied()
            .unwrap_or(0)
    }

    pub(crate) fn moments(&self, stratum: usize, group: usize, goal: usize) -> Moments {
        let moments = self.moments.get(self.index(stratum, group, goal));
        moments.copied().unwrap_or_default()
    }

    /// The moments of a group in all strata together.
    pub(crate) fn pooled(&self, group: usize, goal: usize) -> Moments {
        let strata = 0..self.units.len() / self.groups.max(1);
        strata.fold(Moments::default(), |all, stratum| {
            all + self.moments(stratum, group, goal)
        })
    }

    fn index(&self, stratum: usize, group: usize, goal: usize) -> usize {
        (stratum * self.groups + group) * self.goals + goal
    }
}
