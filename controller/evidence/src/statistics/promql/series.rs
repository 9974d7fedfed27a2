//! The series of an answer, read one by one, so that the answer is never in memory as a whole.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::statistics::envoy_stats::{Statistic, micros};

/// What the names of all series of clusters begin with.
pub(super) const OF_CLUSTER: &str = "envoy_cluster_";
/// All requests.
pub(super) const REQUESTS: &str = "envoy_cluster_upstream_rq_completed";
/// Requests by the first digit of their status.
pub(super) const CLASSES: &str = "envoy_cluster_upstream_rq_xx";
/// Attempts that Envoy repeated, which the two above lack.
pub(super) const RETRIES: &str = "envoy_cluster_retry_upstream_rq_completed";
/// Requests by their status, in the label [`STATUS`].
pub(super) const STATUSES: &str = "envoy_cluster_upstream_rq";
pub(super) const STATUS: &str = "envoy_response_code";
/// Every attempt, and those that are waited for.
pub(super) const BEGUN: &str = "envoy_cluster_upstream_rq_total";
pub(super) const ACTIVE: &str = "envoy_cluster_upstream_rq_active";
/// gRPC calls by their status, which ends the name. Envoy counts them with the filter `grpc_stats`.
pub(super) const GRPC: &str = "envoy_cluster_grpc_";
/// Histograms of latencies.
pub(super) const BUCKETS: &str = "envoy_cluster_upstream_rq_time_bucket";
/// Seconds since the Envoy's start.
pub(super) const UPTIME: &str = "envoy_server_uptime";

/// What the names of all series of routes begin with.
pub(super) const ROUTE: &str = "envoy_vhost_route_upstream_rq";
/// The label with the name of a route.
pub(super) const ROUTE_LABEL: &str = "envoy_route";

const CLUSTER: &str = "envoy_cluster_name";
const VIRTUAL_HOST: &str = "envoy_virtual_host";
const CLASS: &str = "envoy_response_code_class";
const EDGE: &str = "le";
/// What the labels begin with that have a part of the name of a gRPC method.
const METHOD: &str = "envoy_grpc_bridge_";
/// Larger integers are not exact in the floating point numbers of the API.
const LARGEST: f64 = 9_007_199_254_740_992.0;

/// The labels that identify an Envoy: all but those of its counters.
pub(super) type EnvoyLabels = BTreeMap<String, String>;

/// The counters of each Envoy. They are collected one by one, so that the answer is never in memory as a whole.
#[derive(Default)]
pub(super) struct Counters(pub(super) BTreeMap<EnvoyLabels, Vec<Counter>>);

#[derive(Deserialize)]
struct Series {
    metric: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<Value>,
}

/// A time in seconds, and the count then; `None` for an impossible one.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct Value(
    pub(super) f64,
    #[serde(deserialize_with = "count")] pub(super) Option<u64>,
);

/// One counter of an Envoy, with its values, oldest first.
pub(super) struct Counter {
    pub(super) kind: Kind,
    pub(super) of: Counted,
    pub(super) values: Vec<Value>,
}

/// Whose requests a counter counts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Counted {
    /// Those of the cluster with this name.
    Cluster(String),
    /// Those of the critical route with this name, in all virtual hosts.
    Route(String),
}

/// What a counter counts.
#[derive(PartialEq, Eq)]
pub(super) enum Kind {
    Count(Statistic),
    /// Requests up to this latency in microseconds; `None` for an impossible one.
    Bucket(Option<u64>),
    Uptime,
    /// It shows only that what it counts is there.
    Other,
}

impl<'de> Deserialize<'de> for Counters {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for Counters {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of series")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(series) = list.next_element::<Series>()? {
            self.add(series);
        }
        Ok(self)
    }
}

impl Counters {
    fn add(&mut self, series: Series) {
        let Series {
            mut metric,
            mut values,
        } = series;
        let mut label = |name: &str| metric.remove(name).unwrap_or_default();
        let (class, status, upper) = (label(CLASS), label(STATUS), label(EDGE));
        let (cluster, route, name) = (label(CLUSTER), label(ROUTE_LABEL), label("__name__"));
        // Labels like `__type__` and `__unit__` describe the series, and not its Envoy.
        metric.retain(|it, _| {
            !(it == VIRTUAL_HOST || it.starts_with("__") || it.starts_with(METHOD))
        });
        let of_route = name.strip_prefix(ROUTE);
        let count = |statistic: Option<Statistic>| statistic.map_or(Kind::Other, Kind::Count);
        let kind = match of_route.unwrap_or(&name) {
            "_completed" => Kind::Count(Statistic::Requests),
            "_xx" | CLASSES => count(class.parse().ok().map(Statistic::Class)),
            "_retry" | RETRIES => Kind::Count(Statistic::Retries),
            "_timeout" => Kind::Count(Statistic::Interrupted),
            "" | STATUSES => count(status.parse().ok().map(Statistic::Status)),
            "_time_bucket" | BUCKETS => Kind::Bucket(edge(&upper)),
            UPTIME => Kind::Uptime,
            name => count(of_cluster(name)),
        };
        let of = match of_route {
            Some(_) => Counted::Route(route),
            None => Counted::Cluster(cluster),
        };
        values.shrink_to_fit();
        let counter = Counter { kind, of, values };
        self.0.entry(metric).or_default().push(counter);
    }
}

/// What a series of a cluster counts, if its name alone says so.
fn of_cluster(name: &str) -> Option<Statistic> {
    match name.strip_prefix(GRPC) {
        Some(method) => Some(Statistic::Calls(method.rsplit('_').next()?.parse().ok()?)),
        None => Statistic::named(name.strip_prefix(OF_CLUSTER)?),
    }
}

/// Reads a count, which is a text. `None` for an impossible value.
fn count<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let value: Option<f64> = String::deserialize(deserializer)?.parse().ok();
    let value = value.filter(|value| (0.0..=LARGEST).contains(value) && value.fract() == 0.0);
    Ok(value.map(|value| value as u64))
}

/// The upper edge of a bucket in microseconds. Its text is in milliseconds.
fn edge(text: &str) -> Option<u64> {
    match text {
        "+Inf" => Some(u64::MAX),
        _ => text.parse().ok().and_then(micros),
    }
}
