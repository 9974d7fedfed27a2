//! Finds the Envoys that send a version's requests to another cluster, usually because they run an outdated
//! configuration. It reads the samples that health is computed from, so it works between releases and for any Envoy that
//! reports.

use std::collections::{BTreeMap, VecDeque};

use ombre_plan::outcomes::{Ending, Flow, ReportHead, SampledRequest, Traffic};
use ombre_release::caveats::Detour;
use ombre_release::duration::{Millis, Moment};

/// A process is named once it has misrouted for this long. The old process of a hot restart has handed over by then.
const MIN_DURATION: Millis = Millis::from_secs(8);
/// Fewer requests may be those of one connection that the old process still drains.
const MIN_REQUESTS: u64 = 3;
/// A process is forgotten after this time without a misrouted request, and so are the figures.
pub const MISROUTE_TIMEOUT: Millis = Millis::from_secs(60);
/// Bounds the memory if a large fleet misroutes many versions.
const MAX_EPISODES: usize = 4096;

/// `node.id` and the instance.
pub(crate) type Process = (String, u64);

/// Misrouted requests, estimated from their sample.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MisroutedCount {
    pub requests: f64,
    pub failed: f64,
    sampled: u64,
}

/// What the reports of one tick show.
#[derive(Debug, Default)]
pub struct MisroutedRequests(Vec<(Process, Detour, MisroutedCount)>);

/// The misrouted requests of the last minute.
#[derive(Debug, Default)]
pub struct Misroutes {
    episodes: BTreeMap<(Detour, Process), MisrouteEpisode>,
    /// Those of all Envoys by tick, oldest first.
    ticks: VecDeque<(Moment, BTreeMap<Detour, MisroutedCount>)>,
}

#[derive(Debug)]
struct MisrouteEpisode {
    first: Moment,
    last: Moment,
    sampled: u64,
}

impl MisroutedRequests {
    /// Adds one report.
    pub(super) fn add(&mut self, head: &ReportHead, traffic: &Traffic) {
        for (service, flow) in traffic.flows() {
            let (version, cluster) = match (flow.misrouted_to(), &flow.moved_from) {
                (Some(cluster), Some(version)) => (version, cluster),
                _ => (&flow.version, ""),
            };
            // Filters before 0.7.0 report neither the cluster nor what the client got.
            let is_misrouted = |it: &&SampledRequest| {
                flow.misrouted_to().is_some() || it.ending == Ending::Misrouted
            };
            let samples = flow.samples.iter().filter(is_misrouted);
            let sampled = samples.clone().count();
            if sampled == 0 {
                continue;
            }
            let weight = weight(traffic.of(service), version);
            let count = MisroutedCount {
                requests: weight * sampled as f64,
                failed: weight * samples.filter(|it| it.ending.is_failure()).count() as f64,
                sampled: sampled as u64,
            };
            let detour = Detour {
                service: service.to_owned(),
                version: version.clone(),
                cluster: cluster.to_owned(),
            };
            self.0
                .push(((head.node.clone(), head.instance), detour, count));
        }
    }
}

/// The requests for a version that each of their samples stands for.
fn weight<'f>(flows: impl Iterator<Item = &'f Flow>, version: &str) -> f64 {
    let is_meant = |it: &&Flow| match it.misrouted_to() {
        Some(_) => it.moved_from.as_deref() == Some(version),
        None => it.version == version,
    };
    let (requests, samples) = flows.filter(is_meant).fold((0, 0), |sum, it| {
        (sum.0 + it.requests, sum.1 + it.samples.len())
    });
    (requests as f64 / samples.max(1) as f64).max(1.0)
}

impl Misroutes {
    /// Adds one tick. `is_relevant` refuses the detours that another filter may have made on purpose.
    pub fn observe(
        &mut self,
        tick: &MisroutedRequests,
        is_relevant: impl Fn(&Detour) -> bool,
        now: Moment,
    ) {
        let mut counts = BTreeMap::<Detour, MisroutedCount>::new();
        for (process, detour, count) in tick.0.iter().filter(|it| is_relevant(&it.1)) {
            counts.entry(detour.clone()).or_default().add(*count);
            let key = (detour.clone(), process.clone());
            if self.episodes.len() < MAX_EPISODES || self.episodes.contains_key(&key) {
                let episode = self.episodes.entry(key).or_insert(MisrouteEpisode {
                    first: now,
                    last: now,
                    sampled: 0,
                });
                episode.last = now;
                episode.sampled += count.sampled;
            }
        }
        self.ticks
            .extend((!counts.is_empty()).then_some((now, counts)));
    }

    /// Forgets old requests, and the processes that no longer report.
    pub fn expire(&mut self, is_reporting: impl Fn(&Process) -> bool, now: Moment) {
        self.episodes.retain(|(_, process), it| {
            now.since(it.last) < MISROUTE_TIMEOUT && is_reporting(process)
        });
        self.ticks
            .retain(|(at, _)| now.since(*at) < MISROUTE_TIMEOUT);
    }

    /// The detours that have lasted, each with the names of its Envoys.
    pub fn lasting(&self) -> BTreeMap<&Detour, Vec<&str>> {
        let mut found = BTreeMap::<_, Vec<&str>>::new();
        for ((detour, (node, _)), episode) in &self.episodes {
            if episode.sampled >= MIN_REQUESTS && episode.last.since(episode.first) >= MIN_DURATION
            {
                let nodes = found.entry(detour).or_default();
                nodes.extend((nodes.last() != Some(&node.as_str())).then_some(node.as_str()));
            }
        }
        found
    }

    /// The requests after a moment that took these detours.
    pub fn since(&self, begin: Moment, is_meant: impl Fn(&Detour) -> bool) -> MisroutedCount {
        let ticks = self.ticks.iter().filter(|(at, _)| *at > begin);
        let counts = ticks.flat_map(|(_, it)| it).filter(|it| is_meant(it.0));
        let mut sum = MisroutedCount::default();
        counts.for_each(|(_, count)| sum.add(*count));
        sum
    }
}

impl MisroutedCount {
    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.failed += other.failed;
        self.sampled += other.sampled;
    }
}

#[cfg(test)]
mod tests {
    use ombre_plan::outcomes::{Fingerprint, FlowName, Latency, TallyKind};

    use super::*;

    /// A report with 100 requests for v2, of which ten are sampled. `astray` of those have failed at `shop`.
    fn report(node: &str, astray: usize) -> MisroutedRequests {
        let (mut traffic, reached) = (Traffic::default(), TallyKind::Elsewhere.name("shop"));
        let own = FlowName::new("shop", "v2", 0);
        traffic.count(own, 100);
        for at in 0..10 {
            let (name, ending) = match at < astray {
                true => (
                    FlowName::new("shop", &reached, 0).moved_from("v2"),
                    Ending::Unreachable,
                ),
                false => (own, Ending::Ok),
            };
            let request = SampledRequest::new(Fingerprint::new(0), ending, Latency::new(1, 2));
            traffic.sample(name, request);
        }
        let head = ReportHead {
            node: node.to_owned(),
            ..ReportHead::default()
        };
        let mut found = MisroutedRequests::default();
        found.add(&head, &traffic);
        found
    }

    fn at(second: u64) -> Moment {
        Moment::default().after(Millis::from_secs(second))
    }

    #[test]
    fn envoy_is_named_while_it_keeps_misrouting() {
        for (name, last, now, is_reporting, is_named) in [
            ("outdated", 9, 9, true, true),
            ("a hot restart", 6, 20, true, false),
            ("a quiet version", 9, 60, true, true),
            ("routes are reloaded", 9, 70, true, false),
            ("restarted", 9, 20, false, false),
        ] {
            let mut misroutes = Misroutes::default();
            for second in 1..=last {
                misroutes.observe(&report("stale", 5), |_| true, at(second));
                misroutes.observe(&report("good", 0), |_| true, at(second));
            }
            misroutes.expire(|_| is_reporting, at(now));
            let named = Vec::from_iter(misroutes.lasting().into_values().flatten());
            assert_eq!(named, Vec::from_iter(is_named.then_some("stale")), "{name}");
        }
    }

    #[test]
    fn sample_is_scaled_to_the_requests_of_its_envoy() {
        let mut misroutes = Misroutes::default();
        misroutes.observe(&report("stale", 3), |_| true, at(1));
        let found = misroutes.since(at(0), |it| it.cluster == "shop");
        assert_eq!([found.requests, found.failed].map(|it| it as u64), [30, 30]);
    }
}
