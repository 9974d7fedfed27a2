//! The Envoys that are served, and what each of them runs: from the headers of its polls, or from its xDS
//! streams. The table is bounded, because everybody who can reach the API can send such headers.

pub mod cluster_check;
pub mod config_dump;
pub mod config_watch;
mod counts;
mod elsewhere;
mod entry;
mod envoy_id;
mod filter_release;
pub mod grpc_access;
pub mod last_known;
pub mod long_poll;
mod pending_poll;
mod poll_report;
mod presence;
pub mod process;
pub mod route_versions;
mod stat_name;
pub mod xds;
mod xds_status;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use ombre_access::ServicePatterns;
use ombre_api::envoys::{EntryReport, Readable, ReportedEnvoy};
pub use ombre_api::envoys::{EnvoyId, Presence, Revisions};
use ombre_api::timestamp;
use ombre_api::xds::XdsStatus;
use ombre_listen::Hangup;
use ombre_plan::document::{Kind, Revision};
use ombre_plan::filter_kind::FilterKind;
use ombre_store::EnvoyName;
use ombre_xds::registry::Registry;
use parking_lot::Mutex;
use tracing::warn;

use crate::policies::published::PublishedDocuments;
#[cfg(any(test, feature = "testing"))]
pub use counts::Behind;
pub use counts::{AppliedDecisions, EnvoyCounts};
use elsewhere::Elsewhere;
pub use entry::FilterCheck;
pub use envoy_id::identify;
use envoy_id::{LONGEST_NAME, text};
pub use filter_release::{FilterRelease, OLDEST_FILTER};
use long_poll::Poll;
pub use pending_poll::PendingPoll;
pub use stat_name::stat_name;
use xds_status::merged;

/// The table's limit, above the 10,000 Envoys that one controller is meant for. No freeze waits for an Envoy
/// that is not in the table.
const MOST_ENVOYS: usize = 16_384;
/// The number of entries that are removed at once from a full table, because finding the oldest is slow.
const REMOVED_AT_ONCE: usize = MOST_ENVOYS / 64;

/// The time after which a disconnected Envoy is removed.
const REMOVE_AFTER: Duration = Duration::from_secs(60 * 60);

/// All known Envoys.
#[derive(Default)]
pub struct Envoys {
    table: Mutex<BTreeMap<EnvoyId, Envoy>>,
    registry: Option<Arc<Registry>>,
    documents: Arc<PublishedDocuments>,
    elsewhere: Mutex<Elsewhere>,
    /// Whether a poll without `node.id` was logged.
    nameless: AtomicBool,
}

/// One Envoy. [`ReportedEnvoy`] describes the public fields.
#[derive(Clone, Debug)]
pub struct Envoy {
    pub id: EnvoyId,
    pub presence: Presence,
    pub ahead: bool,
    pub reads: Readable,
    pub filter: Option<FilterKind>,
    pub release: Option<FilterRelease>,
    pub workers: Option<u32>,
    pub received: Revisions,
    pub applied: Revisions,
    pub applied_since: Instant,
    pub switches: Option<String>,
    pub rejected: Option<u64>,
    pub entry: EntryReport,
    pub first_seen: Instant,
    pub last_seen: Instant,
    pub left: bool,
    pub replaced: bool,
    /// The instance of the process that it has hot-restarted.
    predecessor: Option<String>,
    pub xds: Option<XdsStatus>,
    /// The format that its filter says in polls.
    format: Option<u8>,
    /// The number of the newest poll that it has sent.
    sequence: Option<u64>,
    /// The services that its principal may have, unless it may have all.
    scope: Option<ServicePatterns>,
    /// The number of its pending polls.
    waiting: usize,
    /// The connection of its last poll, if it is known how that ends.
    hangup: Option<Hangup>,
    /// Whether it has confirmed a document.
    confirmed: bool,
    /// Whether it served an earlier run of the controller, and this one has not seen it.
    is_missing: bool,
}

impl From<Envoy> for ReportedEnvoy {
    fn from(envoy: Envoy) -> Self {
        Self {
            id: envoy.id,
            presence: envoy.presence,
            ahead: envoy.ahead,
            reads: envoy.reads,
            filter: envoy.filter,
            release: envoy.release.map(String::from),
            workers: envoy.workers,
            received: envoy.received,
            applied: envoy.applied,
            applied_since: timestamp::text_of(envoy.applied_since),
            switches: envoy.switches,
            rejected: envoy.rejected,
            entry: envoy.entry,
            first_seen: timestamp::text_of(envoy.first_seen),
            last_seen: timestamp::text_of(envoy.last_seen),
            left: envoy.left,
            replaced: envoy.replaced,
            predecessor: envoy.predecessor,
            xds: envoy.xds,
        }
    }
}

impl Envoys {
    /// A table of the Envoys that poll and of those in this xDS registry, which get these documents.
    pub fn new(documents: Arc<PublishedDocuments>, registry: Option<Arc<Registry>>) -> Self {
        Self {
            registry,
            documents,
            ..Self::default()
        }
    }

    /// Registers a poll, and returns what it asks for. A poll without `node.id` is served but not registered.
    pub fn polled(&self, headers: &HeaderMap, kind: Kind, after: Revision, now: Instant) -> Poll {
        let format = text(headers, "x-ombre-format", LONGEST_NAME);
        let format = format.map(|text| text.parse().unwrap_or_default());
        let mut poll = Poll {
            kind,
            after,
            readable: Readable::of(format),
            decisions: None,
            is_applying: false,
        };
        let Some(id) = identify(headers) else {
            // `ombre assign` fetches the policy too, and names no format.
            if format.is_some() && !self.nameless.swap(true, Ordering::Relaxed) {
                warn!(
                    "an Envoy without `node.id` is polling: it is not listed, and releases do not wait for it; set `node.id`"
                );
            }
            return poll;
        };
        let mut table = self.table.lock();
        if !table.contains_key(&id) && table.len() >= MOST_ENVOYS {
            remove_oldest(&mut table);
        }
        let envoy = table.entry(id.clone());
        let envoy = envoy.or_insert_with(|| Envoy::new(id, now));
        (envoy.last_seen, envoy.left) = (now, false);
        envoy.is_missing = false;
        match kind {
            Kind::Policy => envoy.received.policy = Some(after),
            // A filter that reports its workers asks for any revision.
            Kind::Decisions => {
                envoy.received.decisions = envoy.received.decisions.max(Some(after));
            }
        }
        let applied = poll_report::applied_revisions(headers);
        poll.is_applying =
            kind == Kind::Decisions && applied.decisions.is_some_and(|it| it < after);
        envoy.take_report(headers, now);
        envoy.format = format;
        poll.decisions = Some(envoy.received.decisions.unwrap_or_default());
        poll
    }

    /// Registers the Envoys that served when the last run ended, unless they have come back already. One that does not
    /// come back may be cut off and still serve traffic.
    pub fn expect(&self, known: &[EnvoyName], now: Instant) {
        let mut table = self.table.lock();
        let back: BTreeSet<String> = table.keys().map(|id| id.name.clone()).collect();
        let missing = known.iter().filter(|(name, _)| !back.contains(name));
        for (name, instance) in missing.take(MOST_ENVOYS) {
            let id = EnvoyId {
                name: name.clone(),
                instance: instance.clone(),
            };
            let envoy = Envoy {
                is_missing: true,
                confirmed: true,
                ..Envoy::new(id.clone(), now)
            };
            table.insert(id, envoy);
        }
    }

    /// All Envoys, by name, with those that other controllers report.
    pub fn list(&self) -> Vec<Envoy> {
        self.list_at(Instant::now())
    }

    /// Those that this controller serves, with its polls and streams.
    fn own(&self, now: Instant) -> Vec<Envoy> {
        let mut polled: Vec<Envoy> = {
            let mut table = self.table.lock();
            table.retain(|_, envoy| envoy.waiting > 0 || envoy.is_listed(now));
            table.values().cloned().collect()
        };
        for envoy in &mut polled {
            envoy.left = envoy.has_left();
            if envoy.waiting > 0 {
                envoy.last_seen = now;
            }
        }
        let entries = self.registry.iter().flat_map(|registry| registry.list());
        let mut envoys = merged(polled, entries, now);
        envoys.retain(|envoy| envoy.is_listed(now));
        envoys
    }

    fn list_at(&self, now: Instant) -> Vec<Envoy> {
        let mut envoys = self.join(self.own(now), now);
        // Read after the table: what an Envoy runs by then was published before.
        let newest = [Kind::Policy, Kind::Decisions].map(|kind| self.documents.revision(kind));
        let newest = newest.into_iter().max().flatten();
        let published = self.documents.newer_since(Kind::Policy, None);
        envoys
            .chunk_by_mut(|one, other| one.id.name == other.id.name)
            .for_each(|namesakes| presence::mark_replaced(namesakes, now));
        for envoy in &mut envoys {
            envoy.ahead = newest.is_some() && envoy.applied.decisions > newest;
            envoy.reads = Readable::of(envoy.format);
            envoy.presence = envoy.presence_at(now, published);
        }
        envoys
    }

    /// The `node.id`s of the Envoys that are served now. Between two polls one has `grace`, but not when it closed its
    /// connection.
    pub fn connected(&self, grace: Duration) -> BTreeSet<String> {
        let envoys = self.list().into_iter();
        let connected = envoys.filter(|envoy| !envoy.left && envoy.is_served(grace));
        connected.map(|envoy| envoy.id.name).collect()
    }

    /// The Envoys that may serve traffic.
    pub fn live(&self) -> Vec<Envoy> {
        let mut envoys = self.list();
        envoys.retain(|envoy| envoy.presence == Presence::Serving);
        envoys
    }
}

impl Envoy {
    /// An Envoy that has just come.
    #[cfg(any(test, feature = "testing"))]
    pub fn named(name: &str) -> Self {
        Self::new(EnvoyId::named(name), Instant::now())
    }

    pub(crate) fn new(id: EnvoyId, now: Instant) -> Self {
        Self {
            id,
            presence: Presence::Serving,
            ahead: false,
            reads: Readable::All,
            workers: None,
            received: Revisions::default(),
            applied: Revisions::default(),
            applied_since: now,
            switches: None,
            filter: None,
            sequence: None,
            release: None,
            predecessor: None,
            scope: None,
            rejected: None,
            entry: EntryReport::default(),
            first_seen: now,
            last_seen: now,
            left: false,
            replaced: false,
            xds: None,
            format: None,
            waiting: 0,
            hangup: None,
            confirmed: false,
            is_missing: false,
        }
    }

    /// Whether a freeze need not wait for it, also if it served when the freeze began.
    pub fn is_out(&self) -> bool {
        matches!(self.presence, Presence::Left | Presence::Unconfirmed)
    }

    /// Whether it has not connected since this controller started: then nobody knows what it runs.
    pub const fn is_missing(&self) -> bool {
        self.is_missing
    }

    /// Whether the next run of the controller has to wait for it.
    pub fn must_be_expected(&self) -> bool {
        self.presence == Presence::Serving && self.confirmed
    }

    /// Whether its last poll ended because it closed the connection. One that was lost in another way may be cut off.
    fn has_left(&self) -> bool {
        self.left && self.hangup.as_ref().is_none_or(Hangup::is_closed)
    }

    fn is_listed(&self, now: Instant) -> bool {
        match self.is_missing {
            true => self.is_connected(now),
            false => self.away(now) < REMOVE_AFTER,
        }
    }

    fn away(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.last_seen)
    }
}

/// Removes the Envoys that disappeared first. Those with pending polls stay longest.
fn remove_oldest(table: &mut BTreeMap<EnvoyId, Envoy>) {
    let silence = |envoy: &Envoy| (envoy.waiting > 0, envoy.last_seen);
    let mut silent: Vec<_> = table.values().map(silence).collect();
    let (_, &mut last, _) = silent.select_nth_unstable(REMOVED_AT_ONCE - 1);
    table.retain(|_, envoy| silence(envoy) > last);
}

#[cfg(test)]
mod tests;
