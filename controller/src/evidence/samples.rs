//! From counters to samples: what both versions of each release, and each cluster with a breaker, did since
//! the last tick.

use std::collections::BTreeMap;

use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Member, ReleaseSamples, ReleaseSpec, RouteSamples};
use ombre_release::samples::Sample;
use ombre_release::settings::Settings;

use super::counter_deltas::CounterDeltas;
use super::scrape::Scrapes;

/// Ticks may come early by this part of the interval: they follow the Envoys that push.
const EARLY: u64 = 6;

/// The counters of both versions of a release.
#[derive(Clone, Default)]
pub(crate) struct ReleaseCounters {
    candidate: CounterDeltas,
    stable: CounterDeltas,
    clusters: (String, String),
    /// The counters of critical routes, by their names in statistics.
    routes: BTreeMap<String, CounterDeltas>,
    due: Moment,
}

/// The counters of the clusters that have a breaker.
#[derive(Default)]
pub(crate) struct ClusterSamples {
    clusters: BTreeMap<String, CounterDeltas>,
}

impl ReleaseCounters {
    /// The samples of a whole tick; `None` when the release is judged less often.
    pub(crate) fn tick(
        &mut self,
        member: &Member,
        scrapes: &Scrapes,
        now: Moment,
    ) -> Option<ReleaseSamples> {
        let interval = member.spec.settings.evidence.interval;
        if now.after(Millis::new(interval.get() / EARLY)) < self.due {
            return None;
        }
        self.due = now.after(interval);
        Some(self.since_last(member, scrapes))
    }

    /// The samples since the last tick; the counters stay as they are, so that the next tick has them too.
    pub(crate) fn early(&self, member: &Member, scrapes: &Scrapes) -> ReleaseSamples {
        self.clone().since_last(member, scrapes)
    }

    fn since_last(&mut self, member: &Member, scrapes: &Scrapes) -> ReleaseSamples {
        let spec = &member.spec;
        let clusters = (spec.candidate_cluster.clone(), spec.stable_cluster.clone());
        // Counters of another cluster begin anew.
        if self.clusters != clusters {
            (self.candidate, self.stable) = Default::default();
            self.clusters = clusters;
        }
        let (candidate, stable) = (&spec.candidate_cluster, &spec.stable_cluster);
        let settings = &spec.settings;
        let sample = self.stable.tick(stable, scrapes, settings, None);
        let other = Some(&self.stable);
        ReleaseSamples {
            candidate: self.candidate.tick(candidate, scrapes, settings, other),
            stable: sample,
            critical: self.critical(spec, scrapes),
        }
    }

    fn critical(
        &mut self,
        spec: &ReleaseSpec,
        scrapes: &Scrapes,
    ) -> BTreeMap<String, RouteSamples> {
        let mut before = std::mem::take(&mut self.routes);
        let mut tick = |statistic: &String, cluster: &str| {
            let mut deltas = before.remove(statistic).unwrap_or_default();
            let sample = deltas.tick_route((statistic, cluster), scrapes, &spec.settings);
            self.routes.insert(statistic.clone(), deltas);
            sample
        };
        let routes = spec.critical.iter().map(|(name, route)| {
            let samples = RouteSamples {
                candidate: tick(&route.candidate, &spec.candidate_cluster),
                stable: tick(&route.stable, &spec.stable_cluster),
            };
            (name.clone(), samples)
        });
        routes.collect()
    }
}

impl ClusterSamples {
    /// The samples of all clusters that `watched` names.
    pub(crate) fn tick<'c>(
        &mut self,
        watched: impl Iterator<Item = &'c str>,
        scrapes: &Scrapes,
        settings: &Settings,
    ) -> BTreeMap<String, Sample> {
        let mut before = std::mem::take(&mut self.clusters);
        let mut samples = BTreeMap::new();
        for name in watched {
            let mut deltas = before.remove(name).unwrap_or_default();
            samples.insert(name.to_owned(), deltas.tick(name, scrapes, settings, None));
            self.clusters.insert(name.to_owned(), deltas);
        }
        samples
    }

    /// Begins the counters of a cluster anew.
    pub(crate) fn forget(&mut self, cluster: &str) {
        self.clusters.remove(cluster);
    }
}
