//! What the evidence means for a build: a pure function from facts to the [`Rule`] that applies.
//!
//! With a deadline, users move towards the better build. Without one, a step needs evidence in proportion to its new
//! users, and every doubt waits for an operator. The fleet collects the facts, and the state machine carries the verdict
//! out, unless a hold such as a pause or an approval stops it.

use ombre_plan::share::Share;

use crate::checks::Extent;
use crate::judge::Assessment;
pub use crate::rule::Rule;
use crate::tick::Side;
use crate::triggers::Trigger;

/// A doubtful build stays where it can be compared.
pub(crate) const COMPARABLE: Share = Share::whole_percent(50);
/// Up to this share, few affected users prove a fault. At twice the share, it takes twice as many.
const MOST_SENSITIVE: Share = Share::whole_percent(25);

/// Everything that a verdict depends on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Facts {
    /// What the triggers and the checks have found.
    pub(crate) assessment: Assessment,
    /// The version that is out, while the other one would serve its users.
    pub(crate) stranded: Option<Side>,
    /// Whether the candidate cannot succeed, although there is nothing to compare it with.
    pub(crate) is_hopeless: bool,
    /// Whether a trigger's rollback has to wait, because of a restart or what the stable version did earlier.
    pub(crate) is_rollback_withheld: bool,
    pub(crate) question: Option<Question>,
    pub(crate) progress: Progress,
}

/// What only a trial can show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Question {
    ForTakeover,
    AboutFault,
    AboutRecovery,
    AboutPods,
    BeingAsked,
    Unanswered,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Progress {
    /// A ramp with a deadline.
    Scheduled(Ramp),
    /// Its last step, which lets the build be deployed to home. Nothing can revert that, and no more users can join.
    AtCap {
        ramp: Ramp,
        /// Whether the stable version's fault is older than the build, and has lasted for longer than a restart.
        is_fix: bool,
    },
    /// The last step of either, while home has a fault that began with the release.
    HomeHeld,
    /// Every call may have failed, for all that is known.
    Unreadable,
    /// Enough requests have succeeded for the next step.
    Proven,
    Unproven,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ramp {
    pub(crate) standing: Standing,
    /// A fault of the stable version for which the candidate is not to blame.
    pub(crate) stable_fault: Option<Extent>,
    /// `None` at the last step.
    pub(crate) next: Option<Share>,
    pub(crate) is_due: bool,
    pub(crate) is_overdue: bool,
    pub(crate) is_urgent: bool,
    /// Whether it waits for traffic beyond its deadline, because no job would release it again.
    pub(crate) awaits_traffic: bool,
    pub(crate) stable_has_traffic: bool,
    /// Whether its share should have brought requests by now, or time for them is running out.
    pub(crate) expects_callers: bool,
    /// Whether it has had a request at this share, and time to show a fault that grows with the share.
    pub(crate) has_served: bool,
    pub(crate) has_lasted: bool,
    pub(crate) has_compared_endpoints: bool,
    pub(crate) may_harm_few: bool,
    /// Whether a severe slowdown has outlasted its warm-up.
    pub(crate) stays_slow: bool,
    /// Whether a withdrawal would leave clients worse off.
    pub(crate) is_needed: bool,
}

/// What the evidence says about a build that no finding rolls back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    #[default]
    Sound,
    /// No request has reached it.
    Unreached,
    /// More users would settle a doubt.
    Doubtful,
    /// Its responses have another size or latency, and harm nobody.
    Different,
    Held,
}

pub(crate) fn decide(facts: &Facts) -> Rule {
    use Assessment::{Fired, SharedFault, Unknown};

    match (facts.assessment, facts.question) {
        _ if facts.stranded == Some(Side::Candidate) => Rule::CandidateOut,
        _ if facts.stranded == Some(Side::Stable) => Rule::StableOut,
        _ if facts.is_hopeless => Rule::Hopeless,
        (Unknown(_), _) => Rule::NoEvidence,
        (Fired(Trigger::Guardrail | Trigger::Misrouted), _) => Rule::Fault,
        (_, Some(Question::BeingAsked)) => Rule::SteppingBack,
        (_, Some(Question::AboutPods)) => Rule::Starved,
        (Fired(_), _) if !facts.is_rollback_withheld => Rule::Fault,
        (_, Some(Question::ForTakeover)) => Rule::Takeover,
        (_, Some(Question::AboutFault)) => Rule::UncomparedFault,
        (Fired(_), _) => Rule::Fault,
        (_, Some(Question::AboutRecovery)) => Rule::HomeRecovery,
        (SharedFault(_), _) => Rule::SharedFault,
        (_, Some(Question::Unanswered)) => Rule::Unanswered,
        (_, None) => match &facts.progress {
            Progress::Scheduled(ramp) => ramp.as_fix().unwrap_or_else(|| ramp.by_schedule()),
            Progress::AtCap { ramp, is_fix } => ramp.at_cap(*is_fix),
            Progress::HomeHeld => Rule::HomeFailing,
            Progress::Unreadable => Rule::Unreadable,
            Progress::Proven => Rule::Proven,
            Progress::Unproven => Rule::NoFault,
        },
    }
}

impl Ramp {
    fn as_fix(&self) -> Option<Rule> {
        let is_outage = self.stable_fault? == Extent::Outage;
        let is_proven = self.has_lasted && (self.stays_comparable() || self.has_compared_endpoints);
        match self.standing {
            // The last step moves no users, so it keeps its `hold`.
            Standing::Sound if self.next.is_none() => Some(Rule::FixComplete),
            Standing::Sound if self.has_served && (is_outage || is_proven) => Some(Rule::Fix),
            Standing::Unreached if is_outage && self.lacks_callers() => Some(Rule::Fix),
            Standing::Different if self.is_overdue => Some(Rule::FixComplete),
            _ => None,
        }
    }

    fn at_cap(&self, is_fix: bool) -> Rule {
        let as_fix = self.as_fix().filter(|_| is_fix);
        as_fix.unwrap_or_else(|| self.by_schedule())
    }

    fn by_schedule(&self) -> Rule {
        use Standing::{Different, Doubtful, Sound, Unreached};

        let would_blur = self.stays_comparable() && self.next > Some(MOST_SENSITIVE);
        match self.standing {
            Sound | Doubtful if self.stable_fault.is_none() && would_blur && self.may_harm_few => {
                Rule::FewAffected
            }
            Sound if self.is_due => Rule::Schedule,
            Sound => Rule::Early,
            Different if self.is_urgent => Rule::Hotfix,
            Different if self.stays_slow && self.stable_fault.is_none() && !self.is_needed => {
                Rule::Slowdown
            }
            Unreached if self.awaits_traffic && self.lacks_callers() => Rule::NoCallers,
            Unreached if self.awaits_traffic && self.is_overdue => Rule::NoTraffic,
            // Stay at the first step until traffic resumes.
            Unreached if self.awaits_traffic && !self.stable_has_traffic => Rule::Doubt,
            _ if self.is_overdue && !self.is_needed => Rule::Deadline,
            Unreached if self.lacks_callers() => Rule::NoCallers,
            Unreached | Doubtful if self.is_due && self.stays_comparable() => Rule::MoreUsers,
            _ => Rule::Doubt,
        }
    }

    fn stays_comparable(&self) -> bool {
        self.next.is_some_and(|next| next <= COMPARABLE)
    }

    const fn lacks_callers(&self) -> bool {
        self.next.is_some() && self.expects_callers
    }
}

#[cfg(test)]
mod tests;
