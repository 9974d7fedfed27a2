//! Which experiments a filter measures, and what it remembers of a request until it ends.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

/// The measured experiments of a plan, sorted by the positions of service, layer and experiment.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MeasuringPlan(Vec<([usize; 3], Arc<MeasuredExperiment>)>);

/// An experiment as a filter measures it. Requests in flight keep it when the policy changes.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredExperiment {
    /// Its groups and their weights.
    pub stratum: Arc<Stratum>,
    /// Hashes its units.
    pub key: UnitKey,
    /// The latency from which a request is slow, in microseconds.
    pub limit: u64,
    /// The goals that filters see. `None` if units are not reported at all.
    pub goals: Option<Vec<RouteGoal>>,
}

/// A period of an experiment in which its weights are constant. Reports repeat it, so that they can be stored whichever
/// policy the controller has by then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stratum {
    /// Identifies the experiment and its salt.
    pub run: u64,
    /// When the experiment was last resumed, in Unix milliseconds; zero if never.
    pub resumed_ms: u64,
    /// The name and the slots of each group. A stopped group has none.
    pub groups: Vec<(String, u32)>,
}

/// A goal that a request reaches by its route and its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteGoal {
    /// Identifies what is counted, whatever the goal is called.
    pub source: u32,
    /// The name of the route.
    pub route: String,
    /// The statuses that count.
    pub statuses: RangeInclusive<u16>,
    /// Whether every request counts, or only a unit's first.
    pub counts_all: bool,
}

/// The secret with which ids are hashed. Without it, a hash cannot be matched to a guessed id.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitKey([u64; 2]);

/// The part of a request in one experiment.
#[derive(Debug)]
pub struct Participation {
    pub(crate) experiment: Arc<MeasuredExperiment>,
    /// A position past the stratum's groups stands for a stopped group, whose goals still count.
    pub(crate) group: usize,
    pub(crate) unit: u64,
}

impl MeasuringPlan {
    pub(crate) fn add(&mut self, position: [usize; 3], experiment: Arc<MeasuredExperiment>) {
        let at = self.0.partition_point(|(other, _)| *other < position);
        self.0.insert(at, (position, experiment));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn find(&self, position: [usize; 3]) -> Option<&Arc<MeasuredExperiment>> {
        let at = self.0.binary_search_by_key(&position, |it| it.0).ok()?;
        self.0.get(at).map(|(_, experiment)| experiment)
    }
}

impl UnitKey {
    /// From random bytes.
    pub const fn new(random: [u8; 16]) -> Self {
        let number = u128::from_le_bytes(random);
        Self([number as u64, (number >> 64) as u64])
    }

    /// An independent key for this name.
    #[must_use]
    pub fn derive(self, name: &str) -> Self {
        Self(["0", "1"].map(|half| self.hash([half, name].concat().as_bytes())))
    }

    /// 63 bits of SipHash-1-3, so that databases with signed integers keep the order.
    pub fn hash(self, id: &[u8]) -> u64 {
        let [first, second] = self.0;
        SipHasher13::new_with_keys(first, second).hash(id) >> 1
    }
}

impl fmt::Debug for UnitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnitKey")
    }
}
