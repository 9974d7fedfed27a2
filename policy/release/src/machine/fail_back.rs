//! The fail-back: freeze, drain, switch and cool-down, with its time limit and its abort.

use ombre_plan::share::Share;

use super::Step;
use super::action::{Action, Alert};
use super::approval::StepApproval;
use super::decision::DecisionId;
use super::phase::{AbortReason, Cause, FailBack, Phase, SWITCH_TIMEOUT, Turn, WriteOwner};
use super::reach::Blame;
use super::rules::Retry;
use super::state::Unconfirmed;
use crate::duration::{Millis, Moment};

const DAY: Millis = Millis::from_secs(86_400);
/// The first cool-down of a candidate that was never up.
const SOON: Millis = Millis::from_secs(10);
/// The most that jitter adds to a cool-down, as a fraction.
const MAX_JITTER: f64 = 0.2;

impl Step<'_> {
    /// Fails back automatically. Counts the trip, and locks automatic moves when there are too many.
    pub(super) fn trip(&mut self, cause: Cause) {
        self.count_trip();
        self.fail_back(cause);
    }

    /// Rolls an inconclusive build back, as the policy commands. That is no trip, but it doubles the cool-down.
    pub(super) fn withdraw(&mut self) {
        self.release.record.inconclusive = true;
        self.release.reach.blame = Blame::Version;
        self.count_fail_back();
        self.fail_back(Cause::Command);
    }

    fn count_fail_back(&mut self) {
        let now = self.context.now;
        let fail_backs = &mut self.release.reach.fail_backs;
        fail_backs.retain(|at| now.since(*at) < DAY);
        fail_backs.push(now);
    }

    pub(super) fn count_trip(&mut self) {
        let now = self.context.now;
        if self.release.reach.blame != Blame::Version {
            return self.count_fail_back();
        }
        self.release.trips.retain(|at| now.since(*at) < DAY);
        self.release.trips.push(now);
        let too_many = self.context.policy.guards.trips_per_day as usize;
        if self.release.trips.len() >= too_many && self.release.locked.is_none() {
            self.release.locked = Some(now);
            self.alert(Alert::Locked);
        }
    }

    /// Starts with freeze and drain if the candidate has writes that the stable version lacks. Otherwise it
    /// switches at once.
    pub(super) fn fail_back(&mut self, cause: Cause) {
        let now = self.context.now;
        let owned = self.release.phase.owner() == WriteOwner::Candidate;
        if !(self.context.policy.sync_log && owned) {
            return self.switch(cause);
        }
        self.release.decision_id = self.release.decision_id.next();
        self.release.phase = Phase::Freezing {
            fail_back: FailBack {
                share: self.release.phase.share(),
                resume_to: self.release.phase.resume_to(),
                since: now,
                deadline: now.after(self.context.policy.drain_timeout),
                turn: Turn::begin(now),
                cause,
            },
        };
    }

    /// The stable version takes over, and the cool-down begins.
    pub(super) fn switch(&mut self, cause: Cause) {
        let now = self.context.now;
        self.await_outcome();
        if cause == Cause::Command {
            self.release.reach.blame = Blame::Version;
        }
        let decision = self.release.decision();
        if decision.share == Share::ZERO && !decision.degraded {
            // Nobody gave it users, and so it ramps to none.
            self.release.target = Share::ZERO;
        }
        self.release.phase = Phase::FailedBack {
            since: now,
            until: now.after(self.cooldown()),
            cause,
            origin: self.origin(cause),
            tried: None,
        };
        self.release.lowered_from = None;
        self.release.followed = None;
        if self.context.policy.retry == Retry::Manual {
            self.release.failed.get_or_insert(now);
        }
        // What persons and gates said was about the way to here.
        self.release.approval = StepApproval::default();
    }

    pub(super) fn frozen(&mut self, decision_id: DecisionId, freeze_seq: u64) {
        if let Phase::Freezing { fail_back } = self.release.phase.clone()
            && decision_id == self.release.decision_id
        {
            self.release.phase = Phase::Draining {
                fail_back,
                freeze_seq,
            };
            self.actions.push(Action::StartDrain {
                decision_id,
                freeze_seq,
            });
        }
    }

    pub(super) fn drained(&mut self, decision_id: DecisionId, applied_seq: u64) {
        if let Phase::Draining {
            fail_back,
            freeze_seq,
        } = &self.release.phase
            && decision_id == self.release.decision_id
            && applied_seq >= *freeze_seq
            // Later the leases of the freeze have lapsed, and no Envoy would confirm the switch.
            && self.context.now < fail_back.deadline
        {
            self.release.phase = Phase::Preparing {
                fail_back: fail_back.clone(),
                until: self.context.now.after(SWITCH_TIMEOUT),
            };
        }
    }

    pub(super) fn prepared(&mut self, decision_id: DecisionId) {
        if let Phase::Preparing { fail_back, .. } = &self.release.phase
            && decision_id == self.release.decision_id
        {
            self.switch(fail_back.cause);
        }
    }

    pub(super) fn drain_failed(&mut self, decision_id: DecisionId) {
        if decision_id == self.release.decision_id
            && matches!(self.release.phase, Phase::Draining { .. })
        {
            self.abort(AbortReason::DrainFailed);
        }
    }

    /// Aborts a fail-back whose time is up. Runs after the event, so that a switch which all Envoys have prepared
    /// still counts.
    pub(super) fn expire(&mut self) {
        let (deadline, reason) = match &self.release.phase {
            Phase::Freezing { fail_back } => (fail_back.deadline, AbortReason::FreezeTimeout),
            Phase::Draining { fail_back, .. } => (fail_back.deadline, AbortReason::DrainTimeout),
            Phase::Preparing { until, .. } => (*until, AbortReason::PrepareTimeout),
            _ => return,
        };
        if self.context.now >= deadline {
            self.abort(reason);
        }
    }

    fn abort(&mut self, reason: AbortReason) {
        self.stop_drain();
        self.await_outcome();
        let (share, resume_to) = (self.release.phase.share(), self.release.phase.resume_to());
        self.release.phase = Phase::Aborted {
            share,
            resume_to,
            since: self.context.now,
            reason,
        };
        self.alert(Alert::Aborted(reason));
    }

    /// An Envoy that was cut off after it prepared the switch refuses writes until it gets the outcome.
    fn await_outcome(&mut self) {
        let is_prepared = matches!(self.release.phase, Phase::Preparing { .. });
        self.release.unconfirmed = is_prepared.then_some(Unconfirmed {
            since: self.context.now,
            alerted: false,
        });
    }

    pub(super) fn stop_drain(&mut self) {
        if matches!(self.release.phase, Phase::Draining { .. }) {
            let decision_id = self.release.decision_id;
            self.actions.push(Action::StopDrain { decision_id });
        }
    }

    /// The cool-down doubles with each automatic fail-back of the last day. Jitter only adds to it.
    fn cooldown(&self) -> Millis {
        let guards = &self.context.policy.guards;
        let recent = |at: &&Moment| self.context.now.since(**at) < DAY;
        let reach = &self.release.reach;
        let fail_backs = self.release.trips.iter().chain(&reach.fail_backs);
        let first = match reach.was_never_up() {
            true => guards.cooldown.min(SOON),
            false => guards.cooldown,
        };
        let doubled = first.doubled(fail_backs.filter(recent).count().saturating_sub(1));
        let cooldown = doubled.min(guards.max_cooldown);
        let jitter = cooldown.get() as f64 * MAX_JITTER * self.context.jitter.get();
        cooldown.saturating_add(Millis::new(jitter as u64))
    }
}
