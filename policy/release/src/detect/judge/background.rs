//! The errors that the stable version has all the time. The candidate's limit follows them, but not a sudden fault.

use crate::duration::Millis;
use crate::finding::{Check, Count};
use crate::samples::Sum;
use crate::settings::Settings;
use crate::wilson;

/// A higher ratio is a fault, however long it lasts.
const HIGHEST: f64 = 0.15;
/// The evidence, in nats, that a window differs from it. With less, low traffic would leave out single errors.
const DIFFERENT: f64 = 7.0;
/// Another ratio becomes the background when it has lasted this long.
const STEADY: Millis = Millis::from_secs(1800);
/// Older counts are halved only beyond this many requests.
const ENOUGH: u64 = 5000;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Background {
    usual: Period,
    /// The time since the ratio was last usual.
    unusual: Period,
}

#[derive(Debug, Clone, Copy, Default)]
struct Period {
    errors: Count,
    observed: Millis,
}

impl Period {
    fn add(&mut self, sum: &Sum) {
        self.errors = self.errors + sum.error_counts().into();
        self.observed = self.observed.saturating_add(sum.observed);
    }
}

impl Background {
    pub(super) fn of(sum: &Sum) -> Self {
        let mut background = Self::default();
        background.usual.add(sum);
        background
    }

    /// Takes the stable version's counts in the window, and those that are `new` since the last judgement.
    pub(super) fn observe(&mut self, window: &Sum, new: &Sum, settings: &Settings) {
        if window.requests == 0 {
            return;
        }
        let (known, relative) = (self.usual.errors, settings.guards.relative);
        let highest = relative.times * wilson::upper(known.hits, known.trials) + relative.errors;
        let is_higher = |sum: &Sum| wilson::evidence(sum.error_counts(), highest) > DIFFERENT;
        let is_lower = wilson::contrast(known.pair(), window.error_counts()) > DIFFERENT;
        if is_lower || is_higher(window) || is_higher(new) {
            self.unusual.add(new);
            // What was taken for the background at first may have been a fault.
            let patience = if is_lower {
                STEADY.min(self.usual.observed)
            } else {
                STEADY
            };
            if self.unusual.observed >= patience {
                self.usual = std::mem::take(&mut self.unusual);
            }
            return;
        }
        if known.trials > ENOUGH && self.usual.observed > STEADY {
            self.usual = Period {
                errors: (known.hits / 2, known.trials / 2).into(),
                observed: Millis::new(self.usual.observed.get() / 2),
            };
        }
        self.usual.add(new);
        self.unusual = Period::default();
    }

    /// Puts the background in the place of the stable version's errors, of which a window at low traffic has too few.
    pub(super) const fn in_place_of(&self, stable: Sum) -> Sum {
        Sum {
            errors: self.usual.errors.hits,
            requests: self.usual.errors.trials,
            ..stable
        }
    }

    /// The error ratio from which the candidate breaches, and the lower one that it must stay below to take a step.
    /// `None` without a background.
    pub(super) fn limits(&self, settings: &Settings) -> Option<(f64, f64)> {
        let (limit, relative) = (settings.limits.errors, settings.guards.relative);
        let (ratio, surely) = (
            self.usual.errors.ratio(),
            wilson::lower(self.usual.errors.hits, self.usual.errors.trials),
        );
        let above = |usual: f64| (relative.times * usual + relative.errors).max(limit);
        let exists = surely > limit / 2.0
            && ratio <= HIGHEST
            && self.usual.errors.trials >= settings.guards.min_requests;
        (exists && settings.checks(Check::Errors))
            .then(|| (above(ratio), above(f64::midpoint(ratio, surely))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ratio that is known after these periods: their seconds, and one error in how many requests.
    fn learned(per_judgement: u64, periods: &[(u64, u64)]) -> f64 {
        let (mut background, mut window) = (Background::default(), Vec::new());
        let mut sent = 0;
        for &(seconds, every) in periods {
            for _ in 0..seconds / 5 {
                let new = Sum {
                    requests: per_judgement,
                    errors: (sent + per_judgement) / every - sent / every,
                    observed: Millis::from_secs(5),
                    ..Sum::default()
                };
                sent += per_judgement;
                window.push(new);
                let mut sum = Sum::default();
                window.iter().rev().take(6).for_each(|part| sum.merge(part));
                background.observe(&sum, &new, &Settings::default());
            }
        }
        background.usual.errors.ratio()
    }

    #[test]
    fn background_is_the_ratio_that_lasts() {
        const NEVER: u64 = u64::MAX;
        let cases = [
            ("one request at a time", 1, vec![(86_400, 25)], 0.04),
            ("a fault", 500, vec![(3600, 25), (600, 2)], 0.04),
            ("a lull", 500, vec![(3600, 25), (600, NEVER)], 0.04),
            ("a start in a fault", 500, vec![(60, 2), (120, 25)], 0.04),
            ("a lasting rise", 500, vec![(3600, NEVER), (1900, 25)], 0.04),
            ("a lasting fall", 500, vec![(3600, 25), (1900, NEVER)], 0.0),
        ];
        for (name, per_judgement, periods, expected) in cases {
            let found = learned(per_judgement, &periods);
            assert!((found - expected).abs() < 0.005, "{name}: {found}");
        }
    }
}
