//! The fallback for Envoys whose filter does not report: cumulative counters that they push, or that their admin address
//! or a Prometheus has. `Statistics` reads them, and `ReleaseStatistics` is the `Source` that turns them into
//! the rows of a release.
//!
//! Pushed statistics arrive over OTLP on the delivery port, which avoids a second set of certificates. Envoy's metrics
//! service cannot filter per sink.

mod blind_spots;
mod counter_deltas;
mod envoy_set;
mod envoy_stats;
mod poller;
mod promql;
pub mod pushed;
mod samples;
pub mod scrape;
mod sources;

pub use envoy_stats::{ClusterReader, Statistic, pushed_filter};
pub use samples::ClusterSamples;
pub(super) use samples::{ReleaseStatistics, envoys_serving};
pub use scrape::{Reading, ScrapeRequest, Scrapes};
pub(super) use sources::Statistics;
