//! Reads the counters of one Envoy from its admin address. Measured with Envoy 1.40: every answered request
//! raises `upstream_rq_completed`, and every 5xx raises `upstream_rq_5xx`, also after a route timeout (504),
//! a reset or a refused connection (503). After the head, a timeout or a reset raises only its own counter, which
//! overlaps with the 5xx. A failed gRPC call is a 200 in these counters; its status is counted if Envoy has the
//! filter `grpc_stats`. An attempt that Envoy repeats is counted below `retry.` only, and here as a request that failed,
//! whatever its status: otherwise a candidate that fails behind retries would look well.
//!
//! The answer is read as text, line by line: it has a quarter of the size of JSON, and only the clusters of the policy
//! stay in memory.

mod cluster;
mod filter;
mod grpc;
mod routes;
mod statistic;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ombre_delivery::envoys::stat_name;
use ombre_delivery::policies::hosts::{HOST_GAUGES, HostGauges};
use ombre_release::duration::{Millis, Moment};
use ombre_release::samples::{Bin, Histogram};
use ombre_runtime::http_clients::address::admin_endpoint;
use ombre_runtime::http_clients::body::{BodyError, get, send};
use ombre_runtime::http_clients::stream::lines;
use reqwest::{Client, Url};
use serde::Deserialize;

use super::scrape::{EnvoyScrape, Scrape, ScrapeRequest, SourceScrapes};
pub use cluster::ClusterReader;
pub(super) use cluster::Origin;
pub use filter::pushed_filter;
use filter::{escaped, filter, filter_of};
use routes::RouteReader;
pub use statistic::Statistic;
pub(super) use statistic::endings;

/// How long Envoy has to answer.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(2);
/// 5,000 clusters with 40 buckets each take 7 MB, and Envoy may have more clusters than the policy.
const SIZE_LIMIT: usize = 64 << 20;
/// Envoy reads 60 KiB of headers. With a longer URL the counters of all clusters are asked for.
const LONGEST_URL: usize = 48 << 10;

const REQUESTS: &str = "upstream_rq_completed";
const ERRORS: &str = "upstream_rq_5xx";
/// Every attempt, and those that are waited for. What is in neither of these nor answered was given up by its client.
const BEGUN: &str = "upstream_rq_total";
const ACTIVE: &str = "upstream_rq_active";
const LATENCY: &str = "upstream_rq_time";
/// The statuses that are read one by one, beside their classes.
pub(super) const STATUSES: &str = "101|304|401|403|404|429";
/// gRPC calls by their status: `cluster.<name>.grpc.<status>`, or `grpc.<service>.<method>.<status>` where Envoy counts each
/// method. Those that ended well (0) or were cancelled by the client (1) are left out.
const GRPC: &str = ".grpc.";
pub(super) const GRPC_STATUSES: &str = "[2-9]|1[0-6]";
/// The counters of attempts that Envoy repeated are `cluster.<name>.retry.<counter>`.
const RETRY: &str = ".retry";
/// Seconds since the start, updated with every flush. 0 before the first flush.
pub(super) const UPTIME: &str = "server.uptime";
/// Always there. The sink filters of earlier releases drop it, and so it shows which counters a push can have.
pub(super) const LIVE: &str = "server.live";

/// The counter of `http.<stat_prefix>` for requests whose cluster Envoy does not have. They count nowhere else.
const NO_CLUSTER: &str = ".no_cluster";

/// Why there is no scrape.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error("the response is not Envoy's list of statistics")]
    Answer,
    #[error("`{0}` has a value that is not a count")]
    Malformed(String),
}

/// What `/server_info` says of an Envoy.
#[derive(Deserialize)]
struct ServerInfo {
    node: Node,
}

#[derive(Deserialize)]
struct Node {
    #[serde(default)]
    id: String,
}

/// What was read until now of an answer, or of statistics that an Envoy pushed.
pub(super) struct StatsReader {
    /// The clusters that are asked for, by their names in statistics. `None` until a statistic shows that the Envoy has one.
    clusters: HashMap<String, Option<ClusterReader>>,
    pub(super) origin: Origin,
    uptime: Option<u64>,
    no_cluster: Option<u64>,
    routes: RouteReader,
    hosts: HostGauges,
    /// The name of the histogram whose values come next.
    histogram: Option<String>,
}

/// Asks the Envoy with this admin address for the counters of a request, and for its name if that is not known. The
/// name stays unknown where only `/stats` may be read.
///
/// # Errors
/// When the answer is late, too large, or not a list of statistics.
pub(super) async fn read(
    client: &Client,
    admin: &Url,
    request: &ScrapeRequest,
    mut node: Option<String>,
    now: Moment,
) -> Result<SourceScrapes, FetchError> {
    if node.is_none() {
        node = node_id(client, admin).await.ok();
    }
    let answer = send(client.get(stats_url(admin, request))).await?;
    let mut reader = StatsReader::new(request);
    lines(answer, SIZE_LIMIT, |line| reader.take(line)).await?;
    let untimed = reader.untimed();
    let scrape = reader.finish(now)?;
    let problem = scrape.problem(request, untimed);
    let envoy = EnvoyScrape {
        name: String::new(),
        node,
        scrape: Some(Arc::new(scrape)),
    };
    Ok(SourceScrapes {
        envoys: vec![envoy],
        problem,
        ..SourceScrapes::default()
    })
}

async fn node_id(client: &Client, admin: &Url) -> Result<String, FetchError> {
    let body = get(client, admin_endpoint(admin, "/server_info"), SIZE_LIMIT).await?;
    let info: ServerInfo = serde_json::from_slice(&body).map_err(|_| FetchError::Answer)?;
    Ok(info.node.id)
}

/// The URL for the counters of these clusters and routes.
fn stats_url(admin: &Url, request: &ScrapeRequest) -> Url {
    let more = format!("|{HOST_GAUGES}{}", routes::filter(&request.routes));
    let url = filtered(admin, &filter(&request.clusters, &more));
    match url.as_str().len() > LONGEST_URL {
        true => filtered(
            admin,
            &filter_of(".+", &format!("|{HOST_GAUGES}|vhost\\..+\\.route\\..+")),
        ),
        false => url,
    }
}

fn filtered(admin: &Url, filter: &str) -> Url {
    let mut url = admin_endpoint(admin, "/stats");
    // Without `usedonly`, an idle cluster has the value 0 and an unknown one is absent. These must stay
    // distinguishable.
    url.query_pairs_mut()
        .append_pair("histogram_buckets", "detailed")
        .append_pair("filter", filter);
    url
}

impl StatsReader {
    pub(super) fn new(request: &ScrapeRequest) -> Self {
        let clusters = request.clusters.iter();
        Self {
            clusters: clusters.map(|name| (stat_name(name), None)).collect(),
            origin: Origin::Scraped,
            uptime: None,
            no_cluster: None,
            routes: RouteReader::new(Arc::clone(&request.routes)),
            histogram: None,
            hosts: HostGauges::default(),
        }
    }

    /// Takes a line: `name: value`, or the name of a histogram with a colon. The lines after the latter begin with two
    /// spaces: `totals=0.25,0.01:7, 3,0.1:1` has the lower edge, the width and the count of each bin since the start.
    fn take(&mut self, line: &[u8]) -> Result<(), FetchError> {
        let line = str::from_utf8(line).map_err(|_| FetchError::Answer)?;
        if let Some(values) = line.strip_prefix("  ") {
            let name = self.histogram.as_deref().ok_or(FetchError::Answer)?;
            let Some(totals) = values.strip_prefix("totals=") else {
                return Ok(());
            };
            let name = name.to_owned();
            return self.latencies(&name, || histogram(totals));
        }
        if let Some(name) = line.strip_suffix(':') {
            self.is_timed(name);
            self.histogram = Some(name.to_owned());
            return Ok(());
        }
        self.histogram = None;
        let (name, value) = line.rsplit_once(": ").ok_or(FetchError::Answer)?;
        self.counter(name, value.parse().ok())
    }

    /// Takes the latencies since the start, if they are those of a cluster that is asked for.
    pub(super) fn latencies(
        &mut self,
        name: &str,
        read: impl FnOnce() -> Option<Histogram>,
    ) -> Result<(), FetchError> {
        let read = || read().ok_or_else(|| FetchError::Malformed(name.to_owned()));
        match place(name) {
            Some((cluster, LATENCY)) => {
                if let Some(cluster) = self.cluster(cluster) {
                    cluster.latency = Some(read()?);
                }
                Ok(())
            }
            Some(_) => Ok(()),
            None => self.routes.latency(name, read),
        }
    }

    fn is_timed(&mut self, histogram: &str) {
        if let Some((cluster, LATENCY)) = place(histogram)
            && let Some(cluster) = self.cluster(cluster)
        {
            cluster.latency.get_or_insert_default();
        }
    }

    /// What is wrong when a cluster has no histogram: without latencies nothing proves a candidate fast enough. Envoy makes
    /// it with the first answer of the cluster.
    pub(super) fn untimed(&self) -> Option<String> {
        // Without the counters of early endings, a cluster whose answers all break off looks the same.
        if self.origin == Origin::PushedInPart && self.first(|it| it.latency.is_some()).is_some() {
            return None;
        }
        let cluster = self.first(ClusterReader::lacks_latencies)?;
        Some(format!(
            "`cluster.{cluster}.{LATENCY}` is missing, so releases cannot advance: does `stats_config` exclude it?"
        ))
    }

    /// Takes a counter or a gauge. `None` is a value that is not a count.
    pub(super) fn counter(&mut self, name: &str, value: Option<u64>) -> Result<(), FetchError> {
        self.hosts.take(name, value);
        if name == UPTIME {
            self.uptime = value;
            return Ok(());
        }
        if name.starts_with("http.") && name.ends_with(NO_CLUSTER) {
            self.no_cluster = value.map(|value| self.no_cluster.unwrap_or(0).saturating_add(value));
            return Ok(());
        }
        let Some((cluster, which)) = place(name) else {
            return self.routes.count(name, value);
        };
        if which == LATENCY {
            // `No recorded values`.
            self.is_timed(name);
            return Ok(());
        }
        // A cluster may itself be called `<name>.retry` or `<name>.grpc`.
        let (cluster, statistic) = if self.clusters.contains_key(cluster) {
            (cluster, Statistic::named(which))
        } else if let (Some(cluster), REQUESTS) = (cluster.strip_suffix(RETRY), which) {
            (cluster, Some(Statistic::Retries))
        } else if let (Ok(status), Some(cluster)) = (which.parse(), self.called_by_grpc(name)) {
            (cluster, Some(Statistic::Calls(status)))
        } else {
            return Ok(());
        };
        if let (Some(cluster), Some(statistic)) = (self.cluster(cluster), statistic) {
            let value = value.ok_or_else(|| FetchError::Malformed(name.to_owned()))?;
            cluster.add(statistic, value);
        }
        Ok(())
    }

    /// The reader of a cluster that the Envoy has, if it is asked for.
    fn cluster(&mut self, name: &str) -> Option<&mut ClusterReader> {
        Some(self.clusters.get_mut(name)?.get_or_insert_default())
    }

    /// The cluster of a counter of gRPC calls. Both its name and that of the service may contain `.grpc.`.
    fn called_by_grpc<'n>(&self, counter: &'n str) -> Option<&'n str> {
        let name = counter.strip_prefix("cluster.")?;
        let splits = name.rmatch_indices('.');
        let splits = splits.filter_map(|(at, _)| name.split_at_checked(at));
        let mut clusters = splits.filter_map(|(it, rest)| rest.starts_with(GRPC).then_some(it));
        clusters.find(|cluster| self.clusters.contains_key(*cluster))
    }

    /// The first such cluster by name, so that a problem reads the same in each tick.
    fn first(&self, is_such: impl Fn(&ClusterReader) -> bool) -> Option<&String> {
        let clusters = self.clusters.iter();
        let such = clusters.filter(|(_, cluster)| cluster.as_ref().is_some_and(&is_such));
        such.map(|(name, _)| name).min()
    }

    /// The counters, which were read at this time.
    pub(super) fn finish(self, at: Moment) -> Result<Scrape, FetchError> {
        // An Envoy that pushes reads its counters in no order.
        if self.origin == Origin::Scraped
            && let Some(cluster) = self.first(ClusterReader::has_more_errors_than_requests)
        {
            return Err(FetchError::Malformed(format!("cluster.{cluster}.{ERRORS}")));
        }
        let clusters = self.clusters.into_iter();
        let clusters = clusters.filter_map(|(name, cluster)| Some((name, cluster?)));
        Ok(Scrape {
            at,
            age: Millis::ZERO,
            hosts: self.hosts.finish(),
            uptime: self.uptime,
            no_cluster: self.no_cluster,
            clusters: ClusterReader::finish_all(clusters.collect(), self.origin),
            routes: self.routes.finish(),
        })
    }
}

/// Splits `cluster.<name>.<counter>`. The name may contain dots.
fn place(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix("cluster.")?.rsplit_once('.')
}

/// Reads `0.25,0.01:7, 3,0.1:1`. Edges and widths are in milliseconds.
fn histogram(totals: &str) -> Option<Histogram> {
    let bins = totals.split(", ").filter(|bin| !bin.is_empty());
    let bins = bins.map(|bin| {
        let (place, count) = bin.split_once(':')?;
        let (lower, width) = place.split_once(',')?;
        let (lower, width) = (micros(lower.parse().ok()?)?, micros(width.parse().ok()?)?);
        Some((Bin { lower, width }, count.parse().ok()?))
    });
    bins.collect()
}

/// Whole microseconds. `None` for an impossible latency.
pub(super) fn micros(millis: f64) -> Option<u64> {
    let micros = (millis * 1000.0).round();
    (0.0..1e15).contains(&micros).then_some(micros as u64)
}

#[cfg(test)]
mod tests;
