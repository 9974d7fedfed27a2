//! The stages of a release, as the terminal and the console draw them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The stages that a build takes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Stages {
    /// The shares of its ramp in percent, from the policy's weight on.
    pub shares: Vec<f64>,
    /// Whether a watch follows its promotion.
    pub has_watch: bool,
    /// Whether it is then deployed to home.
    pub has_home: bool,
    /// Whether its users are returning there. The release's own share is then that of home.
    pub is_returning: bool,
    /// Whether it has passed at its cap, and home is being deployed to.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rolling: bool,
    /// The rest of the ramp and the watch, or of the return. `null` without a deadline.
    pub left_ms: Option<u64>,
}
