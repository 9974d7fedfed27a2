//! What is known of the traffic: the outcomes that filters report, the statistics that Envoys push or that their admin
//! addresses or a Prometheus have, and the values of guardrails. Nothing here decides.

pub(crate) mod chains;
pub(crate) mod cluster_traffic;
pub(crate) mod collector;
pub(crate) mod guardrails;
pub(crate) mod outcomes;
mod prometheus;
pub(crate) mod samples;
pub(crate) mod source;
pub(crate) mod split;
pub(crate) mod statistics;
mod totals;
pub(crate) mod unseen;
mod wanted;

pub(crate) use statistics::{pushed, pushed_filter};
pub(crate) use wanted::serving_clusters;
pub(crate) use wanted::wanted_statistics;
