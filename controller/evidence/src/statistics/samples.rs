//! From counters to the samples of a release, and of each cluster with a breaker.

use std::collections::BTreeMap;

use ombre_plan::share::Share;
use ombre_release::fleet::{Member, ReleaseSamples, ReleaseSpec, RouteSamples};
use ombre_release::samples::Sample;
use ombre_release::settings::Settings;

use super::blind_spots::{self, Copies};
use super::counter_deltas::CounterDeltas;
use super::scrape::{Reading, Scrapes};

/// The counters of both versions of a release.
#[derive(Clone, Default)]
pub(crate) struct ReleaseStatistics {
    candidate: CounterDeltas,
    stable: CounterDeltas,
    clusters: (String, String),
    /// The counters of critical routes, by their names in statistics.
    routes: BTreeMap<String, CounterDeltas>,
    copies: Copies,
}

/// The counters of the clusters that have a breaker.
#[derive(Default)]
pub struct ClusterSamples {
    clusters: BTreeMap<String, CounterDeltas>,
}

impl ReleaseStatistics {
    pub(crate) fn count_copies(&mut self, shadow: Share, tick: &ReleaseSamples, scrapes: &Scrapes) {
        self.copies = self.copies.after(shadow, tick, scrapes);
    }

    pub(crate) fn blind_spot(&self, member: &Member) -> Option<String> {
        blind_spots::sentence(member, self.copies, &self.candidate, &self.routes)
    }

    pub(crate) fn tick(&mut self, spec: &ReleaseSpec, scrapes: &Scrapes) -> ReleaseSamples {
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

/// The number of Envoys whose counters may have requests of this release.
pub(crate) fn envoys_serving(spec: &ReleaseSpec, scrapes: &Scrapes) -> usize {
    let clusters = [&spec.stable_cluster, &spec.candidate_cluster];
    let may_serve = |reading: &&Reading| match reading {
        Reading::Read(scrape) => clusters.iter().any(|name| scrape.cluster(name).is_some()),
        Reading::Missing => true,
        Reading::Left => false,
    };
    scrapes.values().filter(may_serve).count()
}

impl ClusterSamples {
    /// The samples of all clusters that `watched` names.
    pub fn tick<'c>(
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
    pub fn forget(&mut self, cluster: &str) {
        self.clusters.remove(cluster);
    }
}
