//! One stream from its first request to its end, as a pure state machine without socket and clock. It changes
//! resources in an order that loses no request: clusters and endpoints are added and accepted first, then
//! listeners, routes and the filter change and are accepted, and only then is removed what nothing refers to.
//! A newer target replaces an older one at any time. While clusters are being added, decisions still arrive:
//! the client gets the filter of its current policy with new ones.

mod channel;
mod subscription;

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_plan::document::Revision;

use crate::message::{Flavor, Request, Response};
use crate::snapshot::{Resource, Resources, Snapshot, Type, Version};
use channel::Channel;

/// Added before anything refers to them.
const ADDED: [Type; 2] = [Type::Cluster, Type::Endpoint];

/// Changed between adding and removing.
const SWITCHED: [Type; 3] = [Type::Extension, Type::Listener, Type::Route];

/// One stream.
#[derive(Debug)]
pub struct Session {
    flavor: Flavor,
    /// Of the types that have been needed so far.
    channels: BTreeMap<Type, Channel>,
    target: Option<Arc<Snapshot>>,
    /// Endpoints of clusters that were sent for an earlier target and are not accepted yet. Envoy accepts a new
    /// cluster only after its endpoints, and waits for them without a limit.
    awaited: Resources,
    stage: Stage,
    /// Has the provisional filter, for a client that starts while the server is in doubt. Nothing is removed then, because this filter may refer
    /// to it.
    substitute: Option<Arc<Snapshot>>,
    /// The snapshot that the client runs: the last one whose change it accepted.
    applied: Option<Arc<Snapshot>>,
    nonces: u64,
    most_names: usize,
}

/// How far the client is on the way to the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Clusters and endpoints are added. Everything else still comes from an older snapshot.
    Adding {
        /// The older snapshot. `None` on a new stream.
        serving: Option<Arc<Snapshot>>,
        /// Replaces the filter of the older snapshot: the same policy with newer decisions.
        filter: Option<Arc<Snapshot>>,
    },
    /// Listeners, routes and the filter change to the target.
    Switching,
    /// What the target does not have is removed.
    Removing,
    /// The client has the target and nothing else.
    Settled,
}

/// The meaning of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// It only changes the subscription.
    Subscribed,
    /// It answers a response that is not the newest.
    Stale,
    /// It accepts a response (ACK), in which these resources were new.
    Accepted(Vec<Arc<Resource>>),
    /// It refuses a response (NACK) of this version, for this reason.
    Rejected(Version, String),
}

/// The status of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypeStatus {
    /// Whether the client has subscribed to it.
    pub subscribed: bool,
    /// The last accepted version.
    pub accepted: Option<Version>,
    /// The version that was sent and is not answered yet.
    pub in_flight: Option<Version>,
    /// The refused version and the reason.
    pub rejected: Option<(Version, String)>,
}

/// Why a stream has to end: it has more names than an Envoy needs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("more than {most} names of {} in one stream", kind.short())]
pub struct TooManyNames {
    kind: Type,
    most: usize,
}

impl Session {
    /// A new stream. `most_names` limits the names of each type.
    pub fn new(flavor: Flavor, most_names: usize) -> Self {
        Self {
            flavor,
            channels: BTreeMap::new(),
            target: None,
            awaited: Resources::new(),
            stage: Stage::Settled,
            substitute: None,
            applied: None,
            nonces: 0,
            most_names,
        }
    }

    /// Sets the clusters that the client has from an earlier stream, if its first request cannot list them.
    pub fn remember(&mut self, clusters: Resources) {
        self.channel(Type::Cluster).remember(clusters);
    }

    /// Processes a request.
    ///
    /// # Errors
    /// When the stream has to end.
    pub fn request(&mut self, request: Request) -> Result<Event, TooManyNames> {
        let most = self.most_names;
        self.channel(request.kind).request(request, most)
    }

    /// Sets what the client should have. A change to another target is abandoned.
    pub fn set_target(&mut self, target: Arc<Snapshot>) {
        let before = self.target.replace(target);
        if let Some(before) = &before {
            for name in self.channel(Type::Cluster).in_flight() {
                if let Some(endpoints) = before.of(Type::Endpoint).get(&name) {
                    self.awaited.insert(name, Arc::clone(endpoints));
                }
            }
        }
        // Adding continues with the new target, and the interim filter stays.
        if !matches!(self.stage, Stage::Adding { .. }) {
            self.stage = Stage::Adding {
                serving: before,
                filter: None,
            };
        }
        for channel in self.channels.values_mut() {
            channel.retry_deletions();
        }
    }

    /// The policy that the client runs while clusters of the target are being added.
    pub fn waiting_policy(&self) -> Option<Revision> {
        match &self.stage {
            Stage::Adding { serving, .. } => Some(serving.as_ref()?.revisions().policy),
            Stage::Switching | Stage::Removing | Stage::Settled => None,
        }
    }

    /// Sets the filter that the client gets until its clusters are added: that of the policy it [waits
    /// with](Self::waiting_policy), which refers to no other clusters, with newer decisions.
    pub fn set_interim_filter(&mut self, newer: Arc<Snapshot>) {
        if let Stage::Adding { filter, .. } = &mut self.stage {
            *filter = Some(newer);
        }
    }

    /// Sets the filter that the client gets instead of the target's, or lets it get that one again.
    pub fn set_substitute_filter(&mut self, filter: Option<Arc<Snapshot>>) {
        self.substitute = filter;
    }

    /// Whether the client gets another filter than the target's.
    const fn has_substitute_filter(&self) -> bool {
        self.substitute.is_some()
    }

    /// The responses that have to be sent now, in this order. Call this after every request and every new
    /// target.
    pub fn responses(&mut self) -> Vec<Response> {
        let mut responses = Vec::new();
        loop {
            // Without new clusters the change is sent at once, not after the old state.
            let is_adding = matches!(self.stage, Stage::Adding { .. });
            let kinds = if is_adding { &ADDED[..] } else { &Type::ALL };
            self.respond(kinds, &mut responses);
            if !self.advance() {
                if is_adding {
                    self.respond(&SWITCHED, &mut responses);
                }
                break;
            }
        }
        if self.runs_target() {
            self.applied.clone_from(&self.target);
        }
        responses
    }

    /// How far the client is.
    pub const fn stage(&self) -> &Stage {
        &self.stage
    }

    /// The snapshot that the client runs. `None` before it accepted one.
    pub const fn applied(&self) -> Option<&Arc<Snapshot>> {
        self.applied.as_ref()
    }

    /// The status of a type.
    pub fn status(&self, kind: Type) -> TypeStatus {
        let channel = self.channels.get(&kind);
        channel.map(Channel::status).unwrap_or_default()
    }

    fn channel(&mut self, kind: Type) -> &mut Channel {
        let channel = self.channels.entry(kind);
        channel.or_insert_with(|| Channel::new(kind, self.flavor))
    }

    fn respond(&mut self, kinds: &[Type], responses: &mut Vec<Response>) {
        for kind in kinds.iter().copied() {
            let Some((snapshot, keep)) = self.source(kind) else {
                continue;
            };
            let available = match kind {
                Type::Endpoint if !self.awaited.is_empty() => &self.with_awaited(&snapshot),
                _ => snapshot.of(kind),
            };
            let nonce = (self.nonces + 1).to_string();
            let channel = self.channel(kind);
            let Some(response) = channel.next_response(available, keep, nonce) else {
                continue;
            };
            if kind == Type::Cluster {
                let changed = channel.in_flight();
                self.channel(Type::Endpoint).send_again(changed);
            }
            self.nonces += 1;
            responses.push(response);
        }
    }

    /// The endpoints of a snapshot, and those that the client waits for.
    fn with_awaited(&mut self, snapshot: &Snapshot) -> Resources {
        if self.channel(Type::Cluster).in_flight().is_empty() {
            self.awaited.clear();
        }
        let mut endpoints = self.awaited.clone();
        endpoints.extend(snapshot.of(Type::Endpoint).clone());
        endpoints
    }

    /// The snapshot that a type comes from in this stage, and whether absent resources are kept.
    fn source(&self, kind: Type) -> Option<(Arc<Snapshot>, bool)> {
        let target = self.target.clone();
        let (snapshot, keep) = match (&self.stage, kind) {
            (_, Type::Extension) if self.has_substitute_filter() => (self.substitute.clone(), true),
            (Stage::Adding { .. }, Type::Cluster | Type::Endpoint) => (target, true),
            (Stage::Adding { serving, filter }, Type::Extension) => {
                (filter.as_ref().or(serving.as_ref()).cloned(), true)
            }
            (Stage::Adding { serving, .. }, _) => (serving.clone(), true),
            // A listener may be removed while its routes and its filter still exist.
            (Stage::Switching, Type::Listener) => (target, false),
            (Stage::Switching, _) => (target, true),
            (Stage::Removing | Stage::Settled, _) => (target, false),
        };
        snapshot.map(|snapshot| (snapshot, keep))
    }

    /// Whether the client has accepted everything that decides about requests.
    fn runs_target(&self) -> bool {
        matches!(self.stage, Stage::Removing | Stage::Settled)
            && !self.has_substitute_filter()
            && self.status(Type::Extension).subscribed
            && self.all(&SWITCHED, Channel::is_done)
    }

    fn all(&self, kinds: &[Type], check: impl Fn(&Channel) -> bool) -> bool {
        let mut channels = kinds.iter().filter_map(|kind| self.channels.get(kind));
        channels.all(check)
    }

    /// Moves on to the next stage, if the current one is complete.
    fn advance(&mut self) -> bool {
        if !self.channels.values().any(Channel::has_begun) {
            return false;
        }
        self.stage = match self.stage {
            Stage::Adding { .. } if self.all(&ADDED, Channel::can_be_referred_to) => {
                Stage::Switching
            }
            Stage::Switching
                if !self.has_substitute_filter() && self.all(&SWITCHED, Channel::is_done) =>
            {
                Stage::Removing
            }
            Stage::Removing if self.all(&Type::ALL, Channel::is_done) => Stage::Settled,
            Stage::Adding { .. } | Stage::Switching | Stage::Removing | Stage::Settled => {
                return false;
            }
        };
        true
    }
}

#[cfg(test)]
mod tests;
