//! What is known of the traffic: the outcomes that filters report, the statistics that Envoys push or that their admin
//! addresses or a Prometheus have, and the values of guardrails. Nothing here decides.

mod blind_spots;
pub(crate) mod cluster_traffic;
pub mod collector;
mod counter_deltas;
mod envoy_set;
mod envoy_stats;
pub mod guardrails;
pub mod outcomes;
mod prometheus;
mod promql;
pub mod pushed;
pub(crate) mod samples;
pub(crate) mod scrape;
pub(crate) mod unseen;
mod wanted;

pub use envoy_stats::pushed_filter;
pub(crate) use envoy_stats::{ClusterReader, Statistic};
pub use wanted::serving_clusters;
pub(crate) use wanted::wanted_statistics;
