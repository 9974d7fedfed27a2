//! Carries out the decision about a judgement. Unknown evidence moves nothing.

use ombre_plan::share::Share;

use super::action::Alert;
use super::decision::MovedBy;
use super::event::Permit;
use super::moves::Move;
use super::phase::{Cause, Phase, PhaseName, ResumeTo};
use super::rules::{Ramp, RolloutQuorum};
use super::state::{StepTime, Unconfirmed};
use super::step_hold::StepHold;
use super::{StableNow, Step};
use crate::breaker::Circuit;
use crate::duration::Millis;
use crate::judge::Assessment;
use crate::rule::{Rule, Verdict};
use crate::triggers::Trigger;

/// The evidence of a step is written down this often.
const KEEP_EVIDENCE: Millis = Millis::from_secs(60);
/// Evidence that is unknown for this long raises an alert.
const UNKNOWN_ALERT: Millis = Millis::from_secs(60);
/// A suspect that is quiet for this long returns to the phase before.
pub(super) const QUIET: Millis = Millis::from_secs(30);
/// Every Envoy runs the end of a fail-back within this time, or a person is asked.
const OUTCOME: RolloutQuorum = RolloutQuorum {
    least: Share::FULL,
    timeout: Millis::from_secs(10),
};

impl Step<'_> {
    pub(super) fn judged(&mut self, assessment: Assessment, permit: Permit) {
        match self.evidence.rule {
            Some(Rule::CandidateOut) => self.leave_candidate(),
            Some(rule) if rule.verdict() == Verdict::Withdraw => self.withdraw(),
            _ if matches!(assessment, Assessment::Unknown(_)) => self.unknown(),
            _ => self.follow_evidence(assessment, permit),
        }
    }

    fn follow_evidence(&mut self, assessment: Assessment, permit: Permit) {
        self.release.unknown = None;
        self.release.unknown_alerted = false;
        self.keep_evidence();
        if self.release.is_idle() {
            return;
        }
        let broken = self.context.circuits.stable == Circuit::Open
            && self.evidence.stable != StableNow::Well;
        match assessment {
            _ if self.evidence.verdict().is_step() => self.quiet(),
            _ if self.evidence.rule.is_some_and(Rule::is_trial) => self.breached(),
            Assessment::Fired(trigger) if broken => self.shared_fault(trigger),
            Assessment::Unknown(_) => {}
            Assessment::Idle | Assessment::Quiet(_) => self.quiet(),
            Assessment::Breached => self.breached(),
            Assessment::Fired(trigger) => self.fired(trigger, permit),
            Assessment::Held(trigger) => self.withhold(Alert::StableIdle(trigger)),
            Assessment::SharedFault(trigger) => self.shared_fault(trigger),
        }
    }

    /// Writes down the evidence of a step, so that a restart does not begin it anew, and that of a stable version which has
    /// no traffic any more.
    fn keep_evidence(&mut self) {
        let recent = &self.context.recent;
        if recent.stable.requests == 0 && recent.stable_before.is_some() {
            self.release.stable_before = recent.stable_before;
        }
        let since = match self.release.phase {
            Phase::Ramping { since, .. } | Phase::Verifying { since, .. } => Some(since),
            _ => None,
        };
        let step = self.context.recent.step;
        let step = step.filter(|step| since == Some(step.since) && step.sum.requests > 0);
        let is_due = match (&self.release.evidence, &step) {
            (Some(kept), Some(step)) => {
                kept.since != step.since || step.at.since(kept.at) >= KEEP_EVIDENCE
            }
            (kept, step) => kept.is_some() != step.is_some(),
        };
        if is_due {
            self.release.evidence = step;
        }
    }

    fn unknown(&mut self) {
        let now = self.context.now;
        let since = *self.release.unknown.get_or_insert(now);
        if now.since(since) >= UNKNOWN_ALERT
            && !std::mem::replace(&mut self.release.unknown_alerted, true)
        {
            self.alert(Alert::EvidenceUnknown);
        }
    }

    /// Nothing speaks against the candidate.
    pub(super) fn quiet(&mut self) {
        let now = self.context.now;
        if self.release.phase.name() != PhaseName::Suspect {
            self.release.shared_fault = None;
        }
        let is_lowered = self.release.is_lowered();
        let is_suspended = self.release.suspension().is_some();
        match &mut self.release.phase {
            // It begins again at its weight, which may be above the first step.
            Phase::Ramping { .. } if is_suspended => {}
            Phase::Suspect {
                share,
                resume_to,
                quiet,
                ..
            } => {
                let has_recovered = now.since(*quiet.get_or_insert(now)) >= QUIET && !is_lowered;
                if has_recovered || self.evidence.is_hurried() {
                    self.release.phase = Phase::on(*resume_to, *share, now);
                    self.release.stable_failed = None;
                    self.release.shared_fault = None;
                    if self.evidence.verdict() == Verdict::Evacuate {
                        self.quiet();
                    }
                }
            }
            Phase::FailedBack { until, .. } if now >= *until => self.recover(),
            phase @ (Phase::Verifying { .. } | Phase::Ramping { .. }) => {
                let share = phase.share();
                if self.may_move(Move::Step) {
                    match self.release.waits {
                        true => self.give_first_users(),
                        false => self.ramp_on(share),
                    }
                    // What a person began the evidence has confirmed: it goes on when the policy gets more steps.
                    let by_person = self.release.moved_by == MovedBy::Command;
                    if by_person && matches!(self.release.phase, Phase::Stable { .. }) {
                        self.release.moved_by = MovedBy::Evidence;
                    }
                }
                self.ask();
            }
            Phase::Stable { .. }
            | Phase::Probing { .. }
            | Phase::Lowering { .. }
            | Phase::Returning { .. }
            | Phase::FailedBack { .. }
            | Phase::Freezing { .. }
            | Phase::Draining { .. }
            | Phase::Preparing { .. }
            | Phase::Aborted { .. } => {}
        }
    }

    /// Something speaks against the candidate: it takes no further step.
    fn breached(&mut self) {
        let now = self.context.now;
        match &mut self.release.phase {
            phase @ (Phase::Stable { .. } | Phase::Ramping { .. }) => {
                *phase = Phase::Suspect {
                    share: phase.share(),
                    resume_to: phase.resume_to(),
                    since: now,
                    quiet: None,
                    asked: false,
                };
            }
            Phase::Suspect { quiet, .. } => {
                *quiet = None;
                self.ask();
            }
            Phase::Verifying { .. } => self.ask(),
            // The cool-down ends by time alone: the evidence is still that of the fault.
            Phase::FailedBack { until, .. } if now >= *until => self.recover(),
            Phase::Probing { .. }
            | Phase::Lowering { .. }
            | Phase::Returning { .. }
            | Phase::FailedBack { .. }
            | Phase::Freezing { .. }
            | Phase::Draining { .. }
            | Phase::Preparing { .. }
            | Phase::Aborted { .. } => {}
        }
    }

    fn fired(&mut self, trigger: Trigger, permit: Permit) {
        self.release.shared_fault = None;
        let now = self.context.now;
        if let Phase::Lowering { .. } = self.release.phase {
            // A candidate that fails most users does not wait for the next step.
            if matches!(
                trigger,
                Trigger::Outage | Trigger::Drift | Trigger::Misrouted
            ) && self.release.is_guarded(now, trigger)
                && self.guard().is_attributed()
            {
                self.note_blame();
                self.trip(Cause::Trigger(trigger));
            }
            return;
        }
        let allowed = match self.release.phase {
            // The candidate has no share yet, so no permit is needed.
            Phase::Verifying { .. } => self.release.is_guarded(now, trigger),
            _ => self.release.may_fail_back(now, trigger) && permit == Permit::Granted,
        };
        if allowed && self.evidence.trial.is_unanswered {
            // The rollback would take the trial's users for proof that the stable version is in service.
            self.breached();
        } else if allowed && self.may_roll_back() {
            self.note_blame();
            self.begin_rollback(Cause::Trigger(trigger));
        } else if !allowed && self.release.reconnecting_until(now).is_some() {
            // The wait ends before an operator could act.
            self.breached();
        } else {
            self.withhold(Alert::Withheld(trigger));
        }
    }

    /// Rolls back a candidate that is out, from any phase in which it has users.
    fn leave_candidate(&mut self) {
        if self.release.has_users() {
            self.release.shared_fault = None;
            self.note_blame();
            self.trip(Cause::Trigger(Trigger::Outage));
        }
    }

    /// Suspects the candidate, and raises the alert once.
    fn withhold(&mut self, alert: Alert) {
        self.breached();
        if let Phase::Suspect { asked, .. } = &mut self.release.phase
            && !std::mem::replace(asked, true)
        {
            self.alert(alert);
        }
    }

    fn shared_fault(&mut self, trigger: Trigger) {
        if self.release.shared_fault.is_none() {
            self.release.shared_fault = Some(self.context.now);
            self.alert(Alert::SharedFault(trigger));
        }
        self.breached();
    }

    /// Whether a verification can end by itself.
    pub(super) fn has_verification(&self) -> bool {
        let policy = self.context.policy;
        self.release.is_verified(policy) && policy.ramp != Ramp::Unguarded
    }

    /// The cool-down is over. Without a verification channel the first step of the ramp is the proof.
    fn recover(&mut self) {
        if self.guard().is_stable_out() {
            // The candidate is tried instead, and gets its share at once if it does better.
        } else if let Some(share) = self.release.retry_share(self.context.policy) {
            self.retry(share);
        } else if self.has_verification() {
            if self.may_move(Move::Verify) {
                self.verify();
            }
        } else if self.context.policy.ramp == Ramp::Automatic && self.may_move(Move::Return) {
            self.first_step();
        }
    }

    /// Gives a candidate that failed back its first step.
    pub(super) fn first_step(&mut self) {
        self.begin_attempt();
        self.ramp_on(Share::ZERO);
    }

    /// Starts to verify the candidate without users.
    pub(super) fn verify(&mut self) {
        self.begin_attempt();
        let now = self.context.now;
        self.release.phase = match self.release.untried {
            true => self.context.policy.shadowing(now),
            false => Phase::verifying(Share::ZERO, now),
        };
    }

    /// Takes the step after `share`, or ends the ramp. Without an automatic ramp the step is kept.
    pub(super) fn ramp_on(&mut self, share: Share) {
        self.release.waits = false;
        let target = self.release.target;
        let next = self.context.policy.step_after(share, target);
        if next.is_none() {
            self.pass_cap();
        }
        self.release.phase = match next {
            Some(share) if self.context.policy.ramp == Ramp::Automatic => {
                Phase::on(ResumeTo::Ramping, share, self.context.now)
            }
            next => Phase::Stable {
                share: next.unwrap_or(share),
            },
        };
    }

    /// Ends phases that only an automatic ramp or a judgement could end, when the policy no longer has
    /// them. This moves no traffic.
    pub(super) fn follow_ramp_mode(&mut self) {
        let ramp = self.context.policy.ramp;
        match self.release.phase {
            // The policy gave it this share or ended the ramp here, and lets it go on now.
            Phase::Stable { share }
                if ramp == Ramp::Automatic
                    && self.release.moved_by != MovedBy::Command
                    && share > Share::ZERO
                    && (share < self.context.policy.end(self.release.target)
                        || self.release.is_at_cap(self.context.policy)) =>
            {
                self.release.phase = Phase::on(ResumeTo::Ramping, share, self.context.now);
            }
            Phase::Ramping { share, .. } if ramp != Ramp::Automatic => {
                self.release.phase = Phase::Stable { share };
            }
            Phase::Suspect { share, .. }
            | Phase::Lowering { share, .. }
            | Phase::Probing { before: share, .. }
                if ramp == Ramp::Unguarded =>
            {
                self.release.phase = Phase::Stable { share };
            }
            _ => {}
        }
    }

    /// Asks a person once when a phase or a step has been undecided for too long. A suspicion that ends does not begin
    /// the time of the step anew.
    fn ask(&mut self) {
        let now = self.context.now;
        // Then the evidence is not what the step waits for.
        let is_held = match self.hold() {
            Some(StepHold::Person) => self.release.approval.ready.is_some(),
            Some(StepHold::Gate(_)) => self.release.approval.asks_gates.is_some(),
            hold => hold.is_some() || self.release.approval.awaits_group,
        };
        let (since, asked) = match &mut self.release.phase {
            Phase::Verifying { .. } | Phase::Ramping { .. } if is_held => return,
            Phase::Suspect { since, asked, .. } | Phase::Verifying { since, asked, .. } => {
                (*since, asked)
            }
            Phase::Ramping { since, .. } => {
                let step = self.release.step.get_or_insert(StepTime::begin(*since));
                (step.since, &mut step.asked)
            }
            _ => return,
        };
        if now.since(since) >= self.context.policy.guards.ask_after
            && !std::mem::replace(asked, true)
        {
            self.alert(Alert::Undecided);
        }
    }

    /// Waits until enough Envoys run a step of the ramp, and all of them the end of a fail-back. Evidence from
    /// before does not count for the new share.
    pub(super) fn check_quorum(&mut self) {
        let now = self.context.now;
        let confirmed = self.context.confirmed;
        let quorum = match self.release.phase {
            Phase::Ramping { .. } => {
                let quorum = self.context.policy.quorum;
                quorum.filter(|quorum| confirmed.is_none_or(|share| share < quorum.least))
            }
            Phase::FailedBack { .. } | Phase::Aborted { .. }
                if self.release.unconfirmed.is_some() =>
            {
                let Some(share) = confirmed else {
                    // Just after a restart it is not known.
                    return;
                };
                (share < OUTCOME.least).then_some(OUTCOME)
            }
            _ => None,
        };
        let Some(quorum) = quorum else {
            self.release.unconfirmed = None;
            return;
        };
        let waiting = self.release.unconfirmed.get_or_insert(Unconfirmed {
            since: now,
            alerted: false,
        });
        let late = now.since(waiting.since) >= quorum.timeout;
        if late && !std::mem::replace(&mut waiting.alerted, true) {
            self.alert(Alert::Unconfirmed);
        }
    }
}
