//! The one answer to "may this release take its next step?". The state machine steps by it, and the controller explains
//! it.

use ombre_plan::share::Share;
use strum::{IntoStaticStr, VariantArray, VariantNames};

use super::event::{Circuits, Permit};
use super::phase::{Phase, PhaseName};
use super::rules::{MovePolicy, Ramp};
use super::state::Release;
use super::step_hold::{Outside, StepHold};
use crate::breaker::Circuit;
use crate::duration::Moment;
use crate::judge::Confidence;

/// Something that keeps a release from a step or a fail-back. The names are values of the API and of a metric label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr, VariantArray, VariantNames)]
#[strum(serialize_all = "lowercase")]
pub enum Hold {
    /// The candidate tripped too often.
    Locked,
    /// An operator paused it.
    Paused,
    /// The controller has just started.
    Observing,
    /// Both versions fail.
    #[strum(serialize = "shared fault")]
    SharedFault,
    /// Statistics are missing.
    #[strum(serialize = "unknown evidence")]
    UnknownEvidence,
    /// The candidate's breaker allows no step.
    #[strum(serialize = "candidate's breaker")]
    CandidateBreaker,
    /// The stable version's breaker allows no fail-back.
    #[strum(serialize = "stable version's breaker")]
    StableBreaker,
    /// The last step has not reached its quorum in time.
    #[strum(serialize = "too few Envoys")]
    TooFewEnvoys,
    /// An edit of the policy's weight is not followed.
    #[strum(serialize = "pending edit")]
    PendingEdit,
    /// An operator switched automatic fail-backs off.
    #[strum(serialize = "no guard")]
    NoGuard,
    /// The stable version failed when it got the traffic.
    #[strum(serialize = "stable version failed")]
    StableFailed,
    /// Some serving Envoys have no statistics.
    #[strum(serialize = "unseen Envoys")]
    UnseenEnvoys,
    /// The fail-back waits for those of other services.
    #[strum(serialize = "other fail-backs")]
    OtherFailBacks,
    /// So many services fail that none is failed back.
    #[strum(serialize = "many faults at once")]
    ManyFaults,
    /// It is outside the windows, or in a blackout.
    Closed,
    /// The step needs an approval.
    Approval,
    /// A guardrail is beyond its limit, or has no value.
    Guardrail,
    /// A gate has not opened.
    Gate,
    /// The candidate has no cluster, or no healthy host.
    #[strum(serialize = "no host")]
    NoHost,
    /// Only an operator raises the share.
    Manual,
    /// The current step has not lasted long enough.
    Time,
    /// The current step is on its way to the Envoys.
    Propagation,
    /// The evidence is not sufficient yet.
    Evidence,
}

/// What holds depend on beside the release.
#[derive(Debug, Clone, Copy)]
pub struct HoldContext<'a> {
    /// The policy's rules.
    pub policy: &'a MovePolicy,
    /// The time.
    pub now: Moment,
    /// The breakers of both versions' clusters.
    pub circuits: Circuits,
    /// How many serving Envoys have no statistics.
    pub unseen: usize,
    /// Blackouts and guardrails.
    pub outside: Outside,
    /// The permit that a pending fail-back got.
    pub permit: Option<Permit>,
    /// How well the evidence supports the candidate. `None` when it does not.
    pub confidence: Option<Confidence>,
}

impl Hold {
    /// Whether it stops the next step. The others concern fail-backs or edits.
    #[must_use]
    pub const fn stops_step(self) -> bool {
        !matches!(
            self,
            Self::StableBreaker
                | Self::PendingEdit
                | Self::NoGuard
                | Self::StableFailed
                | Self::OtherFailBacks
                | Self::ManyFaults
        )
    }

    /// Whether every healthy ramp has it. Status and metrics list only the others.
    #[must_use]
    pub const fn is_routine(self) -> bool {
        matches!(
            self,
            Self::Manual | Self::Time | Self::Propagation | Self::Evidence
        )
    }
}

impl Circuits {
    /// Whether the candidate's breaker allows a step from this share.
    pub(super) fn allow_step(self, share: Share) -> bool {
        match self.candidate {
            Circuit::Closed => true,
            Circuit::HalfOpen => share == Share::ZERO,
            Circuit::Open => false,
        }
    }
}

impl Release {
    /// Everything that holds the release. Approvals and gates come last: they are requested only when nothing before them
    /// stops the step.
    #[must_use]
    pub fn holds(&self, context: &HoldContext<'_>) -> Vec<Hold> {
        let HoldContext {
            policy,
            now,
            circuits,
            outside,
            permit,
            ..
        } = *context;
        let ramps = matches!(self.phase, Phase::Verifying { .. } | Phase::Ramping { .. });
        let trial = self.trial(now, policy);
        let needed = match self.phase {
            // The channel may have been switched off meanwhile.
            Phase::Verifying { .. } => self.is_verified(policy).then_some(Confidence::Passing),
            _ => Some(Confidence::Clear),
        };
        let is_late = self.unconfirmed.filter(|_| ramps).map(|step| step.alerted);
        let step = self.step_hold(policy, outside, now);
        let holds = [
            // The policy's weight follows a shadow, also in a manual ramp.
            (
                Hold::Manual,
                ramps && policy.ramp != Ramp::Automatic && !self.waits,
            ),
            (Hold::Locked, self.locked.is_some()),
            (Hold::Paused, self.paused.is_some()),
            (Hold::Observing, self.is_observing(now)),
            (Hold::NoHost, self.reach.missing.is_some()),
            (Hold::SharedFault, self.shared_fault.is_some()),
            (Hold::UnknownEvidence, self.unknown.is_some()),
            (
                Hold::CandidateBreaker,
                ramps && !circuits.allow_step(self.phase.share()),
            ),
            (Hold::StableBreaker, circuits.stable == Circuit::Open),
            (Hold::Propagation, is_late == Some(false)),
            (Hold::TooFewEnvoys, is_late == Some(true)),
            (Hold::PendingEdit, self.pending_edit.is_some()),
            (Hold::NoGuard, !self.fails_back_by_itself(now)),
            // After a fail-back it has taken over.
            (
                Hold::StableFailed,
                self.stable_failed.is_some() && self.phase.name() != PhaseName::FailedBack,
            ),
            (Hold::UnseenEnvoys, ramps && context.unseen > 0),
            (Hold::OtherFailBacks, permit == Some(Permit::Deferred)),
            (Hold::ManyFaults, permit == Some(Permit::PanicHold)),
            (Hold::Time, ramps && now.since(trial.since) < trial.base),
            (Hold::Evidence, ramps && context.confidence < needed),
            (Hold::Closed, matches!(step, Some(StepHold::Closed(_)))),
            (
                Hold::Guardrail,
                step.is_some() && outside.guardrail.is_some(),
            ),
            (Hold::Approval, step == Some(StepHold::Person)),
            (Hold::Gate, matches!(step, Some(StepHold::Gate(_)))),
        ];
        let holds = holds.into_iter().filter(|(_, applies)| *applies);
        holds.map(|(hold, _)| hold).collect()
    }
}
