//! Shipping builds, judging them and rolling them back.

mod applications;
mod approvals;
mod critical;
mod decisions;
mod guardrails;
mod interruptions;
mod messages;
mod outcomes;
mod protection;
mod ramps;
mod record_simulate;
mod shadow;
pub(crate) mod shipping;
mod statistics;
mod sync_log;
mod takeover;
