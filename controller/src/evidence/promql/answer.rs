//! Parses an answer of the query API to the newest scrape of each Envoy. A missing, contradictory or invalid
//! value makes the Envoy unknown, with the reason. It never counts as zero.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use ombre_release::duration::{Millis, Moment};
use ombre_release::samples::{Bin, Histogram, Statuses};
use reqwest::StatusCode;
use serde::Deserialize;

use super::series::{
    ACTIVE, BEGUN, BUCKETS, CLASSES, Counted, Counter, Counters, GRPC, Kind, REQUESTS, RETRIES,
    STATUSES, Value,
};
use crate::evidence::envoy_stats::GrpcCalls;
use crate::evidence::prometheus::RequestError;
use crate::evidence::scrape::{ClusterTotals, EnvoyScrape, Scrape, SourceScrapes};
use crate::http_clients::body::BodyError;

/// With a larger difference of the clocks, the age of samples is not known.
const AHEAD: Millis = Millis::from_secs(5);
/// Why the whole answer cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AnswerError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Body(#[from] BodyError),
    /// Perhaps a proxy has answered.
    #[error("the store answered {status}, and not as the query API of Prometheus: {source}")]
    Json {
        status: StatusCode,
        source: serde_json::Error,
    },
    #[error("the store answered {status}: {error}")]
    Refused { status: StatusCode, error: String },
    /// Some samples may be missing.
    #[error("the store warns: {0}")]
    Warned(String),
    #[error("the store answered with a `{0}` and not with a `matrix`")]
    Kind(String),
    #[error("no sample of `{REQUESTS}` in time: is Envoy scraped, and does the selector fit?")]
    Empty,
}

#[derive(Deserialize)]
struct Body {
    status: String,
    #[serde(default)]
    error: String,
    #[serde(default)]
    warnings: Vec<String>,
    data: Option<Data>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Data {
    result_type: String,
    result: Counters,
}

/// What one scrape has of a cluster.
#[derive(Default)]
struct Counts {
    requests: Option<u64>,
    /// By the first digit of the status.
    classes: BTreeMap<String, u64>,
    statuses: Statuses,
    /// Attempts that Envoy repeated.
    retries: u64,
    begun: u64,
    active: u64,
    calls: GrpcCalls,
    /// The requests up to each latency in microseconds.
    buckets: Vec<(u64, u64)>,
}

/// Why one Envoy is unknown.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("`{0}` has a value that is not a count")]
    NoCount(&'static str),
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("`{BUCKETS}` has edges or counts that do not rise")]
    Buckets,
    #[error("its samples are {0} ahead of this clock")]
    Ahead(Millis),
}

/// Parses an answer. `node_label` has the `node.id` of each Envoy, if any label has it.
///
/// # Errors
/// When nothing of it can be used.
pub(super) fn parse(
    body: impl Read,
    status: StatusCode,
    node_label: Option<&str>,
    now: Moment,
) -> Result<SourceScrapes, AnswerError> {
    let json = |source| AnswerError::Json { status, source };
    let body: Body = serde_json::from_reader(body).map_err(json)?;
    let data = match body.data {
        Some(data) if body.status == "success" && status.is_success() => data,
        _ => {
            let error = body.error.chars().take(300).collect();
            return Err(AnswerError::Refused { status, error });
        }
    };
    if let Some(warning) = body.warnings.into_iter().next() {
        return Err(AnswerError::Warned(warning));
    }
    if data.result_type != "matrix" {
        return Err(AnswerError::Kind(data.result_type));
    }
    let Counters(envoys) = data.result;
    let mut counters = envoys.values().flatten();
    if counters.all(|counter| counter.kind == Kind::Uptime) {
        return Err(AnswerError::Empty);
    }
    let mut answer = SourceScrapes::default();
    for (labels, counters) in envoys {
        answer.apart = answer.apart.max(apart(&counters));
        let name = labels.iter().map(|(name, it)| format!("{name}=\"{it}\""));
        let name = name.collect::<Vec<_>>().join(",");
        let node = node_label.and_then(|label| labels.get(label)).cloned();
        if let (Some(label), None) = (node_label, &node) {
            answer.problem = Some(format!(
                "{name}: it has no label `{label}`, which names the Envoy"
            ));
        }
        let scrape = newest(&counters, now);
        if let Err(fault) = &scrape {
            answer.problem = Some(format!("{name}: {fault}"));
        }
        let scrape = scrape.ok().map(Arc::new);
        answer.envoys.push(EnvoyScrape { name, node, scrape });
    }
    Ok(answer)
}

/// The time between the last two scrapes of an Envoy.
fn apart(counters: &[Counter]) -> Option<Millis> {
    let requests = counters
        .iter()
        .filter(|counter| counter.kind == Kind::Requests);
    let apart = requests.filter_map(|counter| match counter.values.as_slice() {
        [.., Value(before, _), Value(last, _)] => Some(Millis::new(millis(last - before))),
        _ => None,
    });
    apart.max()
}

/// The newest scrape of an Envoy.
fn newest(counters: &[Counter], now: Moment) -> Result<Scrape, Fault> {
    // All samples of a scrape have the same time. An Envoy without any of the clusters has answered too.
    let timed = counters
        .iter()
        .filter(|counter| [Kind::Requests, Kind::Uptime].contains(&counter.kind));
    let times = timed.filter_map(|counter| Some(counter.values.last()?.0));
    let scraped = times.max_by(f64::total_cmp);
    let scraped = scraped.ok_or(Fault::Missing(REQUESTS))?;
    let at = Moment::from_unix_millis(millis(scraped));
    let ahead = at.since(now);
    if ahead > AHEAD {
        return Err(Fault::Ahead(ahead));
    }
    let mut uptime = None;
    let mut all: BTreeMap<&Counted, Counts> = BTreeMap::new();
    for counter in counters {
        // A removed cluster has older samples, but none of the newest scrape.
        let mut values = counter.values.iter().rev();
        let Some(Value(_, value)) = values.find(|Value(at, _)| *at == scraped) else {
            continue;
        };
        if counter.kind == Kind::Uptime {
            uptime = *value;
            continue;
        }
        let cluster = all.entry(&counter.of).or_default();
        match &counter.kind {
            Kind::Requests => cluster.requests = Some(value.ok_or(Fault::NoCount(REQUESTS))?),
            Kind::Class(class) => {
                let value = value.ok_or(Fault::NoCount(CLASSES))?;
                cluster.classes.insert(class.clone(), value);
            }
            Kind::Retries => cluster.retries = value.ok_or(Fault::NoCount(RETRIES))?,
            Kind::Status(status) => {
                let value = value.ok_or(Fault::NoCount(STATUSES))?;
                match status.as_str() {
                    "304" => cluster.statuses.not_modified = value,
                    "401" => cluster.statuses.unauthorized = value,
                    "403" => cluster.statuses.forbidden = value,
                    "404" => cluster.statuses.not_found = value,
                    "429" => cluster.statuses.too_many = value,
                    _ => {}
                }
            }
            Kind::Begun => cluster.begun = value.ok_or(Fault::NoCount(BEGUN))?,
            Kind::Active => cluster.active = value.ok_or(Fault::NoCount(ACTIVE))?,
            Kind::Calls(status) => {
                cluster
                    .calls
                    .add(*status, value.ok_or(Fault::NoCount(GRPC))?);
            }
            Kind::Bucket(edge) => {
                let value = value.ok_or(Fault::NoCount(BUCKETS))?;
                let edge = edge.ok_or(Fault::Buckets)?;
                cluster.buckets.push((edge, value));
            }
            Kind::Uptime | Kind::Other => {}
        }
    }
    let mut scrape = Scrape {
        hosts: Default::default(),
        at,
        age: now.since(at),
        uptime,
        no_cluster: None,
        clusters: BTreeMap::new(),
        routes: BTreeMap::new(),
    };
    for (counted, counts) in all {
        match counted {
            Counted::Cluster(name) => {
                scrape.clusters.insert(name.clone(), counts.totals()?);
            }
            Counted::Route(name, _) => {
                let routes = scrape.routes.entry(name.clone()).or_default();
                routes.add(&counts.totals_of_route()?);
            }
        }
    }
    Ok(scrape)
}

impl Counts {
    fn totals(self) -> Result<ClusterTotals, Fault> {
        let requests = self.requests.ok_or(Fault::Missing(REQUESTS))?;
        // Envoy creates the counter of a class with its first answer, so that none exists without requests.
        if requests > 0 && self.classes.is_empty() {
            return Err(Fault::Missing(CLASSES));
        }
        let of = |class: &str| self.classes.get(class).copied().unwrap_or(0);
        if self.buckets.is_empty() && of("2") + of("3") > 0 {
            return Err(Fault::Missing(BUCKETS));
        }
        let answered = requests.saturating_add(self.retries);
        // Envoy writes the requests first. An error that came in between belongs to the next scrape.
        let errors = of("5").min(requests).saturating_add(self.retries);
        let open = self.begun.saturating_sub(self.active);
        let mut totals = ClusterTotals {
            requests: answered,
            errors,
            client_errors: of("4"),
            statuses: Statuses {
                redirects: of("3"),
                ..self.statuses
            },
            abandoned: open.saturating_sub(answered),
            latency: histogram(self.buckets)?,
        };
        self.calls.count_in(&mut totals);
        Ok(totals)
    }

    /// Envoy creates most counters of a route with its first answer.
    fn totals_of_route(self) -> Result<ClusterTotals, Fault> {
        let counts = Self {
            requests: self.requests.or(Some(0)),
            ..self
        };
        counts.totals()
    }
}

/// The histogram of cumulative buckets.
fn histogram(mut buckets: Vec<(u64, u64)>) -> Result<Histogram, Fault> {
    buckets.sort_unstable();
    if buckets.last().is_some_and(|(upper, _)| *upper != u64::MAX) {
        return Err(Fault::Buckets);
    }
    let mut bins = Vec::new();
    let (mut lower, mut below) = (0, 0);
    for (upper, count) in buckets {
        let inside = count.checked_sub(below).ok_or(Fault::Buckets)?;
        let width = if upper == u64::MAX { 0 } else { upper - lower };
        bins.push((Bin { lower, width }, inside));
        (lower, below) = (upper, count);
    }
    Ok(bins.into_iter().collect())
}

fn millis(seconds: f64) -> u64 {
    (seconds * 1000.0).round() as u64
}
