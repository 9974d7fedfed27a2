//! Counters of one release for the metrics. They begin with the controller's start and end with the release.

use std::collections::BTreeMap;

use ombre_release::duration::Moment;
use ombre_release::evidence::Sides;
use ombre_release::machine::{Alert, Cause, Phase, PhaseName, Transition};
use ombre_release::samples::Ending;

/// The counters of one release.
#[derive(Clone, Debug, Default)]
pub struct ReleaseMetrics {
    /// The candidate's share of unpinned traffic that the filters have, 0 to 1.
    pub share: f64,
    /// When its phase or share changed last.
    pub moved: Moment,
    /// Transitions by the phase that they led to, also to another share in the same phase.
    pub transitions: BTreeMap<&'static str, u64>,
    /// Trips by the trigger that took the candidate's traffic away.
    pub trips: BTreeMap<&'static str, u64>,
    /// Alerts by kind.
    pub alerts: BTreeMap<&'static str, u64>,
    /// The requests that filters have reported, by how they ended.
    pub endings: Sides<BTreeMap<Ending, u64>>,
}

/// The kinds of alerts, as in the history.
pub const ALERTS: [&str; 17] = [
    "evidence_unknown",
    "shared_fault",
    "stable_idle",
    "withheld",
    "undecided",
    "unconfirmed",
    "locked",
    "aborted",
    "forced_switch",
    "stable_failed",
    "taken_back",
    "unguarded",
    "needs_approval",
    "guardrail_holds",
    "gates_hold",
    "concern",
    "fault_followed",
];

/// The key of withdrawals among the transitions. No phase has this name.
const WITHDRAWN: &str = "withdrawn";

impl ReleaseMetrics {
    /// Counts a transition. `phase` is the new phase.
    pub fn transition(&mut self, transition: &Transition, phase: &Phase) {
        self.moved = transition.at;
        *self.transitions.entry(transition.to.into()).or_default() += 1;
        let under_way = [
            PhaseName::Freezing,
            PhaseName::Draining,
            PhaseName::Preparing,
        ];
        let cause = match phase {
            _ if under_way.contains(&transition.from) => None,
            Phase::Freezing { fail_back } => Some(fail_back.cause),
            Phase::FailedBack { cause, .. } => Some(*cause),
            _ => None,
        };
        if let Some(Cause::Trigger(trigger)) = cause {
            *self.trips.entry(trigger.into()).or_default() += 1;
        }
    }

    /// Counts a build that was withdrawn as inconclusive.
    pub(crate) fn withdrawal(&mut self) {
        *self.transitions.entry(WITHDRAWN).or_default() += 1;
    }

    pub fn withdrawals(&self) -> u64 {
        self.transitions.get(WITHDRAWN).copied().unwrap_or(0)
    }

    /// Counts an alert.
    pub fn alert(&mut self, alert: Alert) {
        *self.alerts.entry(alert.into()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use ombre_release::evidence::Concern;
    use ombre_release::machine::AbortReason;
    use ombre_release::triggers::Trigger;

    use super::*;

    #[test]
    fn alert_names_match_the_history() {
        let trigger = Trigger::Outage;
        let all = [
            Alert::EvidenceUnknown,
            Alert::SharedFault(trigger),
            Alert::StableIdle(trigger),
            Alert::Withheld(trigger),
            Alert::Undecided,
            Alert::Unconfirmed,
            Alert::Locked,
            Alert::Aborted(AbortReason::DrainFailed),
            Alert::ForcedSwitch,
            Alert::StableFailed(trigger),
            Alert::TakenBack,
            Alert::Unguarded,
            Alert::NeedsApproval,
            Alert::GuardrailHolds,
            Alert::GatesHold,
            Alert::Concern(Concern::Users),
            Alert::FaultFollowed,
        ];
        assert_eq!(all.map(<&str>::from), ALERTS);
        for alert in all {
            let kept = serde_json::to_string(&alert).unwrap();
            assert!(
                kept.contains(&format!("\"{}\"", <&str>::from(alert))),
                "{kept}"
            );
        }
    }
}
