//! What reports show beside the samples of a release. No rule reads these, but its messages name them.

use ombre_plan::share::Share;

/// The requests for one version that have reached another cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Detour {
    /// The service.
    pub service: String,
    /// The version that they were meant for.
    pub version: String,
    /// Empty if the filter does not say.
    pub cluster: String,
}

/// The requests that a verdict cannot vouch for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Omissions {
    /// Those of the candidate whose failure or refusal was put down to their lane.
    pub excused: u64,
}

/// A split that does not follow the share.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SkewedSplit {
    /// The candidate's share.
    pub share: Share,
    /// The candidate's part of the requests.
    pub received: f64,
}
