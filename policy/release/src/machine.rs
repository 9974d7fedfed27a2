//! The last stage: the state machine of a release. Its input is an event, such as a decision or a command, and its output
//! is the next state with a list of actions. A step is pure: the controller stores the new state, then performs the
//! actions in their order.
//!
//! Two mechanisms lower a share by themselves: a trial (`trial.rs`) before a rollback is decided, and the guarded
//! rollback (`rollback.rs`) after it.
//!
//! ```text
//! Stable -> Suspect -> Freezing -> Draining -> Preparing -> FailedBack -> Verifying -> Ramping -> Stable
//!               \          \___________\____________\-> Aborted: writes unfrozen, held, a person decides
//!                \-> FailedBack without a sync log: after Probing if the stable version was idle, and after Lowering if the
//!                    candidate still works for most
//! FailedBack -> Returning -> Suspect, when the stable version fails later and the candidate does better
//! ```

mod accept;
mod acquittal;
mod action;
mod approval;
mod cap;
mod command;
mod decision;
mod earlier;
mod event;
mod evidence;
mod fail_back;
mod gate;
mod gate_rule;
mod group;
mod hold;
mod hosts;
mod moves;
mod outcome;
mod phase;
mod pod_trial;
mod reach;
mod record;
mod restart;
mod rollback;
mod rules;
mod state;
mod step_hold;
mod trial;
mod trial_record;
mod weight;

pub use crate::jitter::Jitter;
pub use crate::table::SplitSessions;
pub use action::{Action, Alert, CommandRefusal, Transition};
pub use approval::{Approval, GateAnswer, StepApproval};
pub use command::{Command, CommandRequest, Expected};
pub use decision::{DecisionId, Diversion, Frozen, MovedBy, ReleaseDecision, Serial};
pub use earlier::{Beginning, EarlierRelease};
pub use event::{Circuits, Context, Event, GroupMove, Permit};
pub use gate_rule::{GateCall, GateMoment, GateRule, OnError};
pub use hold::{Hold, HoldContext};
pub use phase::{
    AbortReason, Cause, FailBack, Origin, Phase, PhaseName, ResumeTo, Turn, WriteOwner,
};
pub use reach::{Blame, Contact, HostEvidence, HostStatus, MissingHosts, Reach, Routing};
pub use record::{BuildRecord, Saturation};
pub(crate) use restart::OLDEST_EVIDENCE;
pub use rules::{MovePolicy, Ramp, Retry, RolloutQuorum, ShadowStep};
pub use state::{Pause, PendingEdit, Release, StableFailed, StepTime, Unconfirmed};
pub use step_hold::{Outside, StepHold};
pub use trial_record::{Probe, Test, TestResult, TestVerdict};

use ombre_plan::share::Share;

use crate::detect::attribution::Conclusion;
use crate::duration::Millis;
use crate::evidence::Sides;
use crate::finding::{Count, Finding};
use crate::judge::{Assessment, Confidence};
use crate::rule::{Rule, Verdict};
use crate::samples::Sum;

pub(crate) use pod_trial::Starvation;

/// What is known beside the assessment.
#[derive(Debug, Clone, Copy, Default)]
pub struct Evidence<'a> {
    /// Those of the last judgement.
    pub(crate) findings: &'a [Finding],
    pub(crate) trial: TrialOrder<'a>,
    /// Whether a trial that lowers the share should lower the pods too.
    pub(crate) suspects_pods: bool,
    /// Asks for a trial without any pod.
    pub(crate) starvation: Option<Starvation>,
    /// Both versions since the share last changed, during a probe.
    pub(crate) since_move: Sides<Sum>,
    /// The longest time that the recent evidence covers.
    pub(crate) window: Option<Millis>,
    /// Whether the candidate has been clearly slower since then.
    pub(crate) is_slower: bool,
    /// The decision of this tick. Without one, the assessment of an event stands as it is.
    pub(crate) rule: Option<Rule>,
    /// Whether the policy sets `hold`.
    pub(crate) has_hold: bool,
    pub(crate) stable: StableNow,
    /// The faults at 100% that only a step back can attribute.
    pub(crate) uncompared: &'a [Finding],
    pub(crate) has_deadline: bool,
    /// Whether requests of the newest tick found no host, at a build that none has reached.
    pub(crate) is_unready: bool,
    /// Whether a build in a slot has yet to show that it can serve all users.
    pub(crate) is_unproven: bool,
    /// Whether an experiment gives the candidate users.
    pub(crate) has_group: bool,
    /// Whether the ramp ends at a cap.
    pub(crate) has_cap: bool,
}

/// What the newest requests show of the stable version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum StableNow {
    Well,
    /// It loses most requests, and the candidate does not. In a group, that may be so for another member.
    Out,
    #[default]
    Unknown,
}

/// How to begin, continue or end a [trial](crate::trial).
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TrialOrder<'a> {
    /// Whether the policy allows trials.
    pub(crate) is_enabled: bool,
    pub(crate) moves: TrialMove<'a>,
    /// What the running trial has shown, and by which requests.
    pub(crate) concluded: Option<(Conclusion, Count)>,
    /// Whether the idle stable version has yet to serve one of the trial's users. Until it does, it may be hanging.
    pub(crate) is_unanswered: bool,
}

/// The requests that a trial moves.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum TrialMove<'a> {
    /// Those of a finding that asks for a trial, if there is one.
    #[default]
    Retest,
    /// Those above this share.
    StepBack {
        question: StepBackFor<'a>,
        share: Share,
    },
}

/// What a step back examines.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StepBackFor<'a> {
    Fault(&'a Finding),
    Preemption,
    Recovery,
}

/// A step under way.
struct Step<'a> {
    release: Release,
    actions: Vec<Action>,
    context: &'a Context<'a>,
    evidence: Evidence<'a>,
    /// How well the event's judgement supports the candidate.
    confidence: Option<Confidence>,
    /// Whether every release of its group is ready for the next move.
    is_group_ready: bool,
}

/// The state after `event`, and what the controller has to do about it, in order.
///
/// Store the state first if it differs from `before`, then perform the actions. They may be repeated after
/// a crash: each names the decision it belongs to.
pub fn step(
    before: &Release,
    event: &Event,
    context: &Context<'_>,
    evidence: Evidence<'_>,
) -> (Release, Vec<Action>) {
    let mut step = Step {
        evidence,
        release: before.clone(),
        actions: Vec::new(),
        context,
        is_group_ready: matches!(event, Event::Group(GroupMove::Advance)),
        confidence: match event {
            Event::Judged { assessment, .. } => evidence.confidence(*assessment),
            _ => None,
        },
    };
    // Readiness lasts until the next judgement. A release that waits is asked again on each tick.
    step.release.approval.awaits_group &= matches!(event, Event::Clock) && !before.is_unused();
    step.release.record.has_group = evidence.has_group;
    step.release.record.has_cap = evidence.has_cap;
    step.end_observation(event);
    step.follow_ramp_mode();
    step.release
        .failed
        .take_if(|_| context.policy.retry == Retry::Automatic);
    step.check_quorum();
    step.watch_hosts();
    if let Event::Clock | Event::Judged { .. } = event {
        step.watch_readiness();
        step.begin_in_time();
        step.watch_guardrails();
        step.watch_gates();
    }
    match event {
        Event::Judged {
            assessment: Assessment::Unknown(_),
            ..
        } => step.end_late_try(),
        Event::Clock | Event::Judged { .. } => step.guard_rollback(),
        _ => {}
    }
    match event {
        Event::Restarted => step.restart(),
        Event::Clock => {}
        Event::Judged { assessment, permit } => step.judged(*assessment, *permit),
        Event::Frozen {
            decision_id,
            freeze_seq,
        } => step.frozen(*decision_id, *freeze_seq),
        Event::Drained {
            decision_id,
            applied_seq,
        } => step.drained(*decision_id, *applied_seq),
        Event::DrainFailed { decision_id } => step.drain_failed(*decision_id),
        Event::Prepared { decision_id } => step.prepared(*decision_id),
        Event::Gate {
            name,
            decision_id,
            answer,
        } => step.gate_answered(name, *decision_id, answer),
        Event::Command(request) => step.command(request),
        Event::Edited => step.edited(),
        Event::Group(wanted) => step.follow_group(wanted),
    }
    step.follow_trial(matches!(event, Event::Restarted));
    if let Event::Judged { assessment, .. } = event
        && !matches!(assessment, Assessment::Unknown(_) | Assessment::Fired(_))
        && before.test().is_none()
        && before.phase.share() == step.release.phase.share()
    {
        step.begin_trial();
    }
    step.end_suspension();
    step.end_host_wait();
    step.expire();
    step.finish(before, event)
}

impl Evidence<'_> {
    fn verdict(&self) -> Verdict {
        self.rule.map_or(Verdict::Keep, Rule::verdict)
    }

    /// How well a judgement supports the next step.
    fn confidence(&self, assessment: Assessment) -> Option<Confidence> {
        match (self.verdict(), assessment) {
            (verdict, _) if verdict.is_step() => Some(Confidence::Clear),
            (Verdict::Keep, Assessment::Quiet(confidence)) => Some(confidence),
            (_, Assessment::Quiet(_)) => Some(Confidence::Open),
            _ => None,
        }
    }

    /// Whether the stable version harms users, so that a step need not wait for the default `hold`.
    fn is_hurried(&self) -> bool {
        match self.verdict() {
            Verdict::Hurry => !self.has_hold,
            verdict => verdict == Verdict::Evacuate,
        }
    }
}

impl Step<'_> {
    fn end_observation(&mut self, event: &Event) {
        let over = |until| self.context.now >= until;
        if !matches!(event, Event::Restarted) && self.release.observe_until.is_some_and(over) {
            self.release.observe_until = None;
        }
        if self.release.unguarded_until.is_some_and(over) {
            self.release.unguarded_until = None;
        }
    }

    fn alert(&mut self, alert: Alert) {
        self.actions.push(Action::Alert(alert));
    }

    /// Reports once that the candidate has all users and keeps them.
    fn end_ramp(&mut self, before: &Release, event: &Event) {
        let done = Phase::Stable { share: Share::FULL };
        let has_all = self.release.phase.share() == Share::FULL && self.release.failed.is_none();
        let has_passed = before.phase.name() == PhaseName::Ramping
            && matches!(event, Event::Judged { .. } | Event::Group(_));
        let is_proven = has_passed || !self.evidence.is_unproven;
        let is_promoted = has_all && (before.promoted || self.release.phase == done && is_proven);
        // A step back or a probe only interrupts the watch.
        let is_demoted = self.release.failed.is_some()
            || !self.release.has_users()
            || !has_all && matches!(event, Event::Command(_) | Event::Edited);
        self.release.record.promoted.take_if(|_| is_demoted);
        if is_promoted && !before.promoted && self.release.record.promoted.is_none() {
            self.release.record.promoted = before.serial.map(|_| self.context.now);
            // Those of an earlier release of ombre were promoted without this note.
            if before.phase != done || before.serial.is_some() {
                self.actions.push(Action::Promoted);
            }
        }
        self.release.promoted = is_promoted;
    }

    /// Publishes what changed for the filters and reports the transition.
    fn finish(mut self, before: &Release, event: &Event) -> (Release, Vec<Action>) {
        let decision = self.release.decision();
        if decision.share > before.decision().share {
            self.release.raised = Some(self.context.now);
            self.release.record.inconclusive = false;
        }
        // What waits or waited for its time is still the policy's.
        let by_policy = before.waits != self.release.waits
            || before.pending_edit.is_some_and(|edit| edit.in_time)
                && self.release.pending_edit.is_none();
        let by_evidence = !matches!(event, Event::Command(_) | Event::Edited) && !by_policy;
        self.release.untried &= decision.share == Share::ZERO;
        if decision.share != before.decision().share {
            self.release.step = Some(StepTime::begin(self.context.now));
            self.release.approval = StepApproval::default();
        }
        if by_evidence && decision.share != before.decision().share {
            self.release.moved_by = MovedBy::Evidence;
        }
        if before.decision().differs_from(&decision)
            || before.diversion() != self.release.diversion()
        {
            // INVARIANT: entering a freeze raises the number itself; every other change raises it here.
            if self.release.decision_id == before.decision_id {
                self.release.decision_id = before.decision_id.next();
            }
            self.actions.push(Action::Publish(self.release.decision()));
        } else if matches!(event, Event::Restarted) {
            self.actions.push(Action::Publish(decision));
        }
        self.check_pass(before);
        self.end_ramp(before, event);
        let (from, to) = (before.phase.name(), self.release.phase.name());
        // Tries follow each other while the stable version fails. Only one that succeeds is news.
        let is_try = !matches!(event, Event::Command(_))
            && matches!(
                (from, to),
                (PhaseName::FailedBack, PhaseName::Returning)
                    | (PhaseName::Returning, PhaseName::FailedBack)
            );
        if !is_try && (from != to || before.phase.share() != self.release.phase.share()) {
            self.actions.push(Action::Notify(Transition {
                at: self.context.now,
                from,
                to,
                from_share: before.phase.share(),
                to_share: self.release.phase.share(),
                decision_id: self.release.decision_id,
            }));
        }
        self.actions.sort_by_key(Action::order);
        (self.release, self.actions)
    }
}

#[cfg(test)]
mod tests;
