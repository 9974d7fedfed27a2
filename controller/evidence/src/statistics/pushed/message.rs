//! Reads a message of Envoy's OTLP sink: the statistics of one Envoy at one moment, cumulative since its start.

use ombre_release::duration::Moment;
use ombre_release::samples::{Bin, Histogram};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, HistogramDataPoint, Metric, NumberDataPoint, number_data_point,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use serde::{Deserialize, Serialize};

use super::export::ExportRequest;
use crate::statistics::envoy_stats::{FetchError, LIVE, Origin, StatsReader, UPTIME, micros};
use crate::statistics::scrape::{Scrape, ScrapeRequest};

/// The attribute of the resource that names the Envoy.
pub(super) const NODE: &str = "node";
/// `node.id`s are not longer.
const LONGEST_NODE: usize = 256;
/// The characters that are kept of the reason for a refusal, which may quote the message.
const LONGEST_REASON: usize = 400;
/// A gauge that every cluster has.
const HOSTS: &str = ".membership_total";

/// The statistics of one Envoy.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PushedScrape {
    #[serde(with = "super::wire")]
    pub(super) scrape: Scrape,
    /// When the Envoy started, by its own clock, in nanoseconds since the Unix epoch. Unknown before its first request.
    pub(super) started: Option<u64>,
    /// What is missing.
    pub(super) problem: Option<String>,
}

/// Why a message is refused. Each says what to change in the configuration of the sink.
#[derive(Debug, thiserror::Error)]
pub(super) enum MessageError {
    #[error(
        "no resource has the attribute `{NODE}`, or it is not a `node.id`: add the static resource detector with it"
    )]
    Nameless,
    #[error(
        "`{0}` is a delta: remove `report_counters_as_deltas` and `report_histograms_as_deltas`"
    )]
    Delta(String),
    #[error("`{0}` lacks the name of its cluster: set `use_tag_extracted_name: false` in the sink")]
    TagExtracted(String),
    #[error("`{0}` has a prefix: remove `prefix` in the sink")]
    Prefixed(String),
    #[error("its statistics arrive in parts: remove `max_data_points_per_request` in the sink")]
    Split,
    #[error("{0}: send OTLP, as `envoy.stat_sinks.open_telemetry` does")]
    Damaged(#[from] prost::DecodeError),
    #[error(transparent)]
    Statistic(#[from] FetchError),
}

impl PushedScrape {
    /// What stands for a refused message, so that the status names the Envoy and the reason.
    pub(super) fn refused(error: &MessageError, at: Moment) -> Self {
        let scrape = Scrape {
            at,
            ..Scrape::default()
        };
        Self {
            scrape,
            started: None,
            problem: Some(error.to_string().chars().take(LONGEST_REASON).collect()),
        }
    }

    /// Every other problem is that of a cluster.
    pub(super) fn is_refused(&self) -> bool {
        self.problem.is_some() && self.scrape.clusters.is_empty() && self.scrape.routes.is_empty()
    }
}

/// The `node.id` of the Envoy that sent a message.
///
/// # Errors
/// When it has none.
pub(super) fn node(message: &ExportRequest) -> Result<&str, MessageError> {
    let node = message
        .resources()
        .find_map(name)
        .ok_or(MessageError::Nameless)?;
    let is_name = (1..=LONGEST_NODE).contains(&node.len()) && !node.chars().any(char::is_control);
    is_name.then_some(node).ok_or(MessageError::Nameless)
}

fn name(resource: &Resource) -> Option<&str> {
    let mut attributes = resource.attributes.iter();
    let node = attributes.find(|attribute| attribute.key == NODE)?;
    match node.value.as_ref()?.value.as_ref()? {
        Value::StringValue(node) => Some(node),
        _ => None,
    }
}

/// The counters of what is asked for, which arrived at this time.
///
/// # Errors
/// When they are no cumulative counts, or not under their full names.
pub(super) fn read(
    message: &ExportRequest,
    request: &ScrapeRequest,
    at: Moment,
) -> Result<PushedScrape, MessageError> {
    let mut reader = StatsReader::new(request);
    reader.origin = Origin::PushedInPart;
    let mut started = None;
    for metric in message.metrics() {
        let Metric { name, data, .. } = metric?;
        match data {
            Some(Data::Sum(sum)) => {
                is_cumulative(&name, sum.aggregation_temporality)?;
                if let Some(point) = sum.data_points.first() {
                    started = Some(point.start_time_unix_nano);
                    reader.counter(&name, count(point))?;
                }
            }
            Some(Data::Gauge(gauge)) => {
                has_full_name(&name)?;
                if name == LIVE {
                    reader.origin = Origin::Pushed;
                }
                if let Some(point) = gauge.data_points.first() {
                    reader.counter(&name, count(point))?;
                }
            }
            Some(Data::Histogram(histogram)) => {
                is_cumulative(&name, histogram.aggregation_temporality)?;
                if let Some(point) = histogram.data_points.first() {
                    started = Some(point.start_time_unix_nano);
                    reader.latencies(&name, || latencies(point))?;
                }
            }
            _ => {}
        }
    }
    let untimed = reader.untimed();
    let mut scrape = reader.finish(at)?;
    scrape.add_idle_routes(&request.routes);
    Ok(PushedScrape {
        problem: scrape.problem(request, untimed),
        scrape,
        started,
    })
}

/// Checks the gauges that every Envoy has.
fn has_full_name(gauge: &str) -> Result<(), MessageError> {
    let is_prefixed = match gauge.strip_suffix(HOSTS) {
        Some("cluster") => return Err(MessageError::TagExtracted(gauge.to_owned())),
        Some(cluster) => !cluster.starts_with("cluster.") && cluster.contains(".cluster"),
        None => gauge
            .strip_suffix(UPTIME)
            .is_some_and(|it| it.ends_with('.')),
    };
    match is_prefixed {
        true => Err(MessageError::Prefixed(gauge.to_owned())),
        false => Ok(()),
    }
}

fn is_cumulative(name: &str, temporality: i32) -> Result<(), MessageError> {
    match temporality == AggregationTemporality::Cumulative as i32 {
        true => Ok(()),
        false => Err(MessageError::Delta(name.to_owned())),
    }
}

fn count(point: &NumberDataPoint) -> Option<u64> {
    match point.value? {
        number_data_point::Value::AsInt(count) => u64::try_from(count).ok(),
        number_data_point::Value::AsDouble(_) => None,
    }
}

/// Envoy's buckets have upper bounds in milliseconds. The last one has none.
fn latencies(point: &HistogramDataPoint) -> Option<Histogram> {
    if point.bucket_counts.len() != point.explicit_bounds.len() + 1 {
        return None;
    }
    let mut bins = Vec::new();
    let mut lower = 0;
    let bounds = point.explicit_bounds.iter().map(Some).chain([None]);
    for (bound, count) in bounds.zip(&point.bucket_counts) {
        let upper = bound.map_or(Some(lower), |bound| micros(*bound))?;
        let width = upper.checked_sub(lower)?;
        if *count > 0 {
            bins.push((Bin { lower, width }, *count));
        }
        lower = upper;
    }
    Some(bins.into_iter().collect())
}

#[cfg(test)]
mod tests;
