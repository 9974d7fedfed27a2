//! The trials that lower the pods of a workload with its share.

use ombre_plan::share::Share;

use super::Step;
use super::phase::Phase;
use super::state::Release;
use super::trial::MAX_RELAPSE_DELAY;
use super::trial_record::{Test, TestVerdict};
use crate::duration::Moment;
use crate::finding::{Check, Count, MeasureKind, Scope, Subject};

/// A verdict takes two such trials. A dependency that comes and goes must not restart the pods for ever.
const MAX_TRIALS: usize = 4;

/// The stable pods fail since the candidate's have started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Starvation {
    /// Their failed requests now, and before those started.
    pub(crate) present: Count,
    pub(crate) usual: Count,
}

impl Release {
    /// The share for which the running trial leaves the candidate its pods.
    #[must_use]
    pub fn pods_on_trial(&self) -> Option<Share> {
        let test = self.test().filter(|it| it.lowers_pods)?;
        match test.lowered_to? {
            Share::SMALLEST => Some(Share::ZERO),
            share => Some(share),
        }
    }

    /// Whether a promoted candidate lends the stable version some users, to see whether it can take all.
    #[must_use]
    pub fn is_checking_way_back(&self) -> bool {
        let is_preemption =
            |it: &Test| (it.subject.check, it.subject.measure) == (Check::Test, MeasureKind::Other);
        self.record.promoted.is_some()
            && matches!(self.phase, Phase::Suspect { .. })
            && self.tests.last().is_some_and(is_preemption)
    }

    /// The last trial, if it has taken all pods and the ramp has not begun again.
    pub(crate) fn suspension(&self) -> Option<&Test> {
        let last = self.tests.last().filter(|it| it.lowers_pods);
        last.filter(|_| self.phase.share() == Share::SMALLEST)
    }

    /// The last trial, if it has helped, and new pods have only just started.
    pub(crate) fn expected_relapse(&self, now: Moment) -> Option<&Test> {
        let has_helped = |it: &&Test| {
            it.lowers_pods
                && it
                    .result
                    .is_some_and(|it| it.verdict == TestVerdict::Helped)
        };
        let is_recent = self.suspension().is_some()
            || self
                .raised
                .is_some_and(|at| now.since(at) <= MAX_RELAPSE_DELAY);
        self.tests.last().filter(has_helped).filter(|_| is_recent)
    }

    /// Whether another trial may lower the pods. One that did not help has cleared them.
    pub(crate) fn may_lower_pods(&self) -> bool {
        let earlier = self.tests.iter().filter(|it| it.lowers_pods);
        let mut vain = self.tests_with(TestVerdict::Unchanged);
        earlier.count() < MAX_TRIALS && !vain.any(|it| it.lowers_pods)
    }
}

impl Step<'_> {
    pub(super) fn trial_without_pods(&self, fault: Starvation) -> Test {
        let subject = Subject {
            check: Check::Baseline,
            scope: Scope::All,
            measure: MeasureKind::Failed,
        };
        Test {
            is_tentative: self.release.expected_relapse(self.context.now).is_none(),
            subject,
            since: self.context.now,
            share: self.release.phase.share(),
            lowered_to: Some(Share::SMALLEST),
            lowers_pods: true,
            before: fault.present,
            usual: fault.usual,
            result: None,
        }
    }

    /// Gives the first users back once their pods are ready, and have run without a relapse.
    pub(super) fn end_suspension(&mut self) {
        let policy = self.context.policy;
        let first = policy.step_after(Share::SMALLEST, self.release.target);
        let share = policy.weight.max(first.unwrap_or_default());
        let is_over = self
            .release
            .suspension()
            .is_some_and(|it| it.result.is_some())
            && matches!(self.release.phase, Phase::Ramping { .. });
        if is_over && !self.lacks_pods_for(share) {
            self.set_trial_share(share);
            self.end_suspicion();
        }
    }

    /// Whether a trial has left it too few pods for this share.
    pub(super) fn lacks_pods_for(&self, share: Share) -> bool {
        let capacity = self.context.outside.capacity;
        self.release.tests.last().is_some_and(|it| it.lowers_pods)
            && share > self.release.phase.share()
            && capacity.is_some_and(|it| it < share)
    }
}
