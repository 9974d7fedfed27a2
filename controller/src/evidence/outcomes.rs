//! What filters report of their requests. For each Envoy one source counts: its filter if that reports, else its
//! statistics.

mod envoys;
mod failures;
mod inbox;
mod lanes;
mod misroutes;
mod reporters;
mod rows;

pub(crate) use failures::FailuresByEnvoy;
pub(crate) use inbox::OutcomeInbox;
pub(crate) use lanes::Omissions;
pub(super) use lanes::{LaneEvidence, LaneTallies, append};
pub(crate) use misroutes::{Detour, MISROUTE_TIMEOUT, Misroutes};
pub(crate) use reporters::Reported;
pub(super) use reporters::Reporters;
pub(super) use rows::ReleaseTallies;

#[cfg(test)]
mod tests;
