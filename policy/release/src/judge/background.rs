//! The errors that the stable version has all the time. The candidate's limit follows them, but not a sudden fault.

use crate::duration::Millis;
use crate::finding::{Check, Count};
use crate::samples::Sum;
use crate::settings::Settings;
use crate::wilson;

/// A higher ratio is a fault, however long it lasts.
const HIGHEST: f64 = 0.15;
/// The evidence, in nats, that the background has fallen.
const FALLEN: f64 = 12.0;
/// Older counts are halved only beyond this many requests.
const ENOUGH: u64 = 5000;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Background {
    errors: Count,
    observed: Millis,
}

impl Background {
    pub(super) fn of(sum: &Sum) -> Self {
        Self {
            errors: sum.error_counts().into(),
            observed: sum.observed,
        }
    }

    /// Takes the stable version's counts in the window, and those that are `new` since the last judgement.
    pub(super) fn observe(&mut self, window: &Sum, new: &Sum, settings: &Settings) {
        let (known, relative) = (self.errors, settings.guards.relative);
        let highest = relative.times * wilson::upper(known.hits, known.trials) + relative.errors;
        let is_usual = |sum: &Sum| wilson::lower(sum.errors, sum.requests) <= highest;
        if wilson::contrast(known.pair(), window.error_counts()) > FALLEN {
            *self = Self::of(window);
        } else if is_usual(window) && is_usual(new) {
            let is_old = known.trials > ENOUGH && self.observed > settings.evidence.longest;
            let kept = |count: u64| if is_old { count / 2 } else { count };
            self.errors.hits = kept(known.hits).saturating_add(new.errors);
            self.errors.trials = kept(known.trials).saturating_add(new.requests);
            self.observed = Millis::new(kept(self.observed.get())).saturating_add(new.observed);
        }
    }

    /// Puts the background in the place of the stable version's errors, of which a window at low traffic has too few.
    pub(super) const fn in_place_of(&self, stable: Sum) -> Sum {
        Sum {
            errors: self.errors.hits,
            requests: self.errors.trials,
            ..stable
        }
    }

    /// The error ratio from which the candidate breaches, and the lower one that it must stay below to take a step.
    /// `None` without a background.
    pub(super) fn limits(&self, settings: &Settings) -> Option<(f64, f64)> {
        let (limit, relative) = (settings.limits.errors, settings.guards.relative);
        let (ratio, surely) = (
            self.errors.ratio(),
            wilson::lower(self.errors.hits, self.errors.trials),
        );
        let above = |usual: f64| (relative.times * usual + relative.errors).max(limit);
        let exists = surely > limit / 2.0
            && ratio <= HIGHEST
            && self.errors.trials >= settings.guards.min_requests;
        (exists && settings.checks(Check::Errors))
            .then(|| (above(ratio), above(f64::midpoint(ratio, surely))))
    }
}
