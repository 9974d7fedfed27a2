//! Reads the counters of many Envoys from Prometheus, or another store with its query API. The query returns
//! raw samples of the last seconds instead of rates: the cumulative counters of each Envoy with the times of
//! their scrapes. Restarts, old samples and histograms can thus be handled as for a single Envoy.

mod answer;
mod complete;
mod series;

use std::io::BufReader;

use ombre_delivery::envoys::stat_name;
use ombre_release::duration::{Millis, Moment};
use ombre_runtime::http_clients::stream::parsed;

use super::envoy_stats::{GRPC_STATUSES, STATUSES, endings};
use super::scrape::{Scrape, ScrapeRequest, SourceScrapes};
use crate::prometheus::Prometheus;
pub(super) use answer::AnswerError;

/// One Envoy with 5,000 clusters and 40 buckets takes 70 MB, as do 2,000 Envoys with two clusters and 13 buckets. Of the
/// labels only one set for each Envoy stays in memory.
const SIZE_LIMIT: usize = 192 << 20;

/// A client of the query API.
#[derive(Debug)]
pub(super) struct PromqlClient {
    prometheus: Prometheus,
    selector: String,
    node_label: Option<String>,
}

impl PromqlClient {
    /// Queries it for the Envoys that `selector` selects. `node_label` has the `node.id` of each.
    pub(super) fn new(prometheus: Prometheus, selector: &str, node_label: Option<String>) -> Self {
        Self {
            prometheus,
            selector: selector.to_owned(),
            node_label,
        }
    }

    /// Asks for the counters of the clusters.
    ///
    /// # Errors
    /// When the answer is late, too large, incomplete or an error.
    pub(super) async fn read(
        &self,
        request: &ScrapeRequest,
        now: Moment,
    ) -> Result<SourceScrapes, AnswerError> {
        let query = query(request, &self.selector);
        let response = self.prometheus.query(&query).await?;
        let status = response.status();
        let label = self.node_label.clone();
        let parse = move |body| answer::parse(BufReader::new(body), status, label.as_deref(), now);
        let mut answer = parsed(response, SIZE_LIMIT, parse).await??;
        if answer.problem.is_none() {
            let mut scrapes = answer.envoys.iter().filter_map(|it| it.scrape.as_deref());
            let problem = scrapes.find_map(|scrape| problem(scrape, request));
            answer.problem = problem.or_else(|| too_rare(&answer, request.interval));
        }
        Ok(answer)
    }
}

/// What is wrong with the counters of an Envoy. Envoy takes what follows a dot in a name for a part of the metric's name.
fn problem(scrape: &Scrape, request: &ScrapeRequest) -> Option<String> {
    let mut clusters = request.clusters.iter().map(|name| stat_name(name));
    let dotted = clusters.find(|name| name.contains('.') && !scrape.clusters.contains_key(name));
    let dotted = dotted.map(|name| {
        format!("the cluster `{name}` has no series, because its name has a dot: rename it")
    });
    let uncounted = || {
        let missing = scrape.uncounted(&request.routes)?;
        Some(format!(
            "{missing}; if Envoy has that route, remove the dots from the `name` of its virtual host, which change the names of its series"
        ))
    };
    scrape.flawed().or(dotted).or_else(uncounted)
}

/// The query for the samples of the last `stale` of every counter. One query for all of them, so that they
/// come from the same scrapes.
fn query(request: &ScrapeRequest, selector: &str) -> String {
    let clusters = escaped(request.clusters.iter().map(|name| stat_name(name)));
    let (requests, classes, buckets) = (series::REQUESTS, series::CLASSES, series::BUCKETS);
    let (retries, statuses) = (series::RETRIES, series::STATUSES);
    let (uptime, begun, active) = (series::UPTIME, series::BEGUN, series::ACTIVE);
    let calls = format!("{}(.+_)?({GRPC_STATUSES})", series::GRPC);
    let endings = format!("{}{}", series::OF_CLUSTER, endings());
    // Other series have no such label.
    let codes = format!(r#"{}=~"|{STATUSES}""#, series::STATUS);
    let (mut more, mut routes) = (String::new(), String::new());
    if !request.routes.is_empty() {
        more = format!(
            "|{}(|_total|_completed|_xx|_retry|_timeout|_time_bucket)",
            series::ROUTE
        );
        let names = escaped(request.routes.keys().cloned());
        routes = format!(r#",{}=~"{names}""#, series::ROUTE_LABEL);
    }
    let comma = if selector.is_empty() { "" } else { "," };
    let millis = request.stale.get();
    format!(
        r#"{{__name__=~"{requests}|{classes}|{statuses}|{retries}|{begun}|{active}|{endings}|{calls}|{buckets}|{uptime}{more}",envoy_cluster_name=~"{clusters}",{codes}{routes}{comma}{selector}}}[{millis}ms]"#
    )
}

/// These names as a regular expression in a string literal. It also matches the empty name: series of routes have no
/// cluster, series of clusters no route, and the uptime neither.
fn escaped(names: impl Iterator<Item = String>) -> String {
    let mut escaped = String::new();
    for name in names {
        escaped.push('|');
        for sign in name.chars() {
            match sign {
                // Escaped once for the regular expression and once for the string literal.
                '"' => escaped.push_str(r#"\""#),
                '\\' => escaped.push_str(r"\\\\"),
                '_' => escaped.push('_'),
                sign if sign.is_ascii_punctuation() => {
                    escaped.push_str(r"\\");
                    escaped.push(sign);
                }
                sign => escaped.push(sign),
            }
        }
    }
    escaped
}

/// Why most ticks would find no new sample, if so. Scrapes and ticks are not synchronised, so that one sample
/// for each tick is not enough; a fifth is allowed for jitter.
fn too_rare(answer: &SourceScrapes, interval: Millis) -> Option<String> {
    let apart = answer.apart?;
    (apart.get() * 5 > interval.get() * 6).then(|| {
        let enough = apart.saturating_mul(2);
        format!(
            "Envoys are scraped every {apart} and `evidence.interval` is {interval}: scrape more often, or set it to {enough}"
        )
    })
}

#[cfg(test)]
mod tests;
