//! How the requests of a group ended.

use ombre_analysis::{Cell, Recent};
use ombre_plan::experiments::GroupCounts;
use serde::{Deserialize, Serialize};

/// The requests of one group in one stratum. It is stored as JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupHealth {
    /// All requests.
    pub requests: u64,
    /// Those that failed.
    pub failed: u64,
    /// Those that were answered slowly.
    pub slow: u64,
    /// The answers in each bin of latency.
    pub latencies: Vec<u64>,
    /// The recent requests, by bucket of units.
    pub recent: Recent,
}

impl GroupHealth {
    /// Adds the totals of another stratum.
    pub fn add_totals(&mut self, other: &Self) {
        self.count([other.requests, other.failed, other.slow]);
        self.add_latencies(other.latencies.iter().copied());
    }

    pub(super) fn add(&mut self, counts: &GroupCounts, at_ms: u64) {
        for bucket in counts.buckets {
            self.count(bucket.map(u64::from));
        }
        self.add_latencies(counts.latencies.iter().map(|it| u64::from(*it)));
        let cells = counts.buckets.map(|bucket| {
            let [requests, failed, slow] = bucket.map(f64::from);
            Cell {
                requests,
                failed,
                slow,
            }
        });
        self.recent.add(at_ms, &cells);
    }

    fn count(&mut self, added: [u64; 3]) {
        let totals = [&mut self.requests, &mut self.failed, &mut self.slow];
        for (total, added) in totals.into_iter().zip(added) {
            *total = total.saturating_add(added);
        }
    }

    fn add_latencies(&mut self, bins: impl ExactSizeIterator<Item = u64>) {
        self.latencies
            .resize(self.latencies.len().max(bins.len()), 0);
        for (total, added) in self.latencies.iter_mut().zip(bins) {
            *total = total.saturating_add(added);
        }
    }
}
