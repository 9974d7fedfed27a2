//! A group's requests by bucket of users, with exponential decay.

use serde::{Deserialize, Serialize};

/// The buckets into which a hash, independent of the assignment, splits a group's users.
pub const BUCKETS: usize = 32;
/// The half-lives of the windows. The shortest reacts quickly; the longest collects sparse traffic.
pub const HALF_LIVES_MS: [u64; 3] = [30_000, 300_000, 3_600_000];
/// After this long without a request, a group's counts are forgotten.
pub const STALE_MS: u64 = 600_000;

/// Short enough to show a change of traffic that the shortest window has not caught up with.
const PULSE_HALF_LIFE_MS: u64 = 1_000;
/// Keeps squares of counts finite.
const MAX_COUNT: f64 = 1e15;

/// The requests of one bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    /// All requests, including the failed and the slow ones.
    pub requests: f64,
    /// The requests that failed.
    pub failed: f64,
    /// The requests that succeeded, but slowly.
    pub slow: f64,
}

/// The decayed counts of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Recent {
    /// The time of the latest request, to which all counts are decayed.
    at_ms: u64,
    /// The requests of the last second or two.
    pulse: f64,
    windows: [[Cell; BUCKETS]; HALF_LIVES_MS.len()],
}

impl Recent {
    /// Adds the requests that were counted at `at_ms`. Counts that arrive late are added already decayed.
    pub fn add(&mut self, at_ms: u64, buckets: &[Cell; BUCKETS]) {
        let requests: f64 = buckets.iter().map(|cell| count(cell.requests)).sum();
        if requests == 0.0 {
            return;
        }
        *self = self.at(at_ms);
        let age_ms = self.at_ms - at_ms;
        self.pulse += requests * decay(age_ms, PULSE_HALF_LIFE_MS);
        for (window, half_life_ms) in self.windows.iter_mut().zip(HALF_LIVES_MS) {
            let factor = decay(age_ms, half_life_ms);
            for (cell, new) in window.iter_mut().zip(buckets) {
                let new = new.scaled(factor);
                cell.requests += new.requests;
                cell.failed += new.failed;
                cell.slow += new.slow;
            }
        }
    }

    /// The requests of each bucket in the longest window.
    pub fn requests(&self) -> [f64; BUCKETS] {
        let [.., longest] = &self.windows;
        longest.map(|cell| cell.requests)
    }

    pub(super) fn latest_ms(&self) -> u64 {
        self.at_ms
    }

    /// The counts as they stand at `now_ms`. An earlier time leaves them as they are.
    pub(super) fn at(&self, now_ms: u64) -> Self {
        let age_ms = now_ms.saturating_sub(self.at_ms);
        let mut later = if age_ms > STALE_MS {
            Self::default()
        } else {
            self.clone()
        };
        later.at_ms = self.at_ms.max(now_ms);
        later.pulse = count(later.pulse) * decay(age_ms, PULSE_HALF_LIFE_MS);
        for (window, half_life_ms) in later.windows.iter_mut().zip(HALF_LIVES_MS) {
            let factor = decay(age_ms, half_life_ms);
            *window = window.map(|cell| cell.scaled(factor));
        }
        later
    }

    /// From the shortest half-life to the longest.
    pub(super) fn windows(&self) -> &[[Cell; BUCKETS]; HALF_LIVES_MS.len()] {
        &self.windows
    }

    /// The requests of the last second or two, then those of each window.
    pub(super) fn volumes(&self) -> [f64; HALF_LIVES_MS.len() + 1] {
        let total = |window: &[Cell; BUCKETS]| window.iter().map(|cell| cell.requests).sum();
        let [short, medium, long] = self.windows.each_ref().map(total);
        [self.pulse, short, medium, long]
    }
}

impl Cell {
    fn scaled(self, factor: f64) -> Self {
        let scale = |value| count(value) * factor;
        Self {
            requests: scale(self.requests),
            failed: scale(self.failed),
            slow: scale(self.slow),
        }
    }
}

fn count(value: f64) -> f64 {
    if value.is_finite() {
        value.clamp(0.0, MAX_COUNT)
    } else {
        0.0
    }
}

fn decay(age_ms: u64, half_life_ms: u64) -> f64 {
    (-(age_ms as f64) / half_life_ms as f64).exp2()
}
