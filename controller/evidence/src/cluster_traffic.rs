//! How many requests each cluster gets, so that a service which gets none says so.

use std::collections::{BTreeMap, VecDeque};

use ombre_release::duration::{Millis, Moment};
use ombre_release::samples::Sample;

/// Requests are counted over this time.
pub(crate) const SPAN: Millis = Millis::from_secs(60);
/// Ticks are added up to parts of this length: a ring of ticks would be large with thousands of clusters.
const PART: Millis = Millis::from_secs(10);

/// The requests of all clusters that serve versions.
#[derive(Debug, Default)]
pub struct ClusterTraffic {
    clusters: BTreeMap<String, Requests>,
}

/// The requests of one cluster.
#[derive(Clone, Debug, Default)]
struct Requests {
    /// Since when they have been known without a gap.
    known: Moment,
    /// When the last one was seen.
    last: Option<Moment>,
    parts: VecDeque<(Moment, u64)>,
}

impl ClusterTraffic {
    /// Adds what happened in one tick.
    pub fn add(&mut self, samples: &BTreeMap<String, Sample>, now: Moment) {
        self.clusters.retain(|name, _| samples.contains_key(name));
        for (name, sample) in samples {
            let count = match sample {
                Sample::Counted(counts) => counts.requests,
                Sample::Idle => 0,
                Sample::Unknown(_) => {
                    self.clusters.remove(name);
                    continue;
                }
            };
            let new = || Requests {
                known: now,
                ..Requests::default()
            };
            let requests = self.clusters.entry(name.clone()).or_insert_with(new);
            requests.add(count, now);
        }
    }

    /// The requests of the last `SPAN`; `None` as long as they are not known for that long.
    pub fn requests(&self, cluster: &str, now: Moment) -> Option<u64> {
        let requests = self.clusters.get(cluster)?;
        let oldest = now.before(SPAN);
        let parts = requests.parts.iter().filter(|(since, _)| *since >= oldest);
        (requests.known <= oldest).then(|| parts.map(|(_, count)| count).sum())
    }

    /// Since when a cluster has had no request, as far as it is known; `None` for an unknown cluster.
    pub fn idle_since(&self, cluster: &str) -> Option<Moment> {
        let requests = self.clusters.get(cluster)?;
        Some(requests.last.unwrap_or(requests.known))
    }
}

impl Requests {
    fn add(&mut self, count: u64, now: Moment) {
        if count == 0 {
            return;
        }
        self.last = Some(now);
        match self.parts.back_mut() {
            Some((since, sum)) if now.since(*since) < PART => *sum = sum.saturating_add(count),
            _ => self.parts.push_back((now, count)),
        }
        let oldest = now.before(SPAN.saturating_add(PART));
        while self
            .parts
            .pop_front_if(|(since, _)| *since < oldest)
            .is_some()
        {}
    }
}

#[cfg(test)]
mod tests {
    use ombre_release::samples::{Counts, Gap};

    use super::*;

    #[test]
    fn silence_counts_only_while_the_counters_are_known() {
        let mut traffic = ClusterTraffic::default();
        let mut tick = |second: u64, sample: Sample| {
            let now = Moment::from_unix_millis(second * 1000);
            traffic.add(&[("a".to_owned(), sample)].into(), now);
            let idle = traffic
                .idle_since("a")
                .map(|since| since.unix_millis() / 1000);
            (traffic.requests("a", now), idle)
        };
        let counted = |requests| {
            Sample::Counted(Counts {
                requests,
                ..Counts::default()
            })
        };
        assert_eq!(tick(100, counted(5)), (None, Some(100)));
        assert_eq!(tick(101, counted(5)), (None, Some(101)));
        assert_eq!(tick(160, Sample::Idle), (Some(10), Some(101)));
        assert_eq!(tick(200, Sample::Idle), (Some(0), Some(101)));
        assert_eq!(tick(201, Sample::Unknown(Gap::Missing)), (None, None));
        assert_eq!(tick(202, Sample::Idle), (None, Some(202)));
    }
}
