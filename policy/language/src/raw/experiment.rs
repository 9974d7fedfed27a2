//! Experiments: in a file of their own, or inside the policy file.

use std::collections::BTreeMap;

use ombre_plan::vocabulary::UnitSource;
use ombre_release::duration::Millis;
use schemars::JsonSchema;
use serde::de::Unexpected;
use serde::{Deserialize, Deserializer};

use super::audience::RawAudience;
use super::goal::{OnHarm, RawGoal};
use super::percent::Percent;
use super::scalar_or_map::ScalarOrMap;
use super::vocabulary::UnitSourceWord;

/// An experiment, or the path of its file.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(untagged)]
pub enum RawExperimentSource {
    /// The path, relative to the policy file.
    File(String),
    /// The experiment itself. Boxed, because it is far larger than a path.
    Inline(Box<RawExperiment>),
}

/// An experiment.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawExperiment {
    /// The format of the experiment: `v1`.
    pub version: Option<String>,
    /// The name, unique in the service.
    pub experiment: String,
    /// The groups. The first one is for requests without a unit.
    pub groups: Vec<RawGroup>,
    /// Input of the hash that assigns units to groups. Another salt assigns all units anew. Default: the names of
    /// the service and the experiment.
    pub salt: Option<String>,
    /// What is bucketed. Default: the service's `unit`.
    #[schemars(with = "Option<Vec<UnitSourceWord>>")]
    pub unit: Option<Vec<UnitSource>>,
    /// A unit is in at most one experiment of a layer. Default: a layer for this experiment alone.
    pub layer: Option<String>,
    /// The percentage of the layer's units that take part. Default: 100.
    pub share: Option<Percent>,
    /// The requests that take part. The others get the features of the first group. Default: all.
    pub audience: Option<RawAudience>,
    /// What the groups are compared by. The first goal decides the verdict.
    #[serde(default)]
    pub goals: Vec<RawGoal>,
    /// The smallest difference that matters, in percent of the first group's value. Default: 5.
    pub min_effect: Option<Percent>,
    /// What happens to a group with clearly more errors or slow answers than the first. Default: `stop`.
    pub on_harm: Option<OnHarm>,
    /// Which group a visitor gets after signing in. Default: that of the first id in `unit`.
    pub on_login: Option<OnLogin>,
    /// Where requests carry the id of a signed-in user. Default: the first header in `unit`.
    #[schemars(with = "Option<UnitSourceWord>")]
    pub user_id: Option<UnitSource>,
    /// The routes whose requests expose a unit. Default: all.
    pub exposure: Option<Vec<String>>,
    /// How long after its first exposure a unit can reach a goal. Default: no limit.
    pub conversion_window: Option<Millis>,
    /// There is no verdict before the experiment has run for this long.
    pub min_duration: Option<Millis>,
    /// A duration such as `14d`, a last day in UTC, or a time. The only verdict is then a fixed-horizon test at that end.
    /// Set it before the experiment starts.
    pub planned_end: Option<String>,
}

/// Which group a visitor gets after signing in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnLogin {
    /// The visitor's. The user id decides only in requests without a visitor id.
    KeepGroup,
}

/// A group of an experiment.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawGroup {
    /// The name, unique in the experiment.
    pub name: String,
    /// The percentage of the experiment's units, with up to three decimals. All groups sum to 100.
    pub weight: Percent,
    /// Features that the upstream gets in `x-ombre-features`.
    #[serde(default)]
    pub features: BTreeMap<String, Feature>,
    /// The version that serves the group. Default: the group does not decide the version.
    pub version: Option<String>,
}

/// The value of a feature: a text, true, false or null.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a text, `true`, `false` or `~`")]
pub enum Feature {
    /// `true` or `false`.
    Flag(bool),
    /// A text.
    Text(String),
    /// No value.
    Null,
}

impl<'de> Deserialize<'de> for RawExperimentSource {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "the path of an experiment file, or an experiment",
            scalar: |found| match found {
                Unexpected::Str(path) => Some(Self::File(path.to_owned())),
                _ => None,
            },
            map: Self::Inline,
        })
    }
}
