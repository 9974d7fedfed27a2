//! Which clusters the Envoys have, and which of them have a healthy host. It covers all clusters, also those that no policy
//! names yet: the next policy may give one of them users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ombre_kubernetes::status::Fault;
use ombre_language::policy::{Health, Hosts, Policy};
use ombre_language::problem::Problem;
use ombre_plan::share::Share;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{PodState, ReleaseSpec};
use ombre_release::machine::HostStatus;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

/// The statistics that [`HostGauges`] reads, as a regular expression.
pub const HOST_GAUGES: &str = r"cluster\..+\.(membership_(total|healthy)|upstream_(cx|rq_pending|rq_active)_overflow)|listener_manager\.workers_started";
/// 0 until Envoy has initialized its clusters and takes requests. A push leaves it out until then.
const WORKERS_STARTED: &str = "listener_manager.workers_started";
/// 2 or 3 until then. Envoy sets it at each flush, so it is current only in a push.
const STATE: &str = "server.state";
/// A cluster is named as full for this long after its last overflow.
const FULL_FOR: Millis = Millis::from_secs(60);

/// What is known of hosts, from all sources.
#[derive(Clone, Debug, Default)]
pub struct KnownHosts {
    /// What each Envoy has reported last. Empty where no statistics are read.
    pub envoys: BTreeMap<u64, Arc<EnvoyHosts>>,
    pub mesh: Arc<MeshState>,
    /// By service, the largest share for which the candidate of a workload has ready pods.
    pub capacities: BTreeMap<String, Share>,
    /// By service, what the pods of a workload are ready for.
    pub pods: BTreeMap<String, PodState>,
    /// By the key of a cluster, when an Envoy last found it full.
    pub overflows: BTreeMap<u32, Moment>,
    /// By service, a larger share that an operator has asked for.
    pub requested: BTreeMap<String, Share>,
}

/// What the objects of a mesh show. Empty without a mesh.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MeshState {
    /// For each inspected service, what keeps its requests from following the filter.
    pub faults: BTreeMap<String, Option<Fault>>,
    /// By cluster, whether it has a ready endpoint.
    pub endpoints: BTreeMap<String, bool>,
}

/// The clusters of one Envoy, sorted by key. Names would take several times the memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EnvoyHosts {
    clusters: Vec<(u32, Membership)>,
    /// How many requests have met a circuit breaker of each cluster, where any has.
    #[serde(skip)]
    pub overflows: BTreeMap<u32, u64>,
}

/// The gauges of one Envoy while they are read.
#[derive(Default)]
pub struct HostGauges {
    clusters: Vec<(u32, Membership)>,
    overflows: BTreeMap<u32, u64>,
    is_starting: bool,
}

/// The hosts of a cluster, the worst news first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Membership {
    Empty,
    Unhealthy,
    /// Or it has hosts, and a sink filter drops `membership_healthy`.
    Healthy,
}

impl HostGauges {
    /// Takes a statistic, if it is one of these gauges.
    pub fn take(&mut self, name: &str, value: Option<u64>) {
        self.is_starting |= matches!(
            (name, value),
            (WORKERS_STARTED, Some(0)) | (STATE, Some(2 | 3))
        );
        let place = name.strip_prefix("cluster.");
        let Some(((cluster, gauge), value)) = place.and_then(|it| it.rsplit_once('.')).zip(value)
        else {
            return;
        };
        let membership = match (gauge, value) {
            (
                "upstream_cx_overflow"
                | "upstream_rq_pending_overflow"
                | "upstream_rq_active_overflow",
                1..,
            ) => {
                let sum = self.overflows.entry(key(cluster)).or_default();
                *sum = sum.saturating_add(value);
                return;
            }
            ("membership_total", 0) => Membership::Empty,
            ("membership_healthy", 0) => Membership::Unhealthy,
            ("membership_total" | "membership_healthy", _) => Membership::Healthy,
            _ => return,
        };
        self.clusters.push((key(cluster), membership));
    }

    /// Nothing is known of an Envoy that is starting: its gauges are 0 until discovery and the first health checks end.
    pub fn finish(mut self) -> Arc<EnvoyHosts> {
        if self.is_starting {
            return Arc::default();
        }
        self.clusters.sort_unstable();
        self.clusters.dedup_by_key(|(key, _)| *key);
        self.clusters.shrink_to_fit();
        Arc::new(EnvoyHosts {
            clusters: self.clusters,
            overflows: self.overflows,
        })
    }
}

impl EnvoyHosts {
    fn get(&self, key: u32) -> Option<Membership> {
        let at = self
            .clusters
            .binary_search_by_key(&key, |(key, _)| *key)
            .ok()?;
        self.clusters.get(at).map(|(_, membership)| *membership)
    }
}

impl KnownHosts {
    /// Takes the newest report of each Envoy.
    pub fn follow(&mut self, envoys: BTreeMap<u64, Arc<EnvoyHosts>>, now: Moment) {
        self.overflows.retain(|_, at| now.since(*at) < FULL_FOR);
        for (id, before) in &self.envoys {
            let counts = envoys.get(id).into_iter().flat_map(|it| &it.overflows);
            let risen = counts.filter(|(key, count)| Some(*count) > before.overflows.get(key));
            self.overflows.extend(risen.map(|(key, _)| (*key, now)));
        }
        self.envoys = envoys;
    }

    /// What to say of each version whose cluster is full, with the file that names it.
    pub fn full_clusters<'p>(&self, policy: &'p Policy) -> BTreeSet<(&'p str, String)> {
        let named = policy
            .named_clusters()
            .filter(|_| !self.overflows.is_empty());
        let full = named.filter(|(.., cluster)| self.overflows.contains_key(&key(cluster)));
        BTreeSet::from_iter(full.map(|(file, _, cluster)| {
            let text = format!(
                "the cluster `{cluster}` is full, so requests wait or get 503: find out why so many are open, add Envoys, or raise its `circuit_breakers`"
            );
            (file, text)
        }))
    }

    /// By service, what is known of the hosts of its candidate under this policy.
    pub fn of<'r, S: AsRef<str>>(
        &self,
        policy: &Policy,
        releases: impl IntoIterator<Item = (S, &'r ReleaseSpec)>,
    ) -> BTreeMap<String, HostStatus> {
        let declared = declared(policy);
        let known = releases.into_iter().filter_map(|(service, spec)| {
            let hosts = self.status(
                clusters(spec),
                declared.get(&*spec.candidate_cluster).copied(),
            );
            let routes = self
                .mesh
                .faults
                .get(service.as_ref())
                .map(|fault| match fault {
                    Some(_) => HostStatus::NoCluster,
                    None => HostStatus::Available,
                });
            let status = hosts.max(routes)?;
            Some((service.as_ref().to_owned(), status))
        });
        known.collect()
    }

    /// What keeps the requests of a service from following the filter.
    pub fn fault(&self, service: &str) -> Option<&Fault> {
        self.mesh.faults.get(service)?.as_ref()
    }

    /// For the cluster of each lane and of its default version, whether it is known to lack hosts or to have some.
    pub fn lacking<'p>(&self, policy: &'p Policy) -> BTreeMap<&'p str, Option<bool>> {
        let lanes = policy.lanes();
        let mut pairs = lanes
            .flat_map(|it| {
                [
                    (it.cluster, it.default_cluster),
                    (it.default_cluster, it.default_cluster),
                ]
            })
            .peekable();
        let declared = pairs.peek().map(|_| declared(policy)).unwrap_or_default();
        let known = pairs.map(|pair| {
            let status = self.status(pair, declared.get(pair.0).copied());
            (pair.0, status.map(HostStatus::is_missing))
        });
        known.collect()
    }

    /// The worst that any Envoy reports of the first cluster, if it has the second. `declared` are the hosts of a cluster that Envoys get with the policy.
    fn status(
        &self,
        (candidate, stable): (&str, &str),
        declared: Option<&Hosts>,
    ) -> Option<HostStatus> {
        if let Some(Hosts::Endpoints(all)) = declared
            && all.iter().all(|it| it.health != Health::Healthy)
        {
            return Some(HostStatus::NoEndpoint);
        }
        let listed = self.mesh.endpoints.get(candidate).map(|is_ready| {
            if *is_ready {
                HostStatus::Available
            } else {
                HostStatus::NoHealthyHost
            }
        });
        let (candidate, stable) = (key(candidate), key(stable));
        let reported = self.envoys.values().filter_map(|envoy| {
            match (envoy.get(candidate), declared) {
                // The cluster or its endpoints are on their way.
                (None, Some(_)) | (Some(Membership::Empty), Some(Hosts::Endpoints(_))) => None,
                // An Envoy that has neither version does not serve this service.
                (None, None) => envoy.get(stable).map(|_| HostStatus::NoCluster),
                (Some(Membership::Healthy), _) => Some(HostStatus::Available),
                (Some(_), _) => Some(HostStatus::NoHealthyHost),
            }
        });
        reported.chain(listed).max()
    }

    /// The services whose candidate is known to have no host.
    pub(super) fn hostless(&self, policy: &Policy) -> BTreeSet<String> {
        let known = self.of(policy, &policy.releases()).into_iter();
        let missing = known.filter(|(_, status)| status.is_missing());
        missing.map(|(service, _)| service).collect()
    }

    /// One warning for each version whose cluster an Envoy is known to lack.
    pub(super) fn warnings(&self, policy: &Policy) -> Vec<Problem> {
        let envoys = || {
            self.envoys
                .values()
                .filter(|envoy| !envoy.clusters.is_empty())
        };
        if !policy.clusters().is_empty() || envoys().next().is_none() {
            return Vec::new();
        }
        let specs = policy.releases();
        let lacked = specs.values();
        let lacked =
            lacked.filter(|spec| self.status(clusters(spec), None) == Some(HostStatus::NoCluster));
        let lacked: BTreeSet<&str> = lacked.map(|spec| &*spec.candidate_cluster).collect();
        let missing = policy.named_clusters().filter(|(_, _, cluster)| {
            let key = key(cluster);
            lacked.contains(cluster) || envoys().all(|envoy| envoy.get(key).is_none())
        });
        let warnings = missing.map(|(file, path, cluster)| {
            let message = format!(
                "Envoy has no cluster `{cluster}`, so requests for it would get 503, or their route's fallback: add it there first, or correct the name"
            );
            Problem::of_field(file, path.to_owned(), message)
        });
        warnings.collect()
    }
}

fn declared(policy: &Policy) -> BTreeMap<&str, &Hosts> {
    let clusters = policy.clusters().iter();
    clusters.map(|it| (it.name.as_str(), &it.hosts)).collect()
}

fn clusters(spec: &ReleaseSpec) -> (&str, &str) {
    (&spec.candidate_cluster, &spec.stable_cluster)
}

/// Equal for a cluster's name and its spelling in statistics, where `:` and `://` are `_`.
fn key(cluster: &str) -> u32 {
    let words = cluster.trim_end_matches('.').split([':', '/', '_']);
    let words = words.filter(|word| !word.is_empty());
    words.fold(0, |seed, word| xxh64(word.as_bytes(), seed)) as u32
}

#[cfg(test)]
mod tests;
