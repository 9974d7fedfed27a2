//! The goals of an experiment.

use ombre_release::duration::Millis;
use schemars::JsonSchema;
use serde::Deserialize;

/// Something that units do, by which groups are compared. It has either `route` or `event`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawGoal {
    /// The name, unique in the experiment.
    pub name: String,
    /// A request to this route of the service reaches the goal.
    pub route: Option<String>,
    /// With `route`: a class of statuses such as `2xx`, or one status. Default: `2xx`.
    #[schemars(extend("type" = ["string", "integer"]))]
    pub status: Option<String>,
    /// An event of this name reaches the goal. Applications post events to the controller.
    pub event: Option<String>,
    /// What is measured of each unit.
    #[serde(default)]
    pub value: GoalValue,
    /// Which direction is an improvement.
    #[serde(default)]
    pub better: Better,
    /// With `count` or `sum`: the most that one unit adds, so that an outlier cannot hide the result.
    pub cap: Option<f64>,
    /// How long after its first exposure a unit can reach this goal. Default: the experiment's.
    pub conversion_window: Option<Millis>,
}

/// What a goal measures of each unit.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum GoalValue {
    /// Whether it reached the goal.
    #[default]
    Conversion,
    /// How often it reached the goal.
    Count,
    /// The sum of the values of its events.
    Sum,
}

/// The direction in which a goal improves.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Better {
    /// More is better, as for purchases.
    #[default]
    Higher,
    /// Less is better, as for cancellations.
    Lower,
}

/// What happens when a group has clearly more errors or slow answers than the first group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnHarm {
    /// `ombre status` names the group, and an alert is sent.
    Alert,
    /// The group is also stopped: its units get the first group.
    Stop,
}
