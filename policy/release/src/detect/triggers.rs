//! The rules that ask for a fail-back, and the comparison with the stable version that must agree.
//! Each is a pure function that returns all of its numbers and whether it holds at this judgement.

pub mod drift;
pub mod outage;
pub mod relative;
pub mod score;
pub mod sustained;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantNames};

/// A rule over evidence that asks for a fail-back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[derive(Display, IntoStaticStr, VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum Trigger {
    /// Most requests fail.
    Outage,
    /// Clients get many more answers with 4xx than from the stable version.
    Drift,
    /// Errors or slow requests stay above their limit for some time.
    Sustained,
    /// The weighted score of traffic, latency and errors is too high.
    Score,
    /// A value that another system measures is beyond its limit.
    Guardrail,
    /// Envoy sends the candidate's requests to another cluster.
    Misrouted,
    /// A fault ended when the stable version served the requests in doubt.
    Test,
}

#[cfg(test)]
mod tests;
