//! How a version's requests are spread over its users since the last step, so that heavy users can be weighed down.

use std::collections::BTreeMap;

use crate::samples::{Row, UserSketch};
use crate::tick::Sides;

const MOST_UNITS: usize = 512;
/// One unit weighs at most as much as this many requests in two windows, unless the version has few users.
const UNIT_WEIGHT: f64 = 5.0;
pub(crate) const FEW_USERS: f64 = 8.0;
/// A heavy user sends this many times the requests of the average one.
const HEAVY: f64 = 4.0;

#[derive(Debug, Clone, Default)]
pub(crate) struct Load {
    pub(crate) users: UserSketch,
    /// Whether it has also had users whose version the share did not decide.
    pub(crate) has_others: bool,
    /// The recent requests, and those of each named unit.
    requests: f64,
    units: BTreeMap<u32, f64>,
}

impl Load {
    pub(super) fn add(&mut self, row: &Row) {
        // Clients give up late, so those requests may be from before the step.
        let requests = row.count(|ending| !ending.is_unfinished()) as f64;
        self.requests += requests;
        if let Some(unit) = row.unit {
            *self.units.entry(unit).or_default() += requests;
        }
    }

    pub(super) fn weight(&self, row: &Row) -> f64 {
        match row.unit.and_then(|unit| self.units.get(&unit)) {
            Some(requests) if !(0.5..FEW_USERS).contains(&self.users.estimate()) => {
                (UNIT_WEIGHT / requests).min(1.0)
            }
            _ => 1.0,
        }
    }

    pub(super) fn fade(&mut self, left: f64) {
        self.requests *= left;
        self.units.values_mut().for_each(|count| *count *= left);
        let mut least = 0.5;
        self.units.retain(|_, requests| *requests > least);
        while self.units.len() > MOST_UNITS {
            least *= 2.0;
            self.units.retain(|_, requests| *requests > least);
        }
    }

    /// Each version's recent requests, with the same cap on every user's.
    pub(crate) fn volumes(Sides { candidate, stable }: &Sides<Self>) -> Sides<f64> {
        let users = candidate.users.estimate() + stable.users.estimate();
        let cap = HEAVY * (candidate.requests + stable.requests) / users.max(HEAVY * 2.0);
        let capped = |load: &Self| {
            load.units
                .values()
                .fold(load.requests, |left, own| left - (own - cap).max(0.0))
        };
        Sides {
            candidate: capped(candidate),
            stable: capped(stable),
        }
    }
}
