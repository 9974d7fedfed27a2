//! Envoys that other controllers serve. Each controller reports its own ones to the leader, which waits for all of them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ombre_plan::filter_kind::FilterKind;
use ombre_store::EnvoyName;
use serde::{Deserialize, Serialize};

use super::{
    EntryReport, Envoy, EnvoyId, Envoys, FilterRelease, REMOVE_AFTER, Revisions, XdsStatus,
};

/// What other controllers reported last, by their names.
pub(super) type Elsewhere = BTreeMap<String, Report>;

#[derive(Debug)]
pub(super) struct Report {
    envoys: Vec<ReportedEnvoy>,
    /// When it came.
    received: Instant,
    /// When its controller lived last. As long as it does, the report holds.
    heard: Instant,
}

/// An Envoy as a controller reports it. Clocks differ, and so all times are ages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct ReportedEnvoy {
    name: EnvoyName,
    workers: Option<u32>,
    received: Revisions,
    applied: Revisions,
    switches: Option<String>,
    filter: Option<FilterKind>,
    rejected: Option<u64>,
    left: bool,
    /// Only controllers before 0.8.0 read it.
    replaced: bool,
    #[serde(default)]
    predecessor: Option<String>,
    confirmed: bool,
    format: Option<u8>,
    xds: Option<XdsStatus>,
    /// Whether it has a poll or a stream.
    is_connected: bool,
    ages: Ages,
    /// Each of these two has a list of its own, after that of the Envoys.
    #[serde(skip)]
    entry: EntryReport,
    #[serde(skip)]
    release: Option<FilterRelease>,
}

/// An entry as 0.7.0 encodes it, with two flags that are always false.
type ReportedEntry = (EntryReport, [bool; 2]);

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Ages {
    applied: Duration,
    first_seen: Duration,
    last_seen: Duration,
}

/// The Envoys of this controller, encoded for the leader.
#[derive(Debug, Default)]
pub struct EnvoyReport {
    /// The report.
    pub body: Vec<u8>,
    /// The same without ages: these also pass without another report.
    pub content: Vec<u8>,
}

impl Envoys {
    /// What the leader has to know of the Envoys that this controller serves.
    pub fn report(&self) -> EnvoyReport {
        let now = Instant::now();
        let envoys = self.own(now).into_iter().filter(|envoy| !envoy.is_missing);
        let mut reported: Vec<_> = envoys.map(|envoy| ReportedEnvoy::of(envoy, now)).collect();
        let encode = |envoys: &[ReportedEnvoy]| {
            let entries = envoys.iter().map(|it| (it.entry.clone(), [false; 2]));
            let releases = Vec::from_iter(envoys.iter().map(|it| &it.release));
            let lists = (envoys, Vec::<ReportedEntry>::from_iter(entries), releases);
            postcard::to_vec(&lists).unwrap_or_default()
        };
        let body = encode(&reported);
        for envoy in &mut reported {
            envoy.ages = Ages::default();
        }
        let content = encode(&reported);
        EnvoyReport { body, content }
    }

    /// Takes a report of another controller, in place of its last one. Whether it can be read: the other controller may
    /// be of another release.
    pub fn hear(&self, controller: &str, body: &[u8], now: Instant) -> bool {
        let Ok((mut envoys, rest)) = postcard::take_from_bytes::<Vec<ReportedEnvoy>>(body) else {
            return false;
        };
        let Ok((entries, rest)) = postcard::take_from_bytes::<Vec<ReportedEntry>>(rest) else {
            return false;
        };
        for (envoy, (entry, _)) in envoys.iter_mut().zip(entries) {
            envoy.entry = entry;
        }
        // 0.7.0 sends none.
        let releases: Vec<Option<FilterRelease>> = postcard::from_bytes(rest).unwrap_or_default();
        for (envoy, release) in envoys.iter_mut().zip(releases) {
            envoy.release = release;
        }
        let report = Report {
            envoys,
            received: now,
            heard: now,
        };
        self.elsewhere.lock().insert(controller.to_owned(), report);
        true
    }

    /// A controller lives, and has nothing else to report.
    pub fn heard(&self, controller: &str, now: Instant) {
        if let Some(report) = self.elsewhere.lock().get_mut(controller) {
            report.heard = now;
        }
    }

    /// Forgets the Envoys of a controller that has ended. They have found another one, or have ended too.
    pub fn forget_controller(&self, controller: &str) {
        self.elsewhere.lock().remove(controller);
    }

    /// Adds the Envoys of other controllers. One that polls several of them is one Envoy.
    pub(super) fn join(&self, envoys: Vec<Envoy>, now: Instant) -> Vec<Envoy> {
        let reports = self.elsewhere.lock();
        if reports.is_empty() {
            return envoys;
        }
        let mut joined: BTreeMap<EnvoyId, Envoy> = BTreeMap::new();
        let elsewhere = reports.values().flat_map(|report| {
            let envoys = report.envoys.iter();
            envoys.map(|envoy| envoy.restore(report.received, report.heard, now))
        });
        let elsewhere = elsewhere.filter(|envoy| envoy.away(now) < REMOVE_AFTER);
        for envoy in envoys.into_iter().chain(elsewhere) {
            match joined.get_mut(&envoy.id) {
                Some(known) => known.merge(envoy),
                None => drop(joined.insert(envoy.id.clone(), envoy)),
            }
        }
        drop(reports);
        joined.into_values().collect()
    }
}

impl ReportedEnvoy {
    fn of(envoy: Envoy, now: Instant) -> Self {
        let age = |since: Instant| now.saturating_duration_since(since);
        Self {
            is_connected: envoy.last_seen >= now,
            ages: Ages {
                applied: age(envoy.applied_since),
                first_seen: age(envoy.first_seen),
                last_seen: age(envoy.last_seen),
            },
            name: (envoy.id.name, envoy.id.instance),
            workers: envoy.workers,
            received: envoy.received,
            applied: envoy.applied,
            switches: envoy.switches,
            filter: envoy.filter,
            rejected: envoy.rejected,
            left: envoy.left,
            replaced: envoy.replaced,
            predecessor: envoy.predecessor.clone(),
            confirmed: envoy.confirmed,
            format: envoy.format,
            xds: envoy.xds,
            entry: envoy.entry,
            release: envoy.release,
        }
    }

    /// The Envoy, as if it were served here. `heard` is when its controller lived last.
    fn restore(&self, received: Instant, heard: Instant, now: Instant) -> Envoy {
        let before = |age: Duration| received.checked_sub(age).unwrap_or(received);
        let last_seen = match self.is_connected {
            true => heard.min(now),
            false => before(self.ages.last_seen),
        };
        let (name, instance) = self.name.clone();
        Envoy {
            workers: self.workers,
            received: self.received,
            applied: self.applied,
            applied_since: before(self.ages.applied),
            switches: self.switches.clone(),
            filter: self.filter,
            rejected: self.rejected,
            first_seen: before(self.ages.first_seen),
            last_seen,
            left: self.left,
            predecessor: self.predecessor.clone(),
            xds: self.xds.clone(),
            entry: self.entry.clone(),
            release: self.release.clone(),
            format: self.format,
            confirmed: self.confirmed,
            ..Envoy::new(EnvoyId { name, instance }, now)
        }
    }
}

impl Envoy {
    /// Adds what another controller knows of the same process.
    fn merge(&mut self, other: Self) {
        let first_seen = self.first_seen.min(other.first_seen);
        let confirmed = self.confirmed || other.confirmed;
        let (newer, older) = match (other.is_missing, self.is_missing) {
            (true, false) => return,
            (false, true) => (other, None),
            _ if other.last_seen > self.last_seen => (other, Some(self.clone())),
            _ => (self.clone(), Some(other)),
        };
        *self = newer;
        (self.first_seen, self.confirmed) = (first_seen, confirmed);
        let Some(older) = older else {
            return;
        };
        // One that polls both for different documents says the same to both, but not at the same time.
        if older.applied.decisions > self.applied.decisions && !older.left {
            (self.applied, self.applied_since) = (older.applied, older.applied_since);
        }
        self.received.policy = self.received.policy.max(older.received.policy);
        self.received.decisions = self.received.decisions.max(older.received.decisions);
        self.xds = self.xds.take().or(older.xds);
    }
}

#[cfg(test)]
mod tests;
