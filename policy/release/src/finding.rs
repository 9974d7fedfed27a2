//! What a check found. Every check returns findings of this one shape. The assessment, the holds and the controller's
//! messages fold the list, and know no check by name.

mod measure;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::triggers::Trigger;
use crate::triggers::relative::Comparison;
pub use measure::Measure;

/// A difference between the candidate and what it is compared with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Finding {
    /// The check that found it.
    pub check: Check,
    /// The requests that it is about.
    pub scope: Scope,
    /// What it asks for.
    pub level: Level,
    /// What the counted requests have in common, such as `took longer than 400ms`.
    #[schemars(with = "String")]
    pub measure: Measure,
    /// The candidate's requests.
    pub candidate: Count,
    /// The requests that they are compared with.
    pub reference: Count,
    /// Whether a fail-back would help. `None` until the check has fired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
}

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
}

/// A part of the traffic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// All compared requests.
    All,
    /// Those on the route with this name.
    Route(String),
    /// Those of the unit with this fingerprint.
    User(u32),
}

/// What a finding asks for, the mildest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Nothing.
    Clear,
    /// The ramp holds, and an alert fires.
    Hold,
    /// The release is suspect until the finding has been gone for a while.
    Suspect,
    /// The candidate fails back.
    FailBack,
}

/// How many of some requests a [`Measure`] applies to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Count {
    /// The requests that it applies to.
    pub hits: u64,
    /// All requests.
    pub trials: u64,
}

impl Finding {
    /// A finding about all requests, without numbers.
    pub(crate) fn new(check: Check, level: Level, measure: Measure) -> Self {
        Self {
            check,
            scope: Scope::All,
            level,
            measure,
            candidate: Count::default(),
            reference: Count::default(),
            comparison: None,
        }
    }

    pub(crate) fn counting(self, candidate: impl Into<Count>, reference: impl Into<Count>) -> Self {
        Self {
            candidate: candidate.into(),
            reference: reference.into(),
            ..self
        }
    }

    pub(crate) fn within(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// The same finding once its check has fired.
    pub(crate) fn fired(self, comparison: Comparison) -> Self {
        let level = match comparison {
            Comparison::Worse | Comparison::Thin => Level::FailBack,
            Comparison::Shared | Comparison::NotWorse => Level::Suspect,
            Comparison::Better => Level::Clear,
        };
        Self {
            level,
            comparison: Some(comparison),
            ..self
        }
    }

    /// Whether it holds the ramp without making the release suspect.
    #[must_use]
    pub const fn holds(&self) -> bool {
        matches!(self.level, Level::Hold)
    }
}

impl Check {
    /// The trigger that a fail-back by this check is recorded under.
    pub(crate) const fn trigger(self) -> Trigger {
        match self {
            Self::Outage => Trigger::Outage,
            Self::Sustained | Self::Latency => Trigger::Sustained,
            Self::Score => Trigger::Score,
            Self::Guardrail => Trigger::Guardrail,
            Self::Misrouted => Trigger::Misrouted,
            _ => Trigger::Drift,
        }
    }
}

impl From<(u64, u64)> for Count {
    fn from((hits, trials): (u64, u64)) -> Self {
        Self { hits, trials }
    }
}

/// Of the findings that have fired, the one with the strongest reason to move.
pub(crate) fn deciding(findings: &[Finding]) -> Option<&Finding> {
    let fired = findings
        .iter()
        .filter(|finding| finding.comparison.is_some());
    fired.min_by_key(|finding| finding.comparison)
}
