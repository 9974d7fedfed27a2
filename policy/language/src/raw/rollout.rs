//! The `rollout` block.

use ombre_release::duration::Millis;
use ombre_release::machine::Retry;
use ombre_release::machine::Serial;
use ombre_release::samples::Sum;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::audience::RawAudience;
use super::calendar::{RawBlackout, RawWindow};
use super::gate::RawGate;
use super::percent::Percent;
use super::scalar_or_map::ScalarOrMap;

/// The release of a candidate.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRollout {
    /// The version to release. It is not the default version. Required without `slots`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub candidate: String,
    /// Instead of `candidate`: the two versions that alternate as stable and candidate. `ombre release` ships builds to them.
    pub slots: Option<Vec<String>>,
    /// The slot that serves between releases, and only ever gets a promoted build. It must be the `default`. Default: none,
    /// so that the slots alternate.
    pub home: Option<String>,
    /// How long a promoted build in a slot or a workload can still be rolled back. Default: with a `home`, or a workload's
    /// `within`, five times `hold` and at most 2m; otherwise none.
    pub watch: Option<Millis>,
    /// Keep the scripts and calls of an open page on the build that served it, by a cookie. Default: false, except for a
    /// Kubernetes workload.
    pub pin_pages: Option<bool>,
    /// The release group. Its services give their candidates the same users, and step and roll back together.
    pub group: Option<String>,
    /// Who gives a failed candidate its next try. Default: `automatic`; with `slots` it is always `manual`.
    pub retry: Option<Retry>,
    /// The share that a new candidate starts with, in percent with up to three decimals.
    pub weight: Percent,
    /// The requests that take part: shares are shares of this audience. Default: all.
    pub audience: Option<RawAudience>,
    /// The shares of the ramp in percent, ascending. It ends at the last one. The first step may be a shadow, before any
    /// user gets the candidate. Default: 1, 5, 10, 25, 50, 100.
    pub steps: Option<Vec<RawStep>>,
    /// The deadline: steps advance in time to meet it, and a build that is still in doubt then is withdrawn. Default: none.
    pub within: Option<Millis>,
    /// What becomes of a build that no request has reached by the deadline. Default: `withdraw`, but a Kubernetes workload waits.
    pub on_no_traffic: Option<OnNoTraffic>,
    /// Intended changes, whose responses are not compared. Each is `[METHOD] PATH [STATUS]`, like `GET /legacy/** 404`,
    /// or `PATH opened`, `field NAME`, `empty [PATH] NAME` or `slower`.
    #[serde(default)]
    pub expect: Vec<String>,
    /// The shortest time at each step. Default: 5m, or a twelfth of `within`.
    pub hold: Option<Millis>,
    /// Who raises the share. Default: `automatic` with a `degrade` block, else an operator.
    pub ramp: Option<RampMode>,
    /// The percentage of Envoys that must run a step before the next one. Default: no condition.
    pub min_acked: Option<Percent>,
    /// How long a step may stay below `min_acked` before an alert. Default: 30s.
    pub ack_timeout: Option<Millis>,
    /// When the candidate may get a higher share: in any of these. Default: always.
    #[serde(default)]
    pub windows: Vec<RawWindow>,
    /// When it may not.
    #[serde(default)]
    pub blackouts: Vec<RawBlackout>,
    /// Addresses that have a word on steps.
    #[serde(default)]
    pub gates: Vec<RawGate>,
    /// Identifies the release of a pod template. ombre writes it for a Release with a `workload`.
    #[schemars(skip)]
    pub workload: Option<Serial>,
    /// The stable pods' recent requests when that template's first pod started. ombre writes it too.
    #[schemars(skip)]
    pub stable_at_start: Option<Sum>,
}

/// What becomes of a build that no request has reached by the deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnNoTraffic {
    /// It is withdrawn as inconclusive.
    Withdraw,
    /// It is promoted.
    Promote,
}

/// A step of the ramp: a share in percent, or a map.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(untagged)]
pub enum RawStep {
    /// The share.
    Share(Percent),
    /// The share, and what the next step waits for. Or a shadow.
    Waiting(RawWaitingStep),
}

/// A step of the ramp after which something else than the evidence decides too, or one in the shadow.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawWaitingStep {
    /// The share in percent.
    pub weight: Option<Percent>,
    /// Instead of `weight`: the candidate gets copies of the requests of these users, in percent, and nobody sees its answers.
    pub shadow: Option<Percent>,
    /// The shortest time in the shadow. Default: the rollout's `hold`.
    pub r#for: Option<Millis>,
    /// What the next step waits for. Default: nothing but good evidence.
    pub wait: Option<StepWait>,
    /// The gate that it waits for, one of `gates`.
    pub gate: Option<String>,
}

/// What the next step waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepWait {
    /// An operator: `ombre approve`.
    Person,
}

impl<'de> Deserialize<'de> for RawStep {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "a percentage, like `25` or `0.5`, or a map, like `{ weight: 25, wait: person }`",
            scalar: |found| Percent::of(found).map(Self::Share),
            map: Self::Waiting,
        })
    }
}

/// Who raises the candidate's share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RampMode {
    /// Ombre raises it step by step while the evidence is good.
    Automatic,
    /// An operator raises it by commands. Ombre still rolls back automatically.
    Manual,
}
