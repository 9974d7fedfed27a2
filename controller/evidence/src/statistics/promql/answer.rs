//! Parses an answer of the query API to the newest complete scrape of each Envoy. A missing, contradictory or invalid
//! value makes the Envoy unknown, with the reason. It never counts as zero.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use ombre_release::duration::{Millis, Moment};
use ombre_release::samples::{Bin, Histogram};
use ombre_runtime::http_clients::body::{BodyError, excerpt_of};
use reqwest::StatusCode;
use serde::Deserialize;

use super::complete::{self, CompleteScrape};
use super::series::{BUCKETS, CLASSES, Counted, Counter, Counters, Kind, REQUESTS, Value};
use crate::prometheus::{RequestError, is_about_data};
use crate::statistics::envoy_stats::{ClusterReader, Origin, Statistic};
use crate::statistics::scrape::{ClusterTotals, EnvoyScrape, Scrape, SourceScrapes};

/// With a larger difference of the clocks, the age of samples is not known.
const AHEAD: Millis = Millis::from_secs(5);
/// The bytes of an error that are read.
const LONGEST_ERROR: u64 = 64 << 10;

/// Why the whole answer cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AnswerError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Body(#[from] BodyError),
    /// Perhaps a proxy has answered.
    #[error("the store returned {status}, which is not a Prometheus query response: {source}")]
    Json {
        status: StatusCode,
        source: serde_json::Error,
    },
    #[error("the store returned {status}: {error}")]
    Refused { status: StatusCode, error: String },
    #[error("the store returned {status}, which is not a Prometheus query response: {body}")]
    Failed { status: StatusCode, body: String },
    #[error(
        "the store returned {status}: {body}; pass credentials with `--evidence-token-file`, `--evidence-password-file` or `--evidence-headers-file`"
    )]
    Denied { status: StatusCode, body: String },
    #[error("the store returned a partial result (`isPartial`)")]
    Partial,
    /// Some samples may be missing.
    #[error("the store warns: {0}")]
    Warned(String),
    #[error("the store returned a `{0}` instead of a `matrix`")]
    Kind(String),
    #[error("no recent sample of `{REQUESTS}`: is Envoy scraped, and does the selector match?")]
    Empty,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    status: String,
    #[serde(default)]
    error: String,
    #[serde(default)]
    warnings: Vec<String>,
    /// What VictoriaMetrics says in place of a warning.
    #[serde(default)]
    is_partial: bool,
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
    reader: ClusterReader,
    /// The requests up to each latency in microseconds.
    buckets: BTreeMap<u64, u64>,
}

/// Why one Envoy is unknown.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("a series of `{0}` has a value that is not a count")]
    NoCount(String),
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error(
        "`{BUCKETS}` is missing: keep the classic buckets in the store (`always_scrape_classic_histograms`), and `upstream_rq_time` in Envoy's `stats_config`"
    )]
    NoBuckets,
    #[error(
        "none of its recent scrapes has all series: is remote write behind, or dropping samples?"
    )]
    Incomplete,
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
    if !status.is_success() {
        return Err(refusal(body, status));
    }
    let json = |source| AnswerError::Json { status, source };
    let body: Body = serde_json::from_reader(body).map_err(json)?;
    let data = match body.data {
        Some(data) if body.status == "success" => data,
        _ => {
            let error = excerpt_of(body.error.as_bytes());
            return Err(AnswerError::Refused { status, error });
        }
    };
    if let Some(warning) = body.warnings.into_iter().find(|it| is_about_data(it)) {
        return Err(AnswerError::Warned(excerpt_of(warning.as_bytes())));
    }
    if body.is_partial {
        return Err(AnswerError::Partial);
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
    for (labels, mut counters) in envoys {
        complete::forget_before_restart(&mut counters);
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

/// Why the store refused, in its own words.
fn refusal(body: impl Read, status: StatusCode) -> AnswerError {
    let mut text = Vec::new();
    // What has arrived of a body that breaks off is still worth showing.
    let _ = body.take(LONGEST_ERROR).read_to_end(&mut text);
    let error = serde_json::from_slice::<Body>(&text).ok();
    let body = excerpt_of(error.as_ref().map_or(&text, |it| it.error.as_bytes()));
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => AnswerError::Denied { status, body },
        _ if error.is_some() => AnswerError::Refused {
            status,
            error: body,
        },
        _ => AnswerError::Failed { status, body },
    }
}

/// The time between the last two scrapes of an Envoy.
fn apart(counters: &[Counter]) -> Option<Millis> {
    let requests = counters
        .iter()
        .filter(|counter| counter.kind == Kind::Count(Statistic::Requests));
    let apart = requests.filter_map(|counter| match counter.values.as_slice() {
        [.., Value(before, _), Value(last, _)] => Some(Millis::new(millis(last - before))),
        _ => None,
    });
    apart.max()
}

/// The newest complete scrape of an Envoy.
fn newest(counters: &[Counter], now: Moment) -> Result<Scrape, Fault> {
    let times = complete::scrape_times(counters);
    let last = times.first().ok_or(Fault::Missing(REQUESTS))?;
    let ahead = Moment::from_unix_millis(millis(*last)).since(now);
    if ahead > AHEAD {
        return Err(Fault::Ahead(ahead));
    }
    let CompleteScrape { at, late } =
        complete::newest(counters, &times).ok_or(Fault::Incomplete)?;
    let mut uptime = None;
    let mut all: BTreeMap<&Counted, Counts> = BTreeMap::new();
    for counter in counters {
        let mut values = counter.values.iter().rev();
        match values.find(|Value(time, _)| *time == at) {
            Some(Value(_, value)) if counter.kind == Kind::Uptime => uptime = *value,
            Some(Value(_, value)) => all.entry(&counter.of).or_default().add(counter, *value)?,
            None => {}
        }
    }
    let (mut clusters, mut routes) = (Vec::new(), BTreeMap::new());
    for (counted, counts) in all {
        match counted {
            Counted::Cluster(_) if counts.reader.heads.is_none() => {
                return Err(Fault::Missing(REQUESTS));
            }
            Counted::Cluster(name) => clusters.push((name.clone(), counts.checked(counted)?)),
            // Envoy creates most counters of a route with its first answer.
            Counted::Route(name) => {
                routes.insert(
                    name.clone(),
                    counts.checked(counted)?.finish(Origin::Scraped),
                );
            }
        }
    }
    let mut clusters = ClusterReader::finish_all(clusters, Origin::Scraped);
    for counted in late {
        match counted {
            Counted::Cluster(name) => clusters.insert(name.clone(), ClusterTotals::late()),
            Counted::Route(name) => routes.insert(name.clone(), ClusterTotals::late()),
        };
    }
    let at = Moment::from_unix_millis(millis(at));
    Ok(Scrape {
        hosts: Default::default(),
        at,
        age: now.since(at),
        uptime,
        no_cluster: None,
        clusters,
        routes,
    })
}

impl Counts {
    fn add(&mut self, counter: &Counter, value: Option<u64>) -> Result<(), Fault> {
        let (Counted::Cluster(name) | Counted::Route(name)) = &counter.of;
        let value = value.ok_or_else(|| Fault::NoCount(name.clone()));
        match counter.kind {
            Kind::Count(statistic) => self.reader.add(statistic, value?),
            Kind::Bucket(edge) => {
                let count = self.buckets.entry(edge.ok_or(Fault::Buckets)?).or_default();
                *count = count.saturating_add(value?);
            }
            Kind::Uptime | Kind::Other => {}
        }
        Ok(())
    }

    /// The counters with their latencies, if the store has kept all series.
    fn checked(self, of: &Counted) -> Result<ClusterReader, Fault> {
        let mut reader = self.reader;
        if reader.lacks_classes() {
            return Err(Fault::Missing(CLASSES));
        }
        if !self.buckets.is_empty() {
            reader.latency = Some(histogram(self.buckets)?);
        }
        // A route has no counter of answers that broke off, which have no latency either.
        match matches!(of, Counted::Cluster(_)) && reader.lacks_latencies() {
            true => Err(Fault::NoBuckets),
            false => Ok(reader),
        }
    }
}

/// The histogram of cumulative buckets.
fn histogram(buckets: BTreeMap<u64, u64>) -> Result<Histogram, Fault> {
    if !buckets.contains_key(&u64::MAX) {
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
