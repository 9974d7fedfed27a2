//! Turns the cumulative counters of one version into one sample for each tick, over all Envoys. Missing, idle
//! and counted are three different results.

mod baseline;
mod doubt;
mod route;

use std::collections::BTreeMap;

use ombre_delivery::envoys::stat_name;
use ombre_release::duration::Moment;
use ombre_release::samples::{Counts, CoverageMerge, Gap, Sample};
use ombre_release::settings::Settings;

use super::scrape::{ClusterTotals, Reading, Scrape, Scrapes, TargetId};
use baseline::Baseline;
use doubt::Doubts;
pub(crate) use doubt::{Bucket, Doubt};

/// An Envoy that has run for less than this many seconds may still get the cluster.
const STARTING: u64 = 5;

/// The last counters of one version.
#[derive(Clone, Debug, Default)]
pub(crate) struct CounterDeltas {
    targets: BTreeMap<TargetId, Target>,
    /// When an Envoy without the cluster was read last, and how many requests it had refused for want of one.
    refused: BTreeMap<TargetId, (Moment, u64)>,
    doubts: Doubts,
}

#[derive(Clone, Debug)]
struct Target {
    baseline: Baseline,
    /// In the last known tick.
    requests: u64,
}

impl CounterDeltas {
    /// The difference since the last tick. `other` has the counters of the other version: where that is served, this one
    /// should be.
    pub(crate) fn tick(
        &mut self,
        cluster: &str,
        scrapes: &Scrapes,
        settings: &Settings,
        other: Option<&Self>,
    ) -> Sample {
        let name = stat_name(cluster);
        let mut call = CoverageMerge::default();
        let mut gap = Gap::Missing;
        let (mut seen, mut is_hidden) = (0_u64, false);
        self.doubts.begin_tick(settings);
        // Removed Envoys are not expected any more.
        self.targets.retain(|id, _| scrapes.contains_key(id));
        self.refused.retain(|id, _| scrapes.contains_key(id));
        for (id, reading) in scrapes {
            let (sample, flaw) = match reading {
                Reading::Read(scrape) => match scrape.clusters.get(&name) {
                    Some(totals) => (
                        self.since_last(*id, scrape, totals, settings),
                        totals.flaw(),
                    ),
                    None => {
                        let is_expected = other.is_some_and(|it| it.targets.contains_key(id));
                        match self.without_cluster(*id, scrape, is_expected) {
                            Some(sample) => (sample, None),
                            None => continue,
                        }
                    }
                },
                Reading::Missing => (Sample::Unknown(Gap::Missing), None),
                // It serves nobody. Should it come back, it has lost what it had.
                Reading::Left => continue,
            };
            if let Sample::Unknown(why) = sample {
                gap = why;
            }
            if flaw.is_some() {
                is_hidden = true;
                continue;
            }
            let requests = self.last_requests(*id, &sample);
            seen = seen.saturating_add(requests.max(1));
            call.add(&sample, requests);
        }
        // Envoys whose counters cannot be used hide as many requests as all others show.
        if is_hidden {
            call.add(&Sample::Unknown(Gap::Missing), seen);
        }
        let unfinished = other.map_or(0, |it| self.doubts.compare(&it.doubts, settings));
        match call.close(settings.evidence.coverage) {
            Sample::Unknown(Gap::Missing) => Sample::Unknown(gap),
            Sample::Counted(counts) => Sample::Counted(Counts {
                absent: counts.absent.saturating_add(unfinished),
                ..counts
            }),
            sample => sample,
        }
    }

    /// Why recent requests of this version prove nothing, if enough of them do to hold a step.
    pub(crate) fn doubt(&self, settings: &Settings) -> Option<Doubt> {
        self.doubts.first(settings)
    }

    /// An Envoy without the cluster answers all requests for it with 503. They are counted together with those for every
    /// other cluster that it lacks. Where that counter is unknown, they are taken to be as many as before. `None` when it
    /// has never had the cluster, and need not have it.
    fn without_cluster(
        &mut self,
        id: TargetId,
        scrape: &Scrape,
        is_expected: bool,
    ) -> Option<Sample> {
        let target = self.targets.get(&id);
        if target.is_none() && !is_expected {
            return None;
        }
        let requests = match scrape.no_cluster {
            Some(now) => {
                let last = self.refused.insert(id, (scrape.at, now));
                match last {
                    Some((at, _)) if scrape.at <= at => return Some(Sample::Unknown(Gap::Missing)),
                    Some((_, last)) => now.checked_sub(last).unwrap_or(now),
                    None => 0,
                }
            }
            None if scrape.uptime.is_none_or(|uptime| uptime < STARTING) => {
                return Some(Sample::Unknown(Gap::Missing));
            }
            None => target?.requests,
        };
        Some(Sample::fresh(Counts {
            requests,
            errors: requests,
            ..Counts::default()
        }))
    }

    fn since_last(
        &mut self,
        id: TargetId,
        scrape: &Scrape,
        found: &ClusterTotals,
        settings: &Settings,
    ) -> Sample {
        if scrape.age > settings.evidence.stale {
            return Sample::Unknown(Gap::Stale);
        }
        if found.flaw().is_some() {
            return Sample::Unknown(Gap::Malformed);
        }
        let baseline = Baseline::new(scrape, found, settings);
        if let Some(last) = self.targets.get_mut(&id) {
            return last.baseline.advance(baseline, settings, &mut self.doubts);
        }
        let requests = 0;
        self.targets.insert(id, Target { baseline, requests });
        Sample::Unknown(Gap::Missing)
    }

    /// The requests of an Envoy in its last known tick.
    fn last_requests(&mut self, id: TargetId, sample: &Sample) -> u64 {
        let Some(target) = self.targets.get_mut(&id) else {
            return 0;
        };
        match sample {
            Sample::Counted(counts) => target.requests = counts.requests,
            Sample::Idle => target.requests = 0,
            Sample::Unknown(_) => {}
        }
        target.requests
    }
}

#[cfg(test)]
mod evidence_tests;

#[cfg(test)]
mod tests {
    use super::*;

    use std::sync::Arc;

    use ombre_release::duration::Millis;

    fn scrape(second: u64, requests: u64, errors: u64) -> Option<Scrape> {
        let totals = ClusterTotals {
            requests,
            errors,
            ..ClusterTotals::default()
        };
        Some(Scrape {
            hosts: Default::default(),
            at: Moment::from_unix_millis(second * 1000),
            age: Millis::ZERO,
            uptime: None,
            no_cluster: None,
            clusters: [("c_1".to_owned(), totals)].into(),
            routes: BTreeMap::new(),
        })
    }

    fn empty(second: u64) -> Option<Scrape> {
        scrape(second, 0, 0).map(|scrape| Scrape {
            clusters: BTreeMap::new(),
            ..scrape
        })
    }

    fn reading(scrape: Option<Scrape>) -> Reading {
        scrape.map_or(Reading::Missing, |scrape| Reading::Read(Arc::new(scrape)))
    }

    fn tick(deltas: &mut CounterDeltas, scrapes: &[Option<Scrape>]) -> Sample {
        let readings = scrapes.iter().cloned().map(reading);
        let numbered = (1..).map(TargetId).zip(readings);
        deltas.tick("c:1", &numbered.collect(), &Settings::all_triggers(), None)
    }

    fn counted(sample: &Sample) -> Option<(u64, u64)> {
        match sample {
            Sample::Counted(counts) => Some((counts.requests, counts.errors)),
            _ => None,
        }
    }

    #[test]
    fn missing_idle_and_counted_are_different() {
        let mut deltas = CounterDeltas::default();
        let unknown = |gap| Sample::Unknown(gap);
        let steps = [
            ("first scrape", scrape(1, 5, 0), unknown(Gap::Missing)),
            ("no traffic", scrape(2, 5, 0), Sample::Idle),
            ("no answer", None, unknown(Gap::Missing)),
            ("too long ago", scrape(6, 900, 0), unknown(Gap::Stale)),
            ("fresh again", scrape(7, 900, 0), Sample::Idle),
            ("restarted", scrape(8, 3, 0), unknown(Gap::Reset)),
            ("cluster gone", empty(9), unknown(Gap::Missing)),
        ];
        for (name, scrape, expected) in steps {
            assert_eq!(tick(&mut deltas, &[scrape]), expected, "{name}");
        }
        assert_eq!(
            tick(&mut CounterDeltas::default(), &[empty(1)]),
            unknown(Gap::Missing)
        );
        assert_eq!(
            tick(&mut CounterDeltas::default(), &[]),
            unknown(Gap::Missing)
        );
    }

    #[test]
    fn restart_is_detected_with_higher_counters() {
        let mut deltas = CounterDeltas::default();
        let up = |second, requests, uptime| {
            scrape(second, requests, 0).map(|scrape| Scrape { uptime, ..scrape })
        };
        tick(&mut deltas, &[up(1, 10, Some(60))]);
        let steps = [
            ("flushed later", up(2, 20, Some(60)), Some((10, 0))),
            ("restarted", up(3, 90, Some(0)), None),
            ("goes on", up(4, 95, Some(0)), Some((5, 0))),
            ("flushed", up(5, 96, Some(5)), Some((1, 0))),
        ];
        for (name, scrape, expected) in steps {
            let sample = tick(&mut deltas, &[scrape]);
            assert_eq!(counted(&sample), expected, "{name}");
            let reset = sample == Sample::Unknown(Gap::Reset);
            assert_eq!(reset, expected.is_none(), "{name}");
        }
    }

    #[test]
    fn one_missed_tick_is_included_in_the_next() {
        let mut deltas = CounterDeltas::default();
        tick(&mut deltas, &[scrape(1, 10, 0)]);
        tick(&mut deltas, &[None]);
        let sample = tick(&mut deltas, &[scrape(3, 30, 2)]);
        assert_eq!(counted(&sample), Some((20, 2)));
    }

    #[test]
    fn error_read_before_its_request_is_counted_later() {
        let mut deltas = CounterDeltas::default();
        tick(&mut deltas, &[scrape(1, 11, 10)]);
        let sample = tick(&mut deltas, &[scrape(2, 20, 20)]);
        assert_eq!(counted(&sample), Some((9, 9)));
        let sample = tick(&mut deltas, &[scrape(3, 30, 30)]);
        assert_eq!(counted(&sample), Some((10, 10)));
        let sample = tick(&mut deltas, &[scrape(4, 50, 30)]);
        assert_eq!(counted(&sample), Some((20, 1)), "the one that waited");
    }

    #[test]
    fn envoys_without_the_cluster_are_ignored() {
        let mut deltas = CounterDeltas::default();
        tick(&mut deltas, &[scrape(1, 10, 0), scrape(1, 0, 0), empty(1)]);
        let both = [scrape(2, 90, 1), scrape(2, 10, 1), empty(2)];
        assert_eq!(counted(&tick(&mut deltas, &both)), Some((90, 2)));
        let big_one = [scrape(3, 170, 1), None, empty(3)];
        assert_eq!(counted(&tick(&mut deltas, &big_one)), Some((80, 0)));
        let small_one = [None, scrape(4, 20, 1), empty(4)];
        assert_eq!(tick(&mut deltas, &small_one), Sample::Unknown(Gap::Partial));
    }

    #[test]
    fn version_hangs_when_most_clients_give_up() {
        let given_up = |scrape: Option<Scrape>, abandoned| {
            scrape.map(|mut scrape| {
                let totals = scrape.clusters.values_mut();
                totals.for_each(|totals| totals.abandoned = abandoned);
                scrape
            })
        };
        let mut deltas = CounterDeltas::default();
        let mut last = 0;
        for (case, requests, abandoned, expected) in [
            ("first", 100, 40, None),
            ("a few", 150, 50, Some((50, 0))),
            ("known a scrape later", 200, 50, Some((50, 0))),
            ("one scrape shows too many", 210, 99, Some((10, 0))),
            ("the next one does not", 220, 50, Some((10, 0))),
            ("it hangs", 220, 80, None),
            ("known a scrape later", 220, 90, Some((30, 30))),
        ] {
            last += 1;
            let sample = tick(
                &mut deltas,
                &[given_up(scrape(last, requests, 0), abandoned)],
            );
            assert_eq!(counted(&sample), expected, "{case}: {sample:?}");
        }
    }

    #[test]
    fn envoy_that_lost_the_cluster_fails_its_requests() {
        let up = |scrape: Option<Scrape>, uptime| {
            scrape.map(|scrape| Scrape {
                uptime: Some(uptime),
                ..scrape
            })
        };
        let mut deltas = CounterDeltas::default();
        tick(&mut deltas, &[up(scrape(1, 0, 0), 90), scrape(1, 0, 0)]);
        tick(&mut deltas, &[up(scrape(2, 50, 0), 91), scrape(2, 50, 0)]);
        let starting = tick(&mut deltas, &[up(empty(3), 0), scrape(3, 100, 0)]);
        assert_eq!(counted(&starting), Some((50, 0)));
        let without = tick(&mut deltas, &[up(empty(9), 5), scrape(4, 150, 0)]);
        assert_eq!(counted(&without), Some((100, 50)));
    }

    #[test]
    fn envoy_that_never_had_the_cluster_fails_its_requests() {
        let mut stable = CounterDeltas::default();
        tick(&mut stable, &[scrape(1, 0, 0)]);
        let mut deltas = CounterDeltas::default();
        let mut sample = |second, no_cluster, other| {
            let found = empty(second).map(|scrape| Scrape {
                no_cluster: Some(no_cluster),
                ..scrape
            });
            let scrapes = [(TargetId(1), reading(found))].into();
            deltas.tick("c:1", &scrapes, &Settings::all_triggers(), other)
        };
        let missing = Sample::Unknown(Gap::Missing);
        assert_eq!(sample(1, 5, None), missing, "it serves another service");
        assert_eq!(sample(1, 5, Some(&stable)), Sample::Idle);
        assert_eq!(counted(&sample(2, 25, Some(&stable))), Some((20, 20)));
        assert_eq!(sample(2, 25, Some(&stable)), missing, "the same again");
        assert_eq!(sample(3, 25, Some(&stable)), Sample::Idle, "nobody asks");
    }

    #[test]
    fn repeated_scrape_is_not_idle() {
        let mut deltas = CounterDeltas::default();
        tick(&mut deltas, &[scrape(1, 10, 0)]);
        assert_eq!(
            counted(&tick(&mut deltas, &[scrape(2, 30, 2)])),
            Some((20, 2))
        );
        for (name, second, requests) in [("again", 2, 30), ("an older one", 1, 10)] {
            let sample = tick(&mut deltas, &[scrape(second, requests, 0)]);
            assert_eq!(sample, Sample::Unknown(Gap::Missing), "{name}");
        }
        assert_eq!(
            counted(&tick(&mut deltas, &[scrape(3, 40, 2)])),
            Some((10, 0))
        );
    }

    #[test]
    fn old_scrape_is_stale() {
        let aged = |second, requests, age| {
            scrape(second, requests, 0).map(|scrape| Scrape {
                age: Millis::from_secs(age),
                uptime: None,
                ..scrape
            })
        };
        let mut deltas = CounterDeltas::default();
        tick(&mut deltas, &[aged(1, 10, 0)]);
        assert_eq!(
            counted(&tick(&mut deltas, &[aged(2, 20, 15)])),
            Some((10, 0))
        );
        let stale = tick(&mut deltas, &[aged(3, 30, 16)]);
        assert_eq!(stale, Sample::Unknown(Gap::Stale));
    }

    #[test]
    fn removed_envoy_is_not_expected() {
        let mut deltas = CounterDeltas::default();
        let mut scrapes: Scrapes = BTreeMap::new();
        let mut tick = |id: u64, scrape: Option<Scrape>, only: bool| {
            if only {
                scrapes.clear();
            }
            scrapes.insert(TargetId(id), reading(scrape));
            deltas.tick("c:1", &scrapes, &Settings::all_triggers(), None)
        };
        tick(1, scrape(1, 10, 0), true);
        assert_eq!(counted(&tick(1, scrape(2, 90, 0), true)), Some((80, 0)));
        assert_eq!(tick(1, None, true), Sample::Unknown(Gap::Missing));
        let other = tick(2, scrape(4, 500, 0), true);
        assert_eq!(other, Sample::Unknown(Gap::Missing), "its first scrape");
        assert_eq!(counted(&tick(2, scrape(5, 510, 0), false)), Some((10, 0)));
    }
}
