//! The part of a batch that only call chains and failovers have: the requests that are compared apart from the others,
//! and how many had a context.

use super::{Batch, EntryReader, Format};
use crate::color::Color;
use crate::outcomes::{ContextCounts, Traffic};

/// Further lanes in one report are left out. A color counts only if the policy maps it, so clients cannot invent any.
const MAX_LANES: usize = 1024;

/// All lists are sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::outcomes) struct ChainCounts {
    /// By service.
    contexts: Vec<(String, ContextCounts)>,
    /// By color. These batches have no lanes of their own.
    lanes: Lanes,
    /// The same by the version that a failover has moved them from.
    moved: Lanes,
}

type Lanes = Vec<(String, Batch)>;

/// A color or a version, its health samples, and its encoded tallies.
type EncodedLane = (String, Traffic, Vec<u8>);

impl Batch {
    /// The requests that went on to a lane behind their service, by color. They are in no other tally or sample.
    pub fn lanes(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.chains
            .lanes
            .iter()
            .map(|(color, lane)| (color.as_str(), lane))
    }

    /// The requests of one lane, to add to.
    #[inline(never)]
    pub fn lane_mut(&mut self, color: &str) -> &mut Self {
        entry(&mut self.chains.lanes, color)
    }

    /// The moved requests whose slot a rollout has chosen, by the version that they were meant for.
    pub fn moved(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.chains
            .moved
            .iter()
            .map(|(version, part)| (version.as_str(), part))
    }

    #[inline(never)]
    pub(crate) fn moved_mut(&mut self, version: &str) -> &mut Self {
        entry(&mut self.chains.moved, version)
    }

    /// The contexts among the sampled requests of a service.
    pub fn contexts(&self, service: &str) -> ContextCounts {
        let found = self
            .chains
            .contexts
            .iter()
            .find(|(name, _)| name == service);
        found.map(|(_, counts)| *counts).unwrap_or_default()
    }

    /// Removes its lanes and contexts, and returns their bytes. Those of several batches in a row are those of their sum.
    pub fn take_encoded_chains(&mut self) -> Option<Vec<u8>> {
        let chains = std::mem::take(&mut self.chains);
        (!chains.is_empty()).then(|| chains.encode())
    }

    /// Adds what [`Self::take_encoded_chains`] returned, up to any damage.
    pub fn merge_encoded_chains(&mut self, mut bytes: &[u8]) {
        while let Some((chains, rest)) = ChainCounts::take(bytes, |_| true) {
            self.merge_chains(&chains);
            bytes = rest;
        }
    }

    pub(super) fn merge_chains(&mut self, other: &ChainCounts) {
        for (service, counts) in &other.contexts {
            self.chains.add_contexts(service, *counts);
        }
        for (color, lane) in &other.lanes {
            self.lane_mut(color).merge(lane);
        }
        for (version, part) in &other.moved {
            self.moved_mut(version).merge(part);
        }
    }
}

impl ChainCounts {
    pub(super) const fn is_empty(&self) -> bool {
        self.contexts.is_empty() && self.lanes.is_empty() && self.moved.is_empty()
    }

    pub(in crate::outcomes) fn add_contexts(&mut self, service: &str, counts: ContextCounts) {
        let sum = entry(&mut self.contexts, service);
        *sum = sum.plus(counts);
    }

    pub(super) fn retain_services(&mut self, is_kept: &dyn Fn(&str) -> bool) {
        self.contexts.retain(|(service, _)| is_kept(service));
        for (_, lane) in self.lanes.iter_mut().chain(&mut self.moved) {
            lane.retain_services(is_kept);
        }
    }

    /// Reads them from the start of the bytes, if a filter can have counted them.
    pub(in crate::outcomes) fn take(
        bytes: &[u8],
        is_name: fn(&str) -> bool,
    ) -> Option<(Self, &[u8])> {
        let (contexts, rest) = postcard::take_from_bytes(bytes).ok()?;
        let (lanes, rest) = take_lanes(rest, is_name)?;
        let (moved, rest) = take_lanes(rest, is_name)?;
        let chains = Self {
            contexts,
            lanes,
            moved,
        };
        let is_valid = chains
            .lanes
            .iter()
            .all(|(color, _)| Color::parse(color.as_bytes()).is_some())
            && chains.moved.iter().all(|(version, _)| is_name(version))
            && is_sorted(&chains.contexts)
            && chains.contexts.iter().all(|(service, _)| is_name(service));
        is_valid.then_some((chains, rest))
    }

    pub(in crate::outcomes) fn encode(self) -> Vec<u8> {
        // Writing plain data to memory cannot fail.
        postcard::to_vec(&(
            self.contexts,
            encode_lanes(self.lanes),
            encode_lanes(self.moved),
        ))
        .unwrap_or_default()
    }
}

#[inline(never)]
fn encode_lanes(lanes: Lanes) -> Vec<EncodedLane> {
    let lanes = lanes
        .into_iter()
        .take(MAX_LANES)
        .map(|(name, mut lane)| -> EncodedLane {
            let mut tallies = Vec::new();
            lane.versions
                .iter_mut()
                .for_each(|version| version.tally.seal());
            lane.encode_into(&mut tallies);
            (name, lane.traffic.unwrap_or_default(), tallies)
        });
    lanes.collect()
}

#[inline(never)]
fn take_lanes(bytes: &[u8], is_name: fn(&str) -> bool) -> Option<(Lanes, &[u8])> {
    let (encoded, rest) = postcard::take_from_bytes::<Vec<EncodedLane>>(bytes).ok()?;
    if encoded.len() > MAX_LANES {
        return None;
    }
    let lanes: Lanes = encoded
        .into_iter()
        .map(|lane| decode_lane(lane, is_name))
        .collect::<Option<_>>()?;
    is_sorted(&lanes).then_some((lanes, rest))
}

fn decode_lane(
    (name, traffic, tallies): EncodedLane,
    is_name: fn(&str) -> bool,
) -> Option<(String, Batch)> {
    let mut lane = Batch {
        traffic: Some(traffic.is_valid(is_name).then_some(traffic)?),
        ..Batch::default()
    };
    let mut rest = tallies.as_slice();
    let mut reader = EntryReader::new(Format::Detailed, is_name);
    while !rest.is_empty() {
        rest = reader.read(rest, &mut lane)?;
    }
    Some((name, lane))
}

fn is_sorted<T>(list: &[(String, T)]) -> bool {
    list.is_sorted_by(|(one, _), (other, _)| one < other)
}

/// A map would add its code to the wasm once for each type.
#[expect(
    clippy::indexing_slicing,
    reason = "the position was just found or inserted"
)]
fn entry<'l, T: Default>(list: &'l mut Vec<(String, T)>, name: &str) -> &'l mut T {
    let found = list.binary_search_by(|(other, _)| other.as_str().cmp(name));
    let at = found.unwrap_or_else(|at| {
        list.insert(at, (name.to_owned(), T::default()));
        at
    });
    &mut list[at].1
}
