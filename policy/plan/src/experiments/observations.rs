//! What was observed of one experiment since the last report.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Stratum;
use crate::outcomes::{Ending, Latency};

/// Requests are counted in this many buckets of units, so that a few heavy users can be told from a harmful group.
pub const BUCKETS: usize = 32;

/// The observations of one stratum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observations {
    /// The experiment and its weights.
    pub stratum: Arc<Stratum>,
    /// The time of the first of them, in Unix milliseconds.
    pub since_ms: u64,
    /// Exposures and goals.
    pub sightings: Vec<Sighting>,
    /// The number of sightings for which there was no room.
    pub lost: u32,
    /// The requests of each group, up to the last group that had any.
    pub groups: Vec<GroupCounts>,
}

/// Something that a unit did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    /// The [hash](super::UnitKey::hash) of the unit.
    pub unit: u64,
    /// When its request began, in Unix milliseconds.
    pub at_ms: u64,
    /// What it did.
    pub what: Sighted,
}

/// The kinds of sightings. Reports hold the position, so a new variant goes at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sighted {
    /// It got the group at this position.
    Exposure(u8),
    /// It reached the goal with this source, for which only the first time counts.
    Conversion(u32),
    /// It reached the goal with this source once more.
    Hit(u32),
    /// Its group is stopped. After a resume it would look like a new unit, unlike the regular users of other groups.
    Withheld,
    /// It is a visitor id, and came with the user id of this hash.
    SignedIn(u64),
    /// It was minted for this request.
    Minted,
    /// It is a minted id that the client sent back.
    Returned,
    /// It reached the goal with this source, and the time of each request matters.
    TimedHit(u32),
}

/// The requests of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCounts {
    /// For each bucket: all requests, the failed ones, and the slow ones.
    pub buckets: [[u32; 3]; BUCKETS],
    /// The answers in each [bin](Latency::bin) of latency.
    pub latencies: Vec<u32>,
}

impl Observations {
    /// Nothing observed yet.
    pub const fn new(stratum: Arc<Stratum>, since_ms: u64) -> Self {
        Self {
            stratum,
            since_ms,
            sightings: Vec::new(),
            lost: 0,
            groups: Vec::new(),
        }
    }

    /// Its size in a report, in sightings.
    pub fn size(&self) -> usize {
        self.sightings.len() + 32 * self.groups.len() + 4 * self.stratum.groups.len()
    }

    pub(super) fn count(&mut self, group: usize, unit: u64, ending: Ending, latency: Latency) {
        if self.groups.len() <= group {
            self.groups.resize_with(group + 1, GroupCounts::default);
        }
        if let Some(counts) = self.groups.get_mut(group) {
            counts.add(unit, ending, latency);
        }
    }
}

impl GroupCounts {
    fn add(&mut self, unit: u64, ending: Ending, latency: Latency) {
        let is_answer = ending.is_success() || ending.is_client_error();
        let added = [true, ending.is_failure(), is_answer && latency.is_slow];
        let bucket = self.buckets.get_mut(unit as usize % BUCKETS);
        for (count, added) in bucket.into_iter().flatten().zip(added) {
            *count = count.saturating_add(added.into());
        }
        if is_answer {
            let bin = usize::from(latency.bin());
            self.latencies.resize(self.latencies.len().max(bin + 1), 0);
            if let Some(count) = self.latencies.get_mut(bin) {
                *count = count.saturating_add(1);
            }
        }
    }
}
