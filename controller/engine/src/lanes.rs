//! Which clusters of lanes have no host. Envoy's gauges say so, or refused connections do: without a health check Envoy
//! counts a dead host as healthy, and only another request can show that it is back.

use std::collections::{BTreeMap, BTreeSet};

use ombre_delivery::policies::hosts::KnownHosts;
use ombre_evidence::statistics::scrape::{ClusterTotals, Reading, Scrapes};
use ombre_language::policy::Policy;
use ombre_release::duration::{Millis, Moment};

/// So many requests in a row reach no host of a cluster that refuses connections.
const REFUSALS: u64 = 3;
/// The time until requests try it again. It doubles with each failed try.
const FIRST_PAUSE: Millis = Millis::from_secs(5);
const LONGEST_PAUSE: Millis = Millis::from_secs(60);

/// The clusters of lanes and of their default versions.
#[derive(Debug, Default)]
pub(super) struct Lanes(BTreeMap<String, Connections>);

/// Whether requests reach a cluster.
#[derive(Debug, Default)]
struct Connections {
    /// The last counters of each Envoy.
    counters: BTreeMap<u64, Attempts>,
    /// The failed requests since the last one that reached a host.
    refused: u64,
    pauses: usize,
    paused_until: Moment,
}

/// Cumulative counters of a cluster.
#[derive(Clone, Copy, Debug)]
struct Attempts {
    failed: u64,
    /// Those that reached a host, and have ended.
    sent: u64,
}

impl Lanes {
    /// Takes a tick, and returns the clusters without a host. One of which nothing is known stays as it was `before`.
    pub(super) fn tick(
        &mut self,
        policy: &Policy,
        (scrapes, hosts): (&Scrapes, &KnownHosts),
        before: &BTreeSet<String>,
        now: Moment,
    ) -> BTreeSet<String> {
        let known = hosts.lacking(policy);
        self.0
            .retain(|cluster, _| known.contains_key(cluster.as_str()));
        let hostless = known.into_iter().filter(|(cluster, lacks_hosts)| {
            let readings = scrapes.iter().filter_map(|(id, reading)| match reading {
                Reading::Read(scrape) => Some((id.0, Attempts::of(scrape.cluster(cluster)?)?)),
                Reading::Missing | Reading::Left => None,
            });
            let connections = self.0.entry((*cluster).to_owned()).or_default();
            let is_refusing = connections.refuses(readings.collect(), now);
            lacks_hosts.unwrap_or_else(|| before.contains(*cluster)) || is_refusing
        });
        hostless.map(|(cluster, _)| cluster.to_owned()).collect()
    }
}

impl Connections {
    fn refuses(&mut self, counters: BTreeMap<u64, Attempts>, now: Moment) -> bool {
        let earlier = std::mem::replace(&mut self.counters, counters);
        let (mut failed, mut is_reached) = (0, false);
        for (envoy, counted) in &self.counters {
            if let Some(earlier) = earlier.get(envoy) {
                failed += counted.failed.saturating_sub(earlier.failed);
                is_reached |= counted.sent > earlier.sent;
            }
        }
        if is_reached {
            (self.refused, self.pauses, self.paused_until) = Default::default();
        } else if now >= self.paused_until {
            self.refused += failed;
        }
        if self.refused >= REFUSALS {
            self.paused_until = now.after(FIRST_PAUSE.doubled(self.pauses).min(LONGEST_PAUSE));
            (self.refused, self.pauses) = (0, self.pauses + 1);
        }
        now < self.paused_until
    }
}

impl Attempts {
    fn of(totals: &ClusterTotals) -> Option<Self> {
        let signs = totals.signs.filter(|signs| signs.flaw.is_none())?;
        let ended = totals.requests.saturating_add(totals.abandoned);
        Some(Self {
            failed: totals.errors,
            sent: ended.saturating_sub(signs.unsent),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_is_paused_by_refusals_alone() {
        let mut connections = Connections::default();
        for (name, second, failed, sent, expected) in [
            ("first reading", 0, 90, 0, false),
            ("errors of a host", 1, 100, 10, false),
            ("two refusals", 2, 102, 10, false),
            ("the third", 9, 103, 10, true),
            ("requests that were on their way", 10, 110, 10, true),
            ("another try", 14, 110, 10, false),
            ("it fails", 15, 113, 10, true),
            ("a longer pause", 24, 113, 10, true),
            ("the next try", 25, 113, 10, false),
            ("Envoy restarts", 26, 0, 0, false),
            ("it fails again", 27, 5, 0, true),
            ("another version's request reaches a host", 28, 5, 1, false),
        ] {
            let counters = BTreeMap::from([(7, Attempts { failed, sent })]);
            let now = Moment::default().after(Millis::from_secs(second));
            assert_eq!(connections.refuses(counters, now), expected, "{name}");
        }
    }
}
