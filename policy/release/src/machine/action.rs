//! What the controller must do after a step.

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::decision::{DecisionId, ReleaseDecision};
use super::phase::{AbortReason, PhaseName};
use crate::duration::Moment;
use crate::evidence::Concern;
use crate::triggers::Trigger;

/// What the controller must do, in the order given.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Stop applying the sync log for this decision, and wait until no entry is in flight.
    StopDrain {
        /// The decision that the drain belongs to.
        decision_id: DecisionId,
    },
    /// Publish the decision to every Envoy. If it freezes writes, send [`super::Event::Frozen`] or
    /// [`super::Event::Prepared`] when all Envoys have confirmed it.
    Publish(ReleaseDecision),
    /// Apply the sync log up to `freeze_seq`. If this drain runs already, let it run.
    StartDrain {
        /// The decision.
        decision_id: DecisionId,
        /// The last entry to apply.
        freeze_seq: u64,
    },
    /// Start with empty windows, see [`crate::judge::Judge::forget`].
    ForgetEvidence,
    /// Raise an alert.
    Alert(Alert),
    /// Report a transition: history, webhooks, event stream.
    Notify(Transition),
    /// Report that the candidate has all users, and keeps them.
    Promoted,
    /// Refuse the command for this reason.
    Refuse(CommandRefusal),
    /// Report that the release's newest test began or ended.
    ReportTest,
}

/// What needs a person's attention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Alert {
    /// The evidence has been unknown for a minute: nothing moves by itself.
    EvidenceUnknown,
    /// Both versions fail: a fail-back would not help.
    SharedFault(Trigger),
    /// A trigger fired, but the stable version has no traffic to compare with.
    StableIdle(Trigger),
    /// A trigger fired, but automatic moves are on hold, or too many other services move.
    Withheld(Trigger),
    /// The phase has been undecided for too long: promote, roll back, or send the candidate more traffic.
    Undecided,
    /// Too few Envoys run a step of the ramp. It continues when enough do. Or an Envoy does not run the end of a
    /// fail-back: it refuses writes until it does.
    Unconfirmed,
    /// The release tripped too often: automatic moves are locked.
    Locked,
    /// A fail-back was aborted.
    Aborted(AbortReason),
    /// The candidate fails, and so does the stable version when it gets traffic: the candidate keeps its share.
    StableFailed(Trigger),
    /// A fail-back made things worse and was taken back.
    TakenBack,
    /// A person switched automatic fail-backs off for some time.
    Unguarded,
    /// The evidence allows the next step, and the policy wants a person to approve it.
    NeedsApproval,
    /// The totals are good, and a part of the requests is not: the ramp waits.
    Concern(Concern),
    /// The fault of a fail-back has followed its users to the stable version, and counts as no trip.
    FaultFollowed,
    /// A guardrail has held the next step for some time.
    GuardrailHolds,
    /// Gates have held the next step for long.
    GatesHold,
    /// A forced rollback: the stable version lacks the writes that were not drained.
    ForcedSwitch,
}

/// Why a command was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the messages say it")]
pub enum CommandRefusal {
    #[error(
        "the release is locked after too many rollbacks; run `ombre unlock SERVICE --reason WHY` first"
    )]
    Locked,
    #[error("the candidate is already at 100%")]
    AtTarget,
    #[error(
        "a rollback is in progress; wait, or finish it now with `ombre rollback SERVICE --force --reason WHY`"
    )]
    FailingBack,
    #[error("the release is already rolled back")]
    FailedBack,
    #[error(
        "the candidate is unhealthy; wait for it to recover, roll back, or override with `ombre set-weight SERVICE PERCENT --reason WHY`"
    )]
    Suspect,
    #[error("the rollback was aborted; resume, roll back or set a weight")]
    Aborted,
    #[error(
        "the breaker of the candidate's cluster is not closed; it needs successful requests, so send it traffic with `ombre set-weight SERVICE PERCENT --reason WHY`"
    )]
    Breaker,
    #[error("lowering the weight would lose writes that are not drained; roll back instead")]
    NeedsDrain,
    #[error("there is nothing to resume or to unlock")]
    Nothing,
    #[error("no step is awaiting approval")]
    NothingToApprove,
    #[error("the next step is already approved, and starts once the analysis passes")]
    Approved,
    #[error("no step is waiting for a gate with this name")]
    NoGate,
    #[error(
        "this is the last step in the policy; add steps, or use `ombre set-weight SERVICE PERCENT --reason WHY`"
    )]
    RampEnd,
    #[error(
        "rollouts are paused by the policy's windows or a blackout; override with `ombre set-weight SERVICE PERCENT --reason WHY`"
    )]
    Closed,
    #[error(
        "the candidate has no healthy host; start one, or override with `ombre set-weight SERVICE PERCENT --reason WHY`"
    )]
    NoHost,
    #[error("automatic rollback can be disabled for 1ms to 24h")]
    TooLong,
    #[error(
        "the release is {phase} at {share} now, which does not match the command's precondition; check `ombre status`"
    )]
    Changed { phase: PhaseName, share: Share },
    #[error(
        "Envoy does not route the candidate's requests to its cluster; run `ombre init` again and reload Envoy, then keep a share below 100% until requests reach the candidate"
    )]
    Unrouted,
    #[error("no difference holds the ramp; a breach of the policy's limits cannot be accepted")]
    NothingToAccept,
    #[error(
        "this build has failed; retry it with `ombre promote SERVICE --reason WHY`, or give it users anyway with `ombre set-weight SERVICE PERCENT --force --reason WHY`"
    )]
    HasFailed,
}

/// A change of a release's phase or share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transition {
    /// When.
    pub at: Moment,
    /// The phase before.
    pub from: PhaseName,
    /// The phase after.
    pub to: PhaseName,
    /// The candidate's share before.
    pub from_share: Share,
    /// The candidate's share after.
    pub to_share: Share,
    /// The newest decision.
    pub decision_id: DecisionId,
}

impl Action {
    /// A drain stops before writes are allowed again, and starts only after they are refused.
    pub(super) const fn order(&self) -> u8 {
        match self {
            Self::StopDrain { .. } => 0,
            Self::Publish(_) => 1,
            Self::StartDrain { .. } => 2,
            Self::ForgetEvidence => 3,
            Self::Alert(_) | Self::ReportTest => 4,
            Self::Notify(_) => 5,
            Self::Promoted => 6,
            Self::Refuse(_) => 7,
        }
    }
}
