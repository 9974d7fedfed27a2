//! Gates: addresses that have a word on steps.

use std::collections::BTreeMap;

use ombre_release::duration::Millis;
use ombre_release::machine::OnError;
use schemars::JsonSchema;
use serde::Deserialize;

/// An address that is asked before or after something. It opens with an answer of 2xx.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawGate {
    /// Its name, unique in the service.
    pub name: String,
    /// The `http` or `https` address, which gets a POST request.
    pub url: String,
    /// What waits for it. Default: the steps that name it.
    pub before: Option<GateBefore>,
    /// After what it is asked, too.
    pub after: Option<GateAfter>,
    /// How long an answer may take. Default: 10s.
    pub timeout: Option<Millis>,
    /// The status codes that open it, between 200 and 299. Flagger uses `[200, 201, 202]`. Default: every 2xx.
    pub opens_on: Option<Vec<u16>>,
    /// What it means that there is no answer. Default: `hold`.
    #[serde(default)]
    pub on_error: OnError,
    /// The `namespace` in the request. Default: `default`.
    pub namespace: Option<String>,
    /// The `metadata` in the request.
    #[serde(default)]
    pub metadata: BTreeMap<String, String>,
}

/// What waits for a gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GateBefore {
    /// The first users of a new candidate.
    Rollout,
    /// Each step.
    Step,
    /// The last step.
    Promote,
    /// A rollback: it is asked as long as the candidate gets more users, and the candidate rolls back when it opens.
    FailBack,
}

/// After what a gate is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GateAfter {
    /// After a rollback: the candidate gets no users again until it opens.
    FailBack,
}
