//! What is known of the traffic: the outcomes that filters report, the statistics that Envoys push or that their admin
//! addresses or a Prometheus have, and the values of guardrails. Nothing here decides.
#![expect(missing_docs, reason = "only the crates of one program use it")]

pub mod chains;
pub mod cluster_traffic;
pub mod collector;
pub mod guardrails;
pub mod outcomes;
mod prometheus;
pub mod samples;
pub mod split;
pub mod statistics;
mod totals;
pub mod unseen;
mod wanted;

pub use statistics::{pushed, pushed_filter};
pub use wanted::{serving_clusters, wanted_statistics};
