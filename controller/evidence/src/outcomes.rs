//! What filters report of their requests. For each Envoy one source counts: its filter if that reports, else its
//! statistics.

mod envoys;
mod failures;
mod inbox;
mod lanes;
mod misroutes;
mod reporters;
mod rows;

pub use failures::FailuresByEnvoy;
pub use inbox::OutcomeInbox;
pub(super) use lanes::{LaneEvidence, LaneTallies, append};
pub use misroutes::{MISROUTE_TIMEOUT, Misroutes};
pub use reporters::Reported;
pub(super) use reporters::Reporters;
pub(super) use rows::ReleaseTallies;

#[cfg(test)]
mod tests;
