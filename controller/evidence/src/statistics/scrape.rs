//! What the samplers read: the cumulative counters of each Envoy, as it pushes them, or as its admin address or
//! Prometheus has them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ombre_delivery::envoys::stat_name;
use ombre_delivery::policies::hosts::EnvoyHosts;
use ombre_release::duration::{Millis, Moment};
use ombre_release::samples::{Histogram, Statuses};
use serde::{Deserialize, Serialize};

/// The counters of one Envoy at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrape {
    /// When the counters were read.
    pub at: Moment,
    /// How old they were when they arrived here.
    pub age: Millis,
    /// Seconds since the Envoy's start, if known. A smaller number than before means a restart.
    pub uptime: Option<u64>,
    /// How many requests were answered with 503 because Envoy lacks their cluster, if known.
    pub no_cluster: Option<u64>,
    /// The counters of each cluster, by its name in Envoy's statistics.
    pub clusters: BTreeMap<String, ClusterTotals>,
    /// The counters of each critical route at each version, such as `purchases@v2`. Their requests count in the clusters
    /// too.
    pub routes: BTreeMap<String, ClusterTotals>,
    /// The hosts of all its clusters. `pushed/wire.rs` forwards them.
    #[serde(skip)]
    pub hosts: Arc<EnvoyHosts>,
}

impl Scrape {
    /// The counters of a cluster, by its name in the policy.
    pub fn cluster(&self, name: &str) -> Option<&ClusterTotals> {
        self.clusters.get(&stat_name(name))
    }

    /// Adds critical routes without requests, which an Envoy that pushes leaves out. A route has none where its cluster has
    /// none, and it is counted where the same route of another version is.
    pub(crate) fn add_idle_routes(&mut self, wanted: &BTreeMap<String, String>) {
        let name = |route: &str| route.rsplit_once('@').map(|(name, _)| name.to_owned());
        let counted: BTreeSet<String> = self.routes.keys().filter_map(|it| name(it)).collect();
        for (route, cluster) in wanted {
            let is_counted = name(route).is_some_and(|name| counted.contains(&name));
            let cluster = self.cluster(cluster);
            if cluster.is_some_and(|cluster| cluster.requests == 0 || is_counted) {
                self.routes.entry(route.clone()).or_default();
            }
        }
    }

    /// The first thing that is wrong with counters that come from Envoy itself. `untimed` names missing latencies.
    pub fn problem(&self, request: &ScrapeRequest, untimed: Option<String>) -> Option<String> {
        self.lacks_candidate(&request.releases)
            .or_else(|| self.flawed())
            .or(untimed)
            .or_else(|| self.uncounted(&request.routes))
    }

    /// What is wrong when this Envoy has the stable version's cluster and not the candidate's. `releases` has both of each
    /// release, the candidate's first.
    pub(crate) fn lacks_candidate(&self, releases: &[(String, String)]) -> Option<String> {
        let has = |cluster: &str| self.cluster(cluster).is_some();
        let (missing, _) = releases
            .iter()
            .find(|(candidate, stable)| has(stable) && !has(candidate))?;
        Some(format!(
            "the Envoy has no cluster `{missing}`: requests for it get 503"
        ))
    }

    /// What is wrong when the counters of a cluster or a critical route cannot be used.
    pub(crate) fn flawed(&self) -> Option<String> {
        let mut all = self.clusters.iter().chain(&self.routes);
        all.find_map(|(name, totals)| match totals.flaw()? {
            Flaw::NoClasses => Some(format!(
                "`{name}` has responses but none of the counters `upstream_rq_2xx` to `upstream_rq_5xx`, so its errors are unknown: remove them from the exclusions in `stats_config`"
            )),
            Flaw::NoAnswers => Some(format!(
                "`{name}` gets requests and `upstream_rq_completed` counts none, so their outcome is unknown: remove `dynamic_stats: false` from the router, or the exclusion from `stats_config`"
            )),
            Flaw::Late => None,
        })
    }

    /// What is wrong when this Envoy serves a version and does not count one of its critical routes. `wanted` has their
    /// names in statistics, each with the version's cluster.
    pub fn uncounted(&self, wanted: &BTreeMap<String, String>) -> Option<String> {
        let mut wanted = wanted.iter();
        let (route, _) = wanted.find(|(route, cluster)| {
            self.cluster(cluster).is_some() && !self.routes.contains_key(*route)
        })?;
        Some(format!(
            "the critical route `{route}` is not counted, so releases cannot advance: only Envoys over xDS count it, so remove `critical` or `evidence.source: statistics`"
        ))
    }
}

/// The counters of one cluster or critical route, cumulative since the Envoy's start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterTotals {
    /// Requests that were answered, by the upstream or by Envoy in its place.
    pub requests: u64,
    /// Answers with 5xx, which include timeouts and resets before the head.
    pub errors: u64,
    /// Answers with 4xx.
    pub client_errors: u64,
    /// Some of the answers that are no errors, by status.
    pub statuses: Statuses,
    /// Requests without an answer that are not waited for any more. It may be a few too high or too low, because Envoy
    /// does not read its counters all at once.
    pub abandoned: u64,
    /// The latencies of the answers that came from the upstream.
    pub latency: Histogram,
    /// `None` when a controller of an earlier release has read the counters. Controllers forward it in a way of its own.
    #[serde(skip)]
    pub signs: Option<Signs>,
}

/// What other counters say of the same requests, cumulative too. One request may be in several of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Signs {
    /// Answers with 5xx, and attempts that Envoy repeated.
    pub server_errors: u64,
    /// gRPC calls that the server failed.
    pub failed_calls: u64,
    /// Attempts that timed out or that the upstream cut off. After the head Envoy counts no 5xx for them.
    pub broken: u64,
    /// Answers in no class of statuses. Like the next one, it may be a few too high or too low.
    pub unclassified: u64,
    /// Attempts that ended early without being broken: the client left, or the counter that would tell is missing.
    pub unfinished: u64,
    /// Answers beyond the attempts that have ended: Envoy wrote them itself, without reaching a host.
    pub unsent: u64,
    /// Why none of the counters can be used.
    pub flaw: Option<Flaw>,
}

/// Why the counters of a cluster or a route are unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flaw {
    /// Answers are counted, but not by their status.
    NoClasses,
    /// Attempts are counted, but not their answers.
    NoAnswers,
    /// The store does not have the samples of this scrape yet.
    Late,
}

impl ClusterTotals {
    /// Counters that the store does not have yet.
    pub fn late() -> Self {
        let signs = Signs {
            flaw: Some(Flaw::Late),
            ..Signs::default()
        };
        Self {
            signs: Some(signs),
            ..Self::default()
        }
    }

    pub fn flaw(&self) -> Option<Flaw> {
        self.signs?.flaw
    }
}

/// What a sampler is asked for.
#[derive(Clone, Debug, Default)]
pub struct ScrapeRequest {
    /// The clusters.
    pub clusters: Arc<Vec<String>>,
    /// The critical routes at each version, by their names in statistics, each with the version's cluster.
    pub routes: Arc<BTreeMap<String, String>>,
    /// The clusters of the candidate and of the stable version of each release.
    pub releases: Arc<Vec<(String, String)>>,
    /// Whether a release needs the route statistics of Envoys whose filter reports.
    pub beside_reports: bool,
    /// The time between two requests.
    pub interval: Millis,
    /// The age from which counters are not used.
    pub stale: Millis,
}

/// What a source has of one Envoy.
#[derive(Clone, Debug)]
pub(crate) struct EnvoyScrape {
    /// Does not change, and no other Envoy of the source has it.
    pub name: String,
    /// Its `node.id`, if known.
    pub node: Option<String>,
    /// Its counters, if they can be used.
    pub scrape: Option<Arc<Scrape>>,
}

/// The answer of one source.
#[derive(Debug, Default)]
pub(crate) struct SourceScrapes {
    /// The Envoys.
    pub envoys: Vec<EnvoyScrape>,
    /// Why some counters cannot be used.
    pub problem: Option<String>,
    /// The longest time between the last two scrapes of an Envoy, if another program scrapes them.
    pub apart: Option<Millis>,
}

/// An Envoy that is scraped. Numbers are never reused: counters of two Envoys are never compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TargetId(pub u64);

/// What a tick has of an Envoy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Its newest counters, which may be those of the last tick.
    Read(Arc<Scrape>),
    /// It serves, and its counters are missing.
    Missing,
    /// It has left, or another source has its counters. It may come back.
    Left,
}

/// The Envoys of the last minute.
pub type Scrapes = BTreeMap<TargetId, Reading>;
