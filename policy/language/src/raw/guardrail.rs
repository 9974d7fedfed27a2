//! Guardrails: values that another system measures.

use ombre_release::duration::Millis;
use ombre_release::guardrail::{OnBreach, OnMissing};
use schemars::JsonSchema;
use serde::Deserialize;

/// A value of a Prometheus, or of another store with its query API, that must keep to its limits. At least one is required.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawGuardrail {
    /// Its name, unique in the service.
    pub name: String,
    /// The query for one value. `{{service}}`, `{{version}}`, `{{cluster}}`, `{{stable}}` and `{{stable_cluster}}` are filled
    /// in.
    pub promql: String,
    /// The highest value.
    pub max: Option<f64>,
    /// The lowest value.
    pub min: Option<f64>,
    /// The highest value, as a multiple of the stable version's: the same query with its version and cluster.
    pub times_stable: Option<f64>,
    /// How long a breach must last until `on_breach` follows. The next step waits from its beginning on. Default: 1m.
    #[serde(rename = "for")]
    pub lasting: Option<Millis>,
    /// What follows: `hold` alerts an operator, `fail_back` rolls the candidate back. Default: `hold`.
    #[serde(default)]
    pub on_breach: OnBreach,
    /// What a missing value means: with `hold` the next step waits, with `ignore` it does not. Default: `hold`.
    #[serde(default)]
    pub missing: OnMissing,
}
