//! The third stage: moving some users to the stable version, to learn whose fault something is. Its input is the
//! [`Observations`] and the diagnosis. Its output is a [`TrialOrder`], which the state machine carries out.
//!
//! One trial runs at a time, and comes before any decision to roll back:
//!
//! - A [`retest`] moves the requests of one finding: a user, a route, or those that the last step added.
//! - A [`step_back`] lowers the share, usually from 100% to no less than 50%, because the stable version has too few
//!   requests for a comparison. It examines the candidate's [`faults`], prepares a [`preemption`], or checks whether a
//!   failed stable version has recovered.
//!
//! Pods can harm a database without any request. So a retest of a workload whose builds both fail lowers its pods too.
//!
//! Each has its own statistical rule for reaching a [`Conclusion`]. Only [`Conclusion::CandidateFault`] leads to a
//! rollback. After any other one, and after a minute without an answer, the users return. `machine/trial.rs` lists what
//! interrupts a trial.

mod faults;
pub(crate) mod preemption;
mod retest;
mod step_back;

use ombre_plan::share::Share;

use crate::checks::StableFault;
use crate::detect::attribution::Conclusion;
use crate::diagnose::{Diagnosis, StableUpdate, TrialStatus};
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::machine::{Release, StepBackFor, TrialMove, TrialOrder};
use crate::observe::{Observations, PodState};
use crate::samples::Row;
use crate::tick::Side;
use crate::timing::HANG;
use crate::view::ReleaseView;
use faults::Faults;
use retest::Retest;
pub(crate) use step_back::Purpose;
use step_back::StepBack;

/// The trials of one release.
#[derive(Debug, Clone, Default)]
pub(crate) struct Trials {
    running: Option<Running>,
    /// The conclusion with the moved requests that show it, until the release has stored it.
    concluded: Option<(Conclusion, Count)>,
    pub(crate) faults: Faults,
    /// Whether the stable version is being replaced, so that no user can return to it.
    is_stable_retired: bool,
    pods: Option<PodState>,
    /// When a job last asked for the candidate's slot.
    preemption_requested: Option<Moment>,
}

#[derive(Debug, Clone)]
enum Running {
    Retest(Retest),
    StepBack(StepBack),
}

impl Trials {
    /// Looks for faults that only a step back can attribute. Call it before the stable version is examined again.
    pub(crate) fn find_faults(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        diagnosis: &Diagnosis,
    ) {
        let now = observed.ticked;
        let ends_with_watch = view.spec.rules.is_scaled || view.terms.watch == Millis::ZERO;
        self.is_stable_retired = view.release.promoted
            && (self.is_stable_retired
                || ends_with_watch && self.watch_left(view, observed, now, false).is_none());

        if self.is_stable_retired() && view.spec.rules.is_scaled {
            // Trials of the old pods say nothing about the new ones.
            self.faults = Faults::default();
        }

        self.faults.is_stable_broken = diagnosis.stable.has_failed_in_service();
        let is_stepping_back = self.step_back().is_some();
        let applies = view.has_deadline()
            && (self.has_all_users(view)
                || self
                    .faults
                    .may_resume_rollback(view, observed, is_stepping_back))
            && self.may_step_back(view, now);
        if applies {
            self.faults.find(
                view,
                observed,
                is_stepping_back || diagnosis.stable.had_fault(),
            );
        } else {
            self.faults.clear();
        }
    }

    /// Adds a tick to the running trial. Returns what its end has shown of the stable version.
    pub(crate) fn observe(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        diverted: &[Row],
    ) -> Option<StableUpdate> {
        let Some(stored) = view.release.test() else {
            self.running = None;
            self.concluded = None;
            return None;
        };
        if stored.lowers_pods && self.running.is_none() && self.pods != Some(PodState::Lowered) {
            return None;
        }
        let step_back = match self
            .running
            .get_or_insert_with(|| Running::Retest(Retest::begin(stored, observed.ticked)))
        {
            Running::StepBack(step_back) => step_back,
            Running::Retest(retest) => {
                self.concluded = retest.observe(view, observed, stored, diverted);
                return None;
            }
        };
        step_back.observe(observed);
        if self.preemption_requested.is_some() {
            step_back.cancel_extension();
        }
        let overall = step_back.overall(observed);
        if view.has_stranded_peer && step_back.purpose() == Purpose::Attribution {
            // Its group has stepped back to a version that is out. No result is kept, so the trial is repeated later.
            self.concluded = Some((Conclusion::Inconclusive, overall.stable.harmed()));
            return None;
        }
        let is_cancelled =
            step_back.purpose() == Purpose::Preemption && self.preemption_requested.is_none();
        self.concluded = if is_cancelled {
            Some((Conclusion::Inconclusive, overall.stable.harmed()))
        } else {
            step_back.conclude(self.faults.current(), observed)
        };

        let (conclusion, _) = self.concluded?;
        self.faults
            .record(conclusion, step_back.scopes(), overall, observed);
        if conclusion == Conclusion::StableWorse {
            return Some(StableUpdate::Worse(StableFault::outage(
                overall,
                observed.table(),
                view.terms,
            )));
        }
        (overall.stable.all > 0).then_some(StableUpdate::NoWorse)
    }

    pub(crate) fn begin_step_back(
        &mut self,
        purpose: Purpose,
        observed: &Observations,
        now: Moment,
    ) {
        let (faults, duration) = match purpose {
            Purpose::Attribution => (self.faults.current(), self.faults.extended_duration()),
            Purpose::Preemption | Purpose::Recovery => (&[][..], Millis::ZERO),
        };
        self.running = Some(Running::StepBack(StepBack::begin(
            purpose, faults, duration, observed, now,
        )));
    }

    /// What the state machine needs to begin, widen or end the trial.
    pub(crate) fn order(&self, view: ReleaseView<'_>, observed: &Observations) -> TrialOrder<'_> {
        let moves = self
            .step_back()
            .map_or(TrialMove::Retest, |step_back| TrialMove::StepBack {
                question: match (step_back.purpose(), self.faults.shown().first()) {
                    (Purpose::Attribution, Some(fault)) => StepBackFor::Fault(fault),
                    (Purpose::Recovery, _) => StepBackFor::Recovery,
                    _ => StepBackFor::Preemption,
                },
                share: step_back.lowered(self.share_before_step_back(view)),
            });
        TrialOrder {
            is_enabled: view.has_trials(),
            moves,
            concluded: self.concluded,
            is_unanswered: is_unanswered(view, observed),
        }
    }

    pub(crate) fn status(&self, observed: &Observations) -> TrialStatus {
        TrialStatus {
            is_stepping_back: self.step_back().is_some(),
            is_stable_retired: self.is_stable_retired(),
            shares_broken_endpoints: self.faults.are_shared_endpoints(observed),
        }
    }

    /// Whether the candidate has all users, apart from those of a step back.
    pub(crate) fn has_all_users(&self, view: ReleaseView<'_>) -> bool {
        self.share_before_step_back(view) == Share::FULL && !view.spec.is_limited
    }

    /// The rest of the watch after a promotion. It is zero while something extends it, and `None` when it is over.
    pub(crate) fn watch_left(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
        now: Moment,
        is_blackout: bool,
    ) -> Option<Millis> {
        let left = view.watch_time_left(now)?;
        let newest = observed.judge.candidate_lately(now, 2);
        let is_extended = newest.errors > 0 && newest.errors >= newest.requests / 2
            || self.faults.unexcused(view, observed).is_some()
            || view.is_held_by_caller()
            || is_blackout && !view.terms.is_urgent
            || view.release.paused.is_some();
        (left > Millis::ZERO || is_extended).then_some(left)
    }

    /// Whether a stable version that failed with its last users should get a few again, to show a recovery.
    pub(crate) fn is_recovery_check_due(&self, view: ReleaseView<'_>, now: Moment) -> bool {
        self.has_all_users(view)
            && self.may_step_back(view, now)
            && view.time_since_raise(now) >= self.faults.backoff()
    }

    /// Notes when a job has asked for the candidate's slot. `None` withdraws the request.
    pub(crate) const fn set_preemption_request(&mut self, at: Option<Moment>) {
        self.preemption_requested = at;
    }

    /// New stable pods ask for the candidate's users, as a job asks for its slot.
    pub(crate) fn observe_pods(&mut self, pods: Option<PodState>, now: Moment) {
        if self.is_stable_replaced() {
            self.preemption_requested = None;
        }
        self.pods = pods;
        if self.is_stable_replaced() {
            self.preemption_requested = Some(now);
        }
    }

    /// Follows a stored change of the release. A step back continues when its share changes.
    pub(crate) fn follow(&mut self, view: ReleaseView<'_>, before: &Release) {
        let stored = view.release.test();
        if before.test() != stored {
            self.concluded = None;
            self.running.take_if(|it| matches!(it, Running::Retest(_)));
        }
        if stored.is_none() {
            self.running = None;
        }
    }

    /// Call it when the evidence is discarded. A retest counts its own requests, and a waiting job still waits.
    pub(crate) fn reset(&mut self) {
        self.running
            .take_if(|it| matches!(it, Running::StepBack(_)));
        self.faults = Faults::default();
        self.is_stable_retired = false;
    }

    pub(crate) const fn is_stable_replaced(&self) -> bool {
        matches!(self.pods, Some(PodState::Replaced))
    }

    const fn is_stable_retired(&self) -> bool {
        self.is_stable_retired && !self.is_stable_replaced()
    }

    const fn step_back(&self) -> Option<&StepBack> {
        match &self.running {
            Some(Running::StepBack(step_back)) => Some(step_back),
            Some(Running::Retest(_)) | None => None,
        }
    }

    fn share_before_step_back(&self, view: ReleaseView<'_>) -> Share {
        let stored = self.step_back().and(view.release.test());
        stored.map_or(view.share(), |it| it.share)
    }

    fn may_step_back(&self, view: ReleaseView<'_>, now: Moment) -> bool {
        view.has_trials()
            && view.release.fails_back_by_itself(now)
            && view.share() > Share::ZERO
            && !view.spec.rules.sync_log
            && !self.is_stable_retired()
    }
}

/// Whether a step back from 100% still waits for the stable version's first success. Users of a candidate that is out
/// have nothing to lose, so they do not wait.
fn is_unanswered(view: ReleaseView<'_>, observed: &Observations) -> bool {
    let now = observed.ticked;
    view.release.test().is_some_and(|test| {
        let lost = observed.availability.after(test.since).stable.lost();
        test.share == Share::FULL
            && test.lowered_to.is_some()
            && lost.hits == lost.trials
            && now.since(test.since) < HANG
            && view.has_deadline()
            && !observed.condition(Side::Candidate, now).is_out()
    })
}
