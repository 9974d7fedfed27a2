//! The last ticks of one version, and sums over the newest of them.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Counts, Histogram, Sample, Statuses};
use crate::duration::{Millis, Moment};
use crate::ppm::Ppm;

/// The newest ticks of one version. It is empty after a restart.
#[derive(Debug, Clone)]
pub struct Window {
    interval: Millis,
    keep: Millis,
    ticks: VecDeque<(Moment, Sample)>,
}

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

impl Window {
    /// An empty window for ticks `interval` apart that keeps the last `keep`.
    #[must_use]
    pub const fn new(interval: Millis, keep: Millis) -> Self {
        Self {
            interval,
            keep,
            ticks: VecDeque::new(),
        }
    }

    /// Adds the tick that ended at `at` and returns whether it was added. A tick that is not later than
    /// the last one is a duplicate, or the clock was set back: it is dropped.
    pub fn push(&mut self, at: Moment, sample: Sample) -> bool {
        if self.ticks.back().is_some_and(|(last, _)| at <= *last) {
            return false;
        }
        self.ticks.push_back((at, sample));
        let oldest = at.before(self.keep);
        let is_old = |(ended, _): &mut (Moment, Sample)| *ended <= oldest;
        while self.ticks.pop_front_if(is_old).is_some() {}
        true
    }

    /// Removes some requests of the tick that ended at `at`. Returns its sum before and after.
    pub(crate) fn retract(&mut self, at: Moment, part: &Counts) -> Option<(Sum, Sum)> {
        let (_, sample) = self.ticks.iter_mut().rfind(|(ended, _)| *ended == at)?;
        let before = Sum::of(sample, self.interval);
        if let Sample::Counted(counts) = sample {
            counts.subtract(part);
        }
        Some((before, Sum::of(sample, self.interval)))
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.ticks.clear();
    }

    /// The newest tick.
    #[must_use]
    pub fn newest(&self) -> Option<&(Moment, Sample)> {
        self.ticks.back()
    }

    /// The sum of the ticks that ended within `span` before `now`.
    #[must_use]
    pub fn sum(&self, now: Moment, span: Millis) -> Sum {
        let mut sum = Sum::default();
        for (_, sample) in self.within(now, span) {
            sum.add(sample, self.interval);
        }
        sum
    }

    /// The shortest span from `base` to `longest` that holds `enough` requests, and its sum. With fewer
    /// requests it is `longest`.
    #[must_use]
    pub fn grown(&self, now: Moment, base: Millis, longest: Millis, enough: u64) -> (Millis, Sum) {
        let mut sum = Sum::default();
        for (at, sample) in self.within(now, longest) {
            let age = now.since(*at);
            if age >= base && sum.requests >= enough {
                return (age.max(base), sum);
            }
            sum.add(sample, self.interval);
        }
        let span = if sum.requests >= enough {
            base
        } else {
            longest
        };
        (span, sum)
    }

    /// The latencies of the ticks that ended within `span` before `now`.
    #[must_use]
    pub fn latency(&self, now: Moment, span: Millis) -> Histogram {
        let mut merged = Histogram::default();
        for (_, sample) in self.within(now, span) {
            if let Sample::Counted(counts) = sample {
                merged.merge(&counts.latency);
            }
        }
        merged
    }

    /// The ticks that ended less than `span` before `now`, newest first.
    fn within(&self, now: Moment, span: Millis) -> impl Iterator<Item = &(Moment, Sample)> {
        self.ticks
            .iter()
            .rev()
            .take_while(move |(at, _)| now.since(*at) < span)
    }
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
