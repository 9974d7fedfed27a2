//! The names under which findings are reported, stored, accepted and disabled.
//!
//! The enum is released and exhaustive, so it gets no further variant. Several checks share a name, and a new one takes
//! the nearest: see `detect/checks.rs`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// A rule that compares the candidate with a limit or with other requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Check {
    /// Most requests fail.
    Outage,
    /// Errors or slow requests exceed their limit.
    Sustained,
    /// The weighted score is too high.
    Score,
    /// A status is more common.
    Drift,
    /// Most requests take longer.
    Latency,
    /// A guardrail is beyond its limit.
    Guardrail,
    /// Envoy sends the candidate's requests to another cluster.
    Misrouted,
    /// A route is worse.
    Route,
    /// A user's requests fail while those of others succeed.
    User,
    /// An Envoy, a zone or first visits have more errors, or all requests on top of a steady background.
    Errors,
    /// A small fraction of the requests takes much longer.
    Tail,
    /// Responses are empty, or differ in type or size.
    Shape,
    /// The candidate gets far fewer or far more requests than its share.
    Volume,
    /// Users are caught in a redirect loop.
    Loop,
    /// Requests got worse with the last step.
    Baseline,
    /// The stable version serves the requests in doubt for a while.
    Test,
}

impl Check {
    /// Whether `degrade.disable` can name it. The triggers have settings of their own.
    #[must_use]
    pub const fn is_optional(self) -> bool {
        !matches!(
            self,
            Self::Outage
                | Self::Sustained
                | Self::Score
                | Self::Drift
                | Self::Guardrail
                | Self::Misrouted
        )
    }
}
