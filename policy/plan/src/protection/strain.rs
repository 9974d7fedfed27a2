//! Notices when the stable version cannot take the candidate's requests, and backs off. Each worker knows what is
//! usual. All of them add to one cumulative sum, so that many workers notice a queue as early as one does.

use serde::{Deserialize, Serialize};

use super::{MILLISECOND, SECOND};

/// The span over which the usual values are averaged.
const USUAL: u64 = 60 * SECOND;
/// The most weight that one request has in them, after a quiet time.
const HEAVIEST: f64 = 1.0 / 16.0;
/// A request has waited in a queue if it takes this much longer than two usual ones.
const QUEUED: u64 = 100 * MILLISECOND;
/// The failed or slow requests, beyond those that are tolerated, that show strain.
const EXCESS: f64 = 4.0;
/// The requests that a garbage collection has held up all end within this time.
const HICCUP: u64 = 100 * MILLISECOND;
/// An excess is forgotten after this time without a failed or slow request.
const STALE: u64 = 2 * SECOND;
const LONGEST_PAUSE: u64 = 64 * SECOND;

/// What one worker usually sees of the stable version.
#[derive(Debug, Default)]
pub(super) struct Baseline {
    /// The part of the requests that fail or are slow.
    bad: f64,
    latency: f64,
    samples: f64,
    last: u64,
    /// When the stable version last served a request of the candidate.
    pub(super) stood_in: u64,
}

/// How far the stable version is from its baseline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Strain {
    excess: f64,
    since: u64,
    last: u64,
    /// The start and the length of the last pause, in which it gets none of the candidate's requests.
    paused: u64,
    pause: u64,
}

impl Baseline {
    /// Returns what a request adds to the excess. `latency` is `None` for a failure, and `slow` is the policy's limit.
    pub(super) fn add(
        &mut self,
        latency: Option<u64>,
        slow: u64,
        strain: &Strain,
        now: u64,
    ) -> f64 {
        let queued = ((2.0 * self.latency) as u64).saturating_add(QUEUED);
        let is_bad = latency.is_none_or(|latency| latency > slow.min(queued));
        let (sample, tolerated) = (f64::from(u8::from(is_bad)), (2.0 * self.bad + 0.2).min(0.8));
        // The queue that the candidate's requests have left is not usual.
        if !strain.has_paused_lately(now) {
            self.samples += 1.0;
            let weight = (now.abs_diff(self.last) as f64 / USUAL as f64)
                .min(HEAVIEST)
                .max(1.0 / self.samples);
            // Nor is one that they build up slowly.
            let weight = if now.abs_diff(self.stood_in) < STALE && self.samples * HEAVIEST > 1.0 {
                weight * HEAVIEST
            } else {
                weight
            };
            self.last = now;
            self.bad += (sample - self.bad) * weight;
            self.latency += latency.map_or(0.0, |latency| {
                (latency.min(slow) as f64 - self.latency) * weight
            });
        }
        sample - tolerated
    }
}

impl Strain {
    pub(super) fn add(&mut self, excess: f64, now: u64) {
        if excess > 0.0 {
            if self.excess <= 0.0 || now.abs_diff(self.last) >= STALE {
                (self.excess, self.since) = (0.0, now);
            }
            self.last = now;
        }
        self.excess = (self.excess + excess).clamp(0.0, 2.0 * EXCESS);
    }

    /// Whether the stable version has no room for the candidate's requests.
    pub(super) fn is_full(&self, now: u64) -> bool {
        self.is_paused(now)
            || self.excess >= EXCESS
                && self.last.abs_diff(self.since) >= HICCUP
                && now.abs_diff(self.last) < STALE
    }

    /// Begins a pause, twice as long as a recent one.
    pub(super) fn pause(&mut self, now: u64) {
        if !self.is_paused(now) {
            let doubled = if self.has_paused_lately(now) {
                2 * self.pause
            } else {
                0
            };
            (self.paused, self.pause) = (now, doubled.clamp(SECOND, LONGEST_PAUSE));
        }
    }

    const fn is_paused(&self, now: u64) -> bool {
        now.abs_diff(self.paused) < self.pause
    }

    const fn has_paused_lately(&self, now: u64) -> bool {
        now.abs_diff(self.paused) < 2 * LONGEST_PAUSE
    }
}
