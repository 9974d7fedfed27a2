//! What holds a release, and what its triggers, guardrails and checks see, each with its sentence.

use std::borrow::Cow;

use ombre_release::duration::Moment;
use ombre_release::guardrail::GuardrailStatus;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schemas;

/// What holds a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HoldView {
    /// Its name, as in `held_by`.
    #[schema(value_type = String)]
    pub by: Cow<'static, str>,
    /// What it means, and what ends it.
    pub text: String,
    /// Whether it lasts until a person does something.
    pub needs_person: bool,
    /// Since when, in Unix milliseconds. `null` when the release does not keep that.
    #[schema(value_type = Option<u64>)]
    pub since: Option<Moment>,
}

/// A trigger and what it sees.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TriggerView {
    /// Its name.
    #[schema(value_type = String)]
    pub trigger: Cow<'static, str>,
    /// What it sees now, and when it would fire.
    pub text: String,
    /// What it sees as a fraction of its limit: it fires when this stays at 1 or above. `null` when it cannot fire now.
    pub level: Option<f64>,
}

/// A guardrail and what it measures.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GuardrailView {
    /// Name, value and limits.
    #[serde(flatten)]
    #[schema(value_type = schemas::GuardrailStatus)]
    pub status: GuardrailStatus,
    /// The same in a sentence.
    pub text: String,
    /// Why there is no value, in the words of the store.
    pub problem: Option<String>,
}

/// One detail of the evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DetailView {
    /// What it is about: `latency`, `failures`, `route`, `user`, `misrouted`, `not compared`, or the name of another check.
    #[schema(value_type = String)]
    pub topic: Cow<'static, str>,
    /// What is known.
    pub text: String,
    /// Whether it holds the ramp.
    pub holds: bool,
}
