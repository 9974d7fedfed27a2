//! The rules of a verdict: `decide` picks one, and the state machine carries it out. A test compares them with the
//! table in `docs/reference/analysis.md`.

use strum::{EnumMessage, IntoStaticStr, VariantArray};

/// The next move of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The judgement stands as it is.
    Keep,
    Wait,
    Step,
    /// A step ahead of the schedule.
    Hurry,
    /// The same, whatever doubts there are about the candidate.
    Evacuate,
    StepBack,
    /// A wait for traffic beyond the deadline.
    Park,
    /// A rollback without proof of a fault.
    Withdraw,
    RollBack,
}

impl Verdict {
    /// Whether the candidate takes its next step, unless a hold stops it.
    pub(crate) const fn is_step(self) -> bool {
        matches!(self, Self::Step | Self::Hurry | Self::Evacuate)
    }
}

/// Why a release moves or waits. The documentation of each rule is its text for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, EnumMessage, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Rule {
    /// The candidate has been out for 10 s while the stable build serves, or its queue has kept growing since a step.
    CandidateOut,
    /// The stable build, or one in its release group, has been out for 10 s, and the candidate is not.
    StableOut,
    /// The candidate has all users but no successful request, or a doubt has held the move back to home for 3 min while the canary seems no worse.
    Hopeless,
    /// Reports or statistics are missing.
    NoEvidence,
    /// A trigger or a check has found a fault that the stable build does not have.
    Fault,
    /// Another job or a workload's new pods are about to take the candidate's users, and the stable side has too few requests to be judged.
    Takeover,
    /// The candidate has a fault at 100%, and no recent trial shows whether the stable build has it too.
    UncomparedFault,
    /// The stable pods began to fail with this release, and the candidate's pods fail too.
    Starved,
    /// A trial has moved some users to the stable build.
    SteppingBack,
    /// Both builds fail alike.
    SharedFault,
    /// It is not known whether the stable build has the fault too.
    Unanswered,
    /// Without a deadline: no response has shown a success.
    Unreadable,
    /// Without a deadline: enough requests have succeeded.
    Proven,
    /// There is no ramp with a deadline, and no other rule applies.
    NoFault,
    /// A candidate that fixes a fault has reached 100%, or only a harmless difference holds it at its deadline.
    FixComplete,
    /// The candidate fixes a fault of the stable build.
    Fix,
    /// A few users have met a fault that the stable build has not shown, and there is time to confirm it.
    FewAffected,
    /// There is no difference, and the next step is due.
    Schedule,
    /// There is no difference, and the next step is not due.
    Early,
    /// A hotfix only differs, for example in size or latency.
    Hotfix,
    /// The candidate has been four times slower for twice `guards.warmup`, and that is not easing.
    Slowdown,
    /// The candidate has had no request. Either eight were expected by now, or 60% of the time has passed and the stable build has users.
    NoCallers,
    /// No request has reached a Kubernetes workload by its deadline.
    NoTraffic,
    /// A doubt or a difference remains at the deadline, and the candidate is not better overall.
    Deadline,
    /// More users would settle a doubt, and the next step is at most 50%.
    MoreUsers,
    /// A doubt, a difference or a lack of traffic holds the ramp.
    Doubt,
    /// The next step would deploy the build to home, which has a fault that began with this release.
    HomeFailing,
    /// The same, and home has had no recent request that could show a recovery.
    HomeRecovery,
}

impl Rule {
    /// Its name in the manual.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// When it applies, as a sentence.
    #[must_use]
    pub fn condition(self) -> &'static str {
        self.get_documentation().unwrap_or_default()
    }

    /// What it does.
    #[must_use]
    pub const fn action(self) -> &'static str {
        match self.verdict() {
            Verdict::Keep => "continue",
            Verdict::Wait => "wait",
            Verdict::Step => "step",
            Verdict::Hurry | Verdict::Evacuate => "step at once",
            Verdict::StepBack => "run a trial",
            Verdict::Park => "wait for traffic",
            Verdict::Withdraw => "withdraw",
            Verdict::RollBack => "roll back",
        }
    }

    /// Whether a trial begins or runs, during which the candidate is a suspect.
    pub(crate) const fn is_trial(self) -> bool {
        matches!(
            self,
            Self::Takeover
                | Self::UncomparedFault
                | Self::Starved
                | Self::HomeRecovery
                | Self::SteppingBack
        )
    }

    pub(crate) const fn verdict(self) -> Verdict {
        match self {
            Self::CandidateOut | Self::Fault => Verdict::RollBack,
            Self::StableOut => Verdict::Evacuate,
            Self::Hopeless | Self::Deadline | Self::Slowdown => Verdict::Withdraw,
            Self::NoEvidence
            | Self::SteppingBack
            | Self::SharedFault
            | Self::Unanswered
            | Self::Unreadable
            | Self::FewAffected
            | Self::Early
            | Self::Doubt
            | Self::HomeFailing => Verdict::Wait,
            Self::Takeover | Self::UncomparedFault | Self::Starved | Self::HomeRecovery => {
                Verdict::StepBack
            }
            Self::Proven
            | Self::FixComplete
            | Self::Schedule
            | Self::Hotfix
            | Self::NoCallers
            | Self::MoreUsers => Verdict::Step,
            Self::NoFault => Verdict::Keep,
            Self::Fix => Verdict::Hurry,
            Self::NoTraffic => Verdict::Park,
        }
    }
}
