//! What people and gates said about the next step, as it is stored.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::Moment;

/// What people and gates said about the next step. It ends when the share changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StepApproval {
    /// Since when only a person holds the step.
    pub ready: Option<Moment>,
    /// The person who let it go on.
    pub approved: Option<Approval>,
    /// Whether a person was called because of a guardrail.
    pub guardrail: bool,
    /// Since when only gates hold the step. They are asked from then on.
    pub asks_gates: Option<Moment>,
    /// Whether a person was called because they did not open.
    pub gates_called: bool,
    /// What they said.
    pub gates: GateAnswers,
    /// Whether only the other releases of its group hold the step.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_group: bool,
}

/// A person's word on a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Approval {
    /// Who approved it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// When.
    pub since: Moment,
}

/// What a gate said.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GateAnswer {
    /// Whether the step may be taken.
    pub is_open: bool,
    /// Why, in the words of the address or the person.
    pub reason: String,
    /// The person who opened it by hand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// When.
    pub at: Moment,
}

/// The answers for the next step, by gate.
pub(super) type GateAnswers = BTreeMap<String, GateAnswer>;
