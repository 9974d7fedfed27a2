//! Which experiments a filter measures, and what it remembers of a request until it ends.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::vocabulary::UnitSource;

/// The measured experiments of a plan, sorted by the positions of service, layer and experiment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MeasuringPlan {
    experiments: Vec<([usize; 3], Arc<MeasuredExperiment>)>,
    /// Encoded in a section of its own.
    #[serde(skip)]
    pub(crate) tracking: Vec<([usize; 3], Arc<Tracking>)>,
}

/// How a filter follows the people of an experiment with goals. Without it, a filter reports only the kinds of sightings
/// that every controller reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracking {
    /// Where requests carry a user id, and the sources of a visitor id that is linked to it.
    pub login: Option<(UnitSource, Vec<UnitSource>)>,
    /// The routes that expose a unit. Empty: all.
    pub exposing_routes: Vec<String>,
    /// The sources of the goals whose requests are each stored with their time.
    pub timed_goals: Vec<u32>,
}

/// What a request shows of its sender in one experiment. Ids are hashed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Visit {
    pub(crate) unit: u64,
    /// A position past the stratum's groups stands for a stopped group, whose goals still count. `None`: only the visitor
    /// id of the request is in the experiment.
    pub(crate) group: Option<usize>,
    pub(crate) exposes: bool,
    /// The visitor id and the user id, if it has both.
    pub(crate) link: Option<[u64; 2]>,
    pub(crate) cookie: Option<MintedCookie>,
}

/// The age of a unit that is ombre's own cookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MintedCookie {
    New,
    Returned,
}

/// An experiment as a filter measures it. Requests in flight keep it when the policy changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    pub(crate) tracking: Option<Arc<Tracking>>,
    pub(crate) visit: Visit,
}

impl MeasuringPlan {
    pub(crate) fn add(&mut self, position: [usize; 3], experiment: Arc<MeasuredExperiment>) {
        insert(&mut self.experiments, position, experiment);
    }

    pub(crate) fn track(&mut self, position: [usize; 3], tracking: Arc<Tracking>) {
        insert(&mut self.tracking, position, tracking);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.experiments.is_empty()
    }

    pub(crate) fn find(&self, position: [usize; 3]) -> Option<&Arc<MeasuredExperiment>> {
        find(&self.experiments, position)
    }

    pub(crate) fn tracking(&self, position: [usize; 3]) -> Option<&Arc<Tracking>> {
        find(&self.tracking, position)
    }

    pub(crate) fn participation(
        &self,
        position: [usize; 3],
        visit: Visit,
    ) -> Option<Participation> {
        Some(Participation {
            experiment: self.find(position).cloned()?,
            tracking: self.tracking(position).cloned(),
            visit,
        })
    }
}

fn insert<T>(sorted: &mut Vec<([usize; 3], T)>, position: [usize; 3], item: T) {
    let at = sorted.partition_point(|(other, _)| *other < position);
    sorted.insert(at, (position, item));
}

fn find<T>(sorted: &[([usize; 3], T)], position: [usize; 3]) -> Option<&T> {
    let at = sorted
        .binary_search_by_key(&position, |(other, _)| *other)
        .ok()?;
    sorted.get(at).map(|(_, item)| item)
}

impl UnitKey {
    /// From random bytes.
    pub const fn new(random: [u8; 16]) -> Self {
        let number = u128::from_le_bytes(random);
        Self([number as u64, (number >> 64) as u64])
    }

    pub(crate) const fn to_bytes(self) -> [u8; 16] {
        let [low, high] = self.0;
        ((high as u128) << 64 | low as u128).to_le_bytes()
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
