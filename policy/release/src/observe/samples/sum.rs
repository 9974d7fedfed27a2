//! The counts of several ticks together.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Counts, Sample, Statuses};
use crate::duration::Millis;
use crate::ppm::Ppm;

/// Counts summed over a span, without the histogram.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sum {
    /// Requests that ended.
    pub requests: u64,
    /// Requests that failed.
    pub errors: u64,
    /// Answers with 4xx.
    pub client_errors: u64,
    /// Some of the answers that are no errors, by status.
    #[serde(default)]
    pub statuses: Statuses,
    /// Requests whose latency is known.
    pub timed: u64,
    /// Timed requests above the limit.
    pub slow: u64,
    /// Estimated requests at Envoys that did not answer.
    pub absent: u64,
    /// The observed time: the number of known ticks times the interval.
    pub observed: Millis,
}

impl Sum {
    /// One tick of length `interval`. An unknown tick has neither counts nor time.
    pub(crate) fn of(sample: &Sample, interval: Millis) -> Self {
        let counts = match sample {
            Sample::Unknown(_) => return Self::default(),
            Sample::Idle => &Counts::default(),
            Sample::Counted(counts) => counts,
        };
        Self {
            requests: counts.requests,
            errors: counts.errors,
            client_errors: counts.client_errors,
            statuses: counts.statuses,
            timed: counts.timed,
            slow: counts.slow,
            absent: counts.absent,
            observed: interval,
        }
    }

    /// Adds a tick of length `interval`. An unknown tick adds neither counts nor time.
    pub fn add(&mut self, sample: &Sample, interval: Millis) {
        self.merge(&Self::of(sample, interval));
    }

    /// The failed requests, and all: hits and trials for [`crate::wilson`].
    pub(crate) const fn error_counts(&self) -> (u64, u64) {
        (self.errors, self.requests)
    }

    /// The slow requests, and all that are timed.
    pub(crate) const fn slow_counts(&self) -> (u64, u64) {
        (self.slow, self.timed)
    }

    /// The part of the requests that failed.
    #[must_use]
    pub fn failure_rate(&self) -> Ppm {
        Ppm::of(self.errors, self.requests)
    }

    /// Replaces a part of this sum by a smaller one over the same time.
    pub(crate) fn shrink(&mut self, before: &Self, after: &Self) {
        self.merge(after);
        self.requests = self.requests.saturating_sub(before.requests);
        self.errors = self.errors.saturating_sub(before.errors);
        self.client_errors = self.client_errors.saturating_sub(before.client_errors);
        self.statuses = self.statuses.since(&before.statuses);
        self.timed = self.timed.saturating_sub(before.timed);
        self.slow = self.slow.saturating_sub(before.slow);
        self.absent = self.absent.saturating_sub(before.absent);
        self.observed = Millis::new(self.observed.get().saturating_sub(before.observed.get()));
    }

    /// Whether hardly any of its answers has a latency, as with sockets, or streams that clients end.
    pub(crate) const fn lacks_latencies(&self) -> bool {
        self.timed.saturating_mul(10) < self.requests.saturating_sub(self.errors)
    }

    /// Adds another sum.
    pub fn merge(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
        self.client_errors = self.client_errors.saturating_add(other.client_errors);
        self.statuses.merge(&other.statuses);
        self.timed = self.timed.saturating_add(other.timed);
        self.slow = self.slow.saturating_add(other.slow);
        self.absent = self.absent.saturating_add(other.absent);
        self.observed = self.observed.saturating_add(other.observed);
    }
}
