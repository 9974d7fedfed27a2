//! How releases before 0.4.0 watched the stable slot. Nothing in ombre uses it.

#![expect(deprecated, reason = "implements the deprecated type")]

use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::Sample;
use crate::wilson;

/// A window lasts at least this long, and until it has [`ENOUGH`] requests.
const WINDOW: Millis = Millis::from_secs(10);
const ENOUGH: u64 = 20;
const LEAST_FAILURES: u64 = 5;
/// An error ratio counts when it exceeds the policy's limit, or that of the other slot, by this much.
const MARGIN: f64 = 0.04;

/// The errors of the stable slot.
#[deprecated(note = "use `health::Monitor` and `builds::StableTrial`")]
#[derive(Debug, Clone, Copy, Default)]
pub struct StableWatch {
    since: Moment,
    window: Count,
    failing: Option<Count>,
    /// The error ratio of the slot that was stable before, if that was failing.
    before: f64,
    is_proven: bool,
    /// The successes among all its requests.
    successes: Count,
}

impl StableWatch {
    /// The watch of the other slot, which has become stable.
    #[must_use]
    pub fn switched(&self, now: Moment) -> Self {
        Self {
            since: now,
            before: self.failing.map_or(0.0, |count| count.ratio()),
            ..Self::default()
        }
    }

    /// Adds a tick. `limit` is the error ratio that the policy allows.
    pub fn observe(&mut self, sample: &Sample, limit: f64, now: Moment) {
        let Sample::Counted(counts) = sample else {
            return;
        };
        let others = counts.errors.saturating_add(counts.client_errors);
        self.successes =
            self.successes + (counts.requests.saturating_sub(others), counts.requests).into();
        let window = &mut self.window;
        window.hits = window.hits.saturating_add(counts.errors);
        window.trials = window.trials.saturating_add(counts.requests);
        let failing = exceeds(*window, limit).then_some(*window);
        self.failing = failing.or(self.failing);
        if window.trials >= ENOUGH {
            self.is_proven |= failing.is_none() && self.successes.hits > 0;
            if now.since(self.since) >= WINDOW {
                self.failing = failing;
                self.window = Count::default();
                self.since = now;
            }
        }
    }

    /// The failed and all recent requests, while too many fail.
    #[must_use]
    pub const fn failing(&self) -> Option<Count> {
        self.failing
    }

    /// Its requests, if there were some and none has succeeded.
    #[must_use]
    pub fn unserved(&self) -> Option<Count> {
        let Count { hits, trials } = self.successes;
        (hits == 0 && trials > 0).then(|| (trials, trials).into())
    }

    /// The same, once that is no chance and the slot before it did better. A stopped slot behind a proxy may answer 404.
    #[must_use]
    pub fn refusing(&self) -> Option<Count> {
        self.unserved()
            .filter(|count| count.trials >= ENOUGH && exceeds(*count, self.before))
    }

    /// Whether the slot has served well since it became stable.
    #[must_use]
    pub const fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Whether it has failed from the start, and more than the slot before it.
    #[must_use]
    pub fn is_worse(&self) -> bool {
        !self.is_proven
            && self
                .failing
                .is_some_and(|count| exceeds(count, self.before))
    }
}

fn exceeds(count: Count, ratio: f64) -> bool {
    count.hits >= LEAST_FAILURES && wilson::lower(count.hits, count.trials) > ratio + MARGIN
}
