//! The Envoys that are connected over xDS, and what each of them runs. Bounded: a full registry replaces the
//! node that has been gone longest. All times are monotonic: a system clock that is set changes no age.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use ombre_listen::Hangup;
use ombre_plan::document::Revision;
use parking_lot::Mutex;

use crate::message::Flavor;
use crate::node::Node;
use crate::session::{Session, Stage, TypeStatus};
use crate::snapshot::{Revisions, Type};

/// The Envoys that are or were connected, by `node.id`.
#[derive(Debug)]
pub struct Registry {
    table: Mutex<Table>,
    most_nodes: usize,
    most_streams_each: usize,
}

/// One Envoy.
#[derive(Clone, Debug)]
pub struct NodeEntry {
    /// The node, as the Envoy describes itself.
    pub node: Node,
    /// Its open streams.
    pub streams: Vec<StreamStatus>,
    /// The policy and decisions that it runs: what it accepted last on every stream that carries the filter.
    pub applied: Option<Revisions>,
    /// Since when it runs them.
    pub applied_since: Instant,
    /// Whether it has run a filter from here, perhaps of an earlier run of the controller.
    pub has_run_filter: bool,
    /// When its process connected first.
    pub first_seen: Instant,
    /// When it sent something last, or disconnected.
    pub last_seen: Instant,
    /// When a stream carried the filter last: now, while one does. `None` if it gets only other resources
    /// from here.
    pub filter_seen: Option<Instant>,
    /// Whether it disconnected by closing the connection itself.
    pub left: bool,
}

/// One stream.
#[derive(Clone, Debug)]
pub struct StreamStatus {
    /// Distinguishes it from all other streams.
    pub number: u64,
    /// The variant of the protocol.
    pub flavor: Flavor,
    /// When it was opened.
    pub opened: Instant,
    /// How far the Envoy is on the way to the newest snapshot.
    pub stage: StageName,
    /// Since when it has been in this stage.
    pub stage_since: Instant,
    /// The status of each type that was subscribed, and for a refused one since when.
    pub types: BTreeMap<Type, (TypeStatus, Option<Instant>)>,
    /// The policy and decisions that the Envoy runs according to this stream.
    pub applied: Option<Revisions>,
}

/// A stage without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StageName {
    /// Clusters and endpoints are being added.
    Adding,
    /// Listeners, routes and the filter change to the new snapshot.
    Switching,
    /// What the snapshot does not have is removed.
    Removing,
    /// The Envoy has the snapshot.
    Settled,
    /// The Envoy refused something: the next stage waits for another snapshot.
    Held,
}

/// Why a stream is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryFull {
    /// The node has too many streams.
    #[error("this `node.id` already has {0} streams; give each Envoy its own")]
    Streams(usize),
    /// All places are taken by connected nodes.
    #[error("{0} Envoys are connected already, which is the limit of this controller")]
    Nodes(usize),
}

/// The place of a stream in the registry. Dropping it removes the stream.
#[derive(Debug)]
pub(crate) struct StreamSlot {
    registry: Arc<Registry>,
    id: String,
    number: u64,
    hangup: Hangup,
}

#[derive(Debug, Default)]
struct Table {
    nodes: BTreeMap<String, KnownNode>,
    /// Numbers the streams.
    streams: u64,
}

#[derive(Debug)]
struct KnownNode {
    entry: NodeEntry,
    /// Whether the client closed the connection of the stream that ended last.
    hangup: Hangup,
}

impl StageName {
    /// The name in the API and in logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Adding => "adding",
            Self::Switching => "switching",
            Self::Removing => "removing",
            Self::Settled => "settled",
            Self::Held => "held",
        }
    }

    fn of(session: &Session) -> Self {
        let held = |kind: &Type| session.status(*kind).rejected.is_some();
        if Type::ALL.iter().any(held) {
            return Self::Held;
        }
        match session.stage() {
            Stage::Adding { .. } => Self::Adding,
            Stage::Switching => Self::Switching,
            Stage::Removing => Self::Removing,
            Stage::Settled => Self::Settled,
        }
    }
}

impl Registry {
    /// A registry for this many nodes, each with this many streams.
    pub fn new(most_nodes: usize, most_streams_each: usize) -> Self {
        Self {
            table: Mutex::default(),
            most_nodes,
            most_streams_each,
        }
    }

    /// All nodes, by `node.id`.
    pub fn list(&self) -> Vec<NodeEntry> {
        self.table
            .lock()
            .nodes
            .values()
            .map(KnownNode::seen)
            .collect()
    }

    /// Whether an Envoy runs this policy, or may still accept it.
    pub fn may_run(&self, policy: Revision) -> bool {
        self.table
            .lock()
            .nodes
            .values()
            .any(|KnownNode { entry, .. }| {
                let applied = entry.applied.map(|applied| applied.policy);
                let is_receiving = entry
                    .streams
                    .iter()
                    .any(|stream| stream.types.contains_key(&Type::Extension));
                applied == Some(policy) || is_receiving && applied < Some(policy)
            })
    }

    /// Reserves a place for a new stream.
    pub(crate) fn reserve(
        self: &Arc<Self>,
        node: &Node,
        flavor: Flavor,
        hangup: Hangup,
    ) -> Result<StreamSlot, RegistryFull> {
        let now = Instant::now();
        let mut table = self.table.lock();
        if !table.nodes.contains_key(node.id()) && table.nodes.len() >= self.most_nodes {
            let longest = table.gone_longest();
            let longest = longest.ok_or(RegistryFull::Nodes(self.most_nodes))?;
            table.nodes.remove(&longest);
        }
        table.streams += 1;
        let number = table.streams;
        let known = table.nodes.entry(node.id().to_owned());
        let known = known.or_insert_with(|| KnownNode {
            entry: NodeEntry {
                node: node.clone(),
                streams: Vec::new(),
                applied: None,
                applied_since: now,
                has_run_filter: false,
                first_seen: now,
                last_seen: now,
                filter_seen: None,
                left: false,
            },
            hangup: Hangup::default(),
        });
        let entry = &mut known.entry;
        if entry.streams.len() >= self.most_streams_each {
            return Err(RegistryFull::Streams(self.most_streams_each));
        }
        entry.node = node.clone();
        entry.last_seen = now;
        entry.streams.push(StreamStatus {
            number,
            flavor,
            opened: now,
            stage: StageName::Settled,
            stage_since: now,
            types: BTreeMap::new(),
            applied: None,
        });
        Ok(StreamSlot {
            registry: Arc::clone(self),
            id: node.id().to_owned(),
            number,
            hangup,
        })
    }
}

impl StreamSlot {
    /// The Envoy subscribes to the filter. One that has none from an earlier stream is a new process.
    pub(crate) fn subscribes_filter(&self, has_one: bool) {
        let mut table = self.registry.table.lock();
        let Some(KnownNode { entry, .. }) = table.nodes.get_mut(&self.id) else {
            return;
        };
        if has_one {
            entry.has_run_filter = true;
        } else if !entry.streams.iter().any(StreamStatus::carries_filter) {
            (entry.has_run_filter, entry.first_seen) = (false, Instant::now());
        }
    }

    /// Updates the status of the stream. `filter` is the content of the filter that was accepted last on it:
    /// an Envoy that refuses a listener still runs that.
    pub(crate) fn note(&self, session: &Session, filter: Option<Revisions>) {
        let now = Instant::now();
        let mut table = self.registry.table.lock();
        let Some(KnownNode { entry, .. }) = table.nodes.get_mut(&self.id) else {
            return;
        };
        entry.last_seen = now;
        let mut streams = entry.streams.iter_mut();
        if let Some(status) = streams.find(|status| status.number == self.number) {
            status.note(session, filter, now);
        }
        entry.update_applied(now);
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        let mut table = self.registry.table.lock();
        if let Some(KnownNode { entry, hangup }) = table.nodes.get_mut(&self.id) {
            let now = Instant::now();
            let mut ended = entry
                .streams
                .extract_if(.., |status| status.number == self.number);
            if ended.any(|status| status.carries_filter()) {
                entry.filter_seen = Some(now);
            }
            drop(ended);
            entry.last_seen = now;
            hangup.clone_from(&self.hangup);
            entry.update_applied(now);
        }
    }
}

impl Table {
    /// The node that disconnected first. `None` if all are connected.
    fn gone_longest(&self) -> Option<String> {
        let nodes = self.nodes.iter();
        let gone = nodes.filter(|(_, known)| known.entry.streams.is_empty());
        let longest = gone.min_by_key(|(_, known)| known.entry.last_seen);
        longest.map(|(id, _)| id.clone())
    }
}

impl KnownNode {
    /// The entry at this moment.
    fn seen(&self) -> NodeEntry {
        let mut entry = self.entry.clone();
        if entry.streams.iter().any(StreamStatus::carries_filter) {
            entry.filter_seen = Some(Instant::now());
        }
        entry.left = entry.streams.is_empty() && self.hangup.is_closed();
        entry
    }
}

impl NodeEntry {
    /// Updates what the node runs for sure. If several streams carry the filter, perhaps because several
    /// Envoys have the same `node.id`, the oldest revisions count. A node that is gone still runs what it
    /// had.
    fn update_applied(&mut self, now: Instant) {
        let streams = self.streams.iter();
        let carrying = streams.filter(|status| status.carries_filter());
        // Each revision by itself: an Envoy that waits for clusters has newer decisions with an older policy.
        let least = carrying.map(|status| status.applied).reduce(|a, b| {
            let (a, b) = (a?, b?);
            Some(Revisions {
                policy: a.policy.min(b.policy),
                decisions: a.decisions.min(b.decisions),
            })
        });
        if let Some(least) = least
            && least != self.applied
        {
            self.applied = least;
            self.has_run_filter |= least.is_some();
            self.applied_since = now;
        }
    }
}

impl StreamStatus {
    fn carries_filter(&self) -> bool {
        self.types.contains_key(&Type::Extension)
    }

    fn note(&mut self, session: &Session, filter: Option<Revisions>, now: Instant) {
        let stage = StageName::of(session);
        if stage != self.stage {
            (self.stage, self.stage_since) = (stage, now);
        }
        for kind in Type::ALL {
            let status = session.status(kind);
            if !status.subscribed {
                continue;
            }
            let before = self.types.get(&kind);
            let since = match before {
                Some((before, since)) if before.rejected == status.rejected => *since,
                _ => status.rejected.is_some().then_some(now),
            };
            self.types.insert(kind, (status, since));
        }
        // A filter that the Envoy kept from an earlier stream is not sent again, and therefore not accepted
        // again.
        let settled = session.applied().map(|snapshot| snapshot.revisions());
        let newest = |revisions: &Revisions| (revisions.policy, revisions.decisions);
        self.applied = settled.into_iter().chain(filter).max_by_key(newest);
    }
}

#[cfg(test)]
mod tests;
