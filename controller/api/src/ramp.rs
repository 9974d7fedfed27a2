//! The ramp that the policy plans for a release, as data: the console draws it as a ladder.

use ombre_release::machine::{MovePolicy, Ramp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The planned ramp of a release.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RampView {
    /// The steps, ascending.
    pub steps: Vec<StepView>,
    /// The minimum time at each step. `null` when only commands raise the share.
    pub hold_ms: Option<u64>,
    /// The percentage of users whose requests are mirrored before the first step. `null` without a shadow step.
    pub shadow: Option<f64>,
}

/// One step of a ramp.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct StepView {
    /// The candidate's share, in percent, named as in the policy.
    pub weight: f64,
    /// Whether the ramp waits for an approval before it leaves this step.
    pub needs_approval: bool,
}

impl From<&MovePolicy> for RampView {
    fn from(rules: &MovePolicy) -> Self {
        let steps = rules.steps.iter().map(|step| StepView {
            weight: step.as_percent(),
            needs_approval: rules.approved_steps.contains(step),
        });
        Self {
            steps: steps.collect(),
            hold_ms: (rules.ramp == Ramp::Automatic).then(|| rules.hold.get()),
            shadow: rules.shadow.map(|shadow| shadow.share.as_percent()),
        }
    }
}
