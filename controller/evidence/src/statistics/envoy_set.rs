//! The Envoys from which counters are expected: those that serve. One without counters is asked for them for a minute. If
//! it has left, nothing waits for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ombre_release::duration::{Millis, Moment};

use super::scrape::{EnvoyScrape, Reading, Scrape, Scrapes, TargetId};
use crate::unseen::SeenEnvoys;

/// As long as evidence may be unknown before people are alerted.
const REMEMBERED: Millis = Millis::from_secs(60);

/// All of them, by their source and their name there.
#[derive(Debug, Default)]
pub(super) struct EnvoySet {
    known: BTreeMap<(usize, String), KnownEnvoy>,
    next: u64,
}

#[derive(Debug)]
struct KnownEnvoy {
    id: TargetId,
    node: Option<String>,
    /// When its counters were read last.
    read: Option<Moment>,
    /// When its source knew it last.
    known: Moment,
    scrape: Option<Arc<Scrape>>,
}

impl EnvoySet {
    /// Begins a tick: no counters have arrived.
    pub(super) fn begin_tick(&mut self) {
        for envoy in self.known.values_mut() {
            envoy.scrape = None;
        }
    }

    /// Adds what a source knows of an Envoy.
    pub(super) fn add(&mut self, source: usize, found: EnvoyScrape, now: Moment) {
        let EnvoyScrape { name, node, scrape } = found;
        let envoy = self.known.entry((source, name)).or_insert_with(|| {
            self.next += 1;
            KnownEnvoy {
                id: TargetId(self.next),
                node: None,
                read: None,
                known: now,
                scrape: None,
            }
        });
        envoy.known = now;
        envoy.node = node.or(envoy.node.take());
        if scrape.is_some() {
            envoy.read = Some(now);
        }
        envoy.scrape = scrape;
    }

    /// Forgets an Envoy whose counters another source has.
    pub(super) fn remove(&mut self, source: usize, name: &str) {
        self.known.remove(&(source, name.to_owned()));
    }

    /// Ends a tick and returns its counters. `connected` are the `node.id`s of the Envoys that are served now.
    pub(super) fn end_tick(
        &mut self,
        now: Moment,
        connected: impl FnOnce() -> BTreeSet<String>,
    ) -> Scrapes {
        self.known
            .retain(|_, envoy| now.since(envoy.known) < REMEMBERED);
        let (read, missing): (Vec<_>, Vec<_>) = self
            .known
            .values_mut()
            .partition(|envoy| envoy.scrape.is_some());
        let mut serving = match missing.is_empty() {
            true => BTreeSet::new(),
            false => connected(),
        };
        let mut nameless = 0;
        for envoy in &read {
            match &envoy.node {
                Some(node) => {
                    serving.remove(node);
                }
                None => nameless += 1,
            }
        }
        // Of Envoys without a name only the number is known.
        let mut unknown = serving.len().saturating_sub(nameless);
        let missing = missing.into_iter().map(|envoy| {
            let is_serving = match &envoy.node {
                Some(node) => serving.contains(node),
                None => {
                    let is_serving = unknown > 0;
                    unknown = unknown.saturating_sub(1);
                    is_serving
                }
            };
            let reading = match is_serving {
                true => Reading::Missing,
                false => Reading::Left,
            };
            (envoy.id, reading)
        });
        let read = read.into_iter().filter_map(|envoy| {
            let scrape = envoy.scrape.take()?;
            Some((envoy.id, Reading::Read(scrape)))
        });
        missing.chain(read).collect()
    }

    /// The `node.id`s that are known.
    pub(super) fn nodes(&self) -> BTreeMap<TargetId, &str> {
        let known = self.known.values();
        let named = known.filter_map(|envoy| Some((envoy.id, envoy.node.as_deref()?)));
        named.collect()
    }

    /// The Envoys of a source whose counters were read since this time.
    pub(super) fn seen(&self, source: usize, since: Moment) -> SeenEnvoys {
        let mut seen = SeenEnvoys::default();
        let known = self.known.iter();
        let known = known.filter(|((number, _), _)| *number == source);
        for (_, envoy) in known.filter(|(_, envoy)| envoy.read >= Some(since)) {
            seen.add(envoy.node.as_deref());
        }
        seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: u64) -> Moment {
        Moment::from_unix_millis(second * 1000)
    }

    fn found(name: &str, node: Option<&str>, is_read: bool) -> EnvoyScrape {
        let scrape = Scrape {
            hosts: Arc::default(),
            at: second(0),
            age: Millis::ZERO,
            no_cluster: None,
            uptime: None,
            clusters: BTreeMap::new(),
            routes: BTreeMap::new(),
        };
        EnvoyScrape {
            name: name.to_owned(),
            node: node.map(str::to_owned),
            scrape: is_read.then(|| Arc::new(scrape)),
        }
    }

    fn readings(scrapes: &Scrapes) -> Vec<(u64, &str)> {
        let name = |reading: &Reading| match reading {
            Reading::Read(_) => "read",
            Reading::Missing => "missing",
            Reading::Left => "left",
        };
        let readings = scrapes.iter();
        readings.map(|(id, it)| (id.0, name(it))).collect()
    }

    fn names(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn only_envoys_that_serve_are_missing() {
        let mut envoys = EnvoySet::default();
        let mut tick = |at: u64, found_now: &[&str], connected: &[&str]| {
            envoys.begin_tick();
            for name in found_now {
                envoys.add(1, found(name, Some(name), true), second(at));
            }
            let scrapes = envoys.end_tick(second(at), || names(connected));
            readings(&scrapes)
                .into_iter()
                .map(|(id, reading)| format!("{id} {reading}"))
                .collect::<Vec<_>>()
                .join(", ")
        };
        assert_eq!(tick(1, &["a", "b"], &["a", "b"]), "1 read, 2 read");
        assert_eq!(tick(2, &["b"], &["a", "b"]), "1 missing, 2 read");
        assert_eq!(tick(3, &["b"], &["b"]), "1 left, 2 read");
        assert_eq!(tick(4, &["a", "b"], &["a", "b"]), "1 read, 2 read");
        assert_eq!(tick(63, &["b"], &["a", "b"]), "1 missing, 2 read");
        assert_eq!(tick(64, &["b"], &["a", "b"]), "2 read", "after a minute");
        let again = tick(65, &["a"], &["a", "b"]);
        assert_eq!(again, "2 missing, 3 read", "with a new number");
    }

    #[test]
    fn nameless_envoys_are_compared_by_their_number() {
        for (connected, expected) in [
            (&["x"][..], [(1, "read"), (2, "left"), (3, "left")]),
            (&["x", "y"], [(1, "read"), (2, "missing"), (3, "left")]),
            (
                &["x", "y", "z"],
                [(1, "read"), (2, "missing"), (3, "missing")],
            ),
        ] {
            let mut envoys = EnvoySet::default();
            for (name, is_read) in [("a", true), ("b", false), ("c", false)] {
                envoys.add(0, found(name, None, is_read), second(1));
            }
            let scrapes = envoys.end_tick(second(1), || names(connected));
            assert_eq!(readings(&scrapes), expected, "{connected:?}");
        }
    }

    #[test]
    fn envoy_that_another_source_has_is_not_missing() {
        let mut envoys = EnvoySet::default();
        envoys.add(0, found("", Some("a"), false), second(1));
        envoys.add(1, found("a", Some("a"), true), second(1));
        let scrapes = envoys.end_tick(second(1), || names(&["a"]));
        assert_eq!(readings(&scrapes), [(1, "left"), (2, "read")]);
    }
}
