//! What filters measure of experiments: which units were exposed, which of them reached a goal, and how the requests of
//! each group ended. An [`Observer`] collects that, and an [`ObservationReport`] carries it to the controller.

mod observations;
mod observer;
mod report;

pub use crate::measuring::{
    MeasuredExperiment, Participation, RouteGoal, Stratum, Tracking, UnitKey,
};
pub use observations::{BUCKETS, GroupCounts, Observations, Sighted, Sighting};
pub use observer::Observer;
pub use report::{ObservationError, ObservationReport};

/// The most groups of an experiment that is measured.
pub const MAX_GROUPS: usize = 32;

#[cfg(all(test, not(target_arch = "wasm32")))]
mod tests;
