//! Carries out the [trial](crate::trial) of a release: moves its requests, stores it as a [`Test`], and ends it.
//!
//! A trial ends with its conclusion, or is [interrupted](Step::is_interrupted). If the fault is the candidate's, a
//! [rollback](super::rollback) follows. In every other case the requests return, and no trip counts.

use ombre_plan::share::Share;

use super::action::Action;
use super::decision::{Diversion, MovedBy};
use super::evidence::QUIET;
use super::phase::{Cause, Phase, PhaseName, ResumeTo};
use super::state::Release;
use super::trial_record::{Test, TestResult, TestVerdict};
use super::{StableNow, Step, StepBackFor, TrialMove};
use crate::detect::attribution::Conclusion;
use crate::duration::Millis;
use crate::finding::{Check, Count, Finding, Level, MeasureKind, Reference, Scope, Subject};
use crate::triggers::Trigger;

/// Ends a trial whose requests keep arriving without deciding anything.
const TIMEOUT: Millis = Millis::from_secs(300);
/// Each retest can blame a good build by chance, so a build gets only this many in a [`DAY`].
const MAX_RETESTS: usize = 6;
const DAY: Millis = Millis::from_secs(86_400);
/// A fault that is found later than this after a step may be unrelated to it, and end by chance. It must then come back
/// with the step once more.
const MAX_ONSET_DELAY: Millis = Millis::from_secs(20);
/// A fault that comes with the candidate's users is found again within this time of their return.
pub(super) const MAX_RELAPSE_DELAY: Millis = Millis::from_secs(45);

impl Release {
    /// The trial under way.
    #[must_use]
    pub fn test(&self) -> Option<&Test> {
        self.tests.last().filter(|test| test.result.is_none())
    }

    /// Whether a trial has lowered its share.
    pub(crate) fn is_lowered(&self) -> bool {
        self.test().is_some_and(|test| test.lowered_to.is_some())
    }

    /// The candidate's requests that the stable version serves for a trial.
    #[must_use]
    pub fn diversion(&self) -> Option<Diversion<'_>> {
        let test = self.test().filter(|test| test.lowered_to.is_none())?;
        match &test.subject.scope {
            Scope::User(unit) => Some(Diversion::Unit(*unit)),
            Scope::Route(route) => Some(Diversion::Route(route)),
            _ => None,
        }
    }

    /// The verdict on this subject at the present share. A first success of a tentative trial is none.
    pub(crate) fn tested(&self, subject: &Subject) -> Option<TestVerdict> {
        let last = self
            .tests
            .iter()
            .rfind(|test| test.subject == *subject && test.share == self.phase.share())?;
        Some(last.result?.verdict).filter(|verdict| *verdict != TestVerdict::Helped)
    }

    /// Whether lowering the present share has made no difference.
    pub(crate) fn has_lowered_in_vain(&self) -> bool {
        self.tests_with(TestVerdict::Unchanged)
            .any(|test| test.lowered_to.is_some() && test.share == self.phase.share())
    }

    pub(crate) fn tests_with(&self, verdict: TestVerdict) -> impl Iterator<Item = &Test> {
        self.tests
            .iter()
            .filter(move |test| test.result.is_some_and(|it| it.verdict == verdict))
    }
}

impl Step<'_> {
    pub(super) fn begin_trial(&mut self) {
        let test = match self.evidence.trial.moves {
            TrialMove::Retest if let Some(fault) = self.evidence.starvation => {
                Some(self.trial_without_pods(fault))
            }
            TrialMove::Retest => self.next_retest(),
            TrialMove::StepBack { question, share } => Some(self.next_step_back(question, share)),
        };
        let Some(test) = test else { return };
        if let Some(share) = test.lowered_to {
            self.set_trial_share(share);
        }
        self.release.tests.push(test);
        self.actions.push(Action::ReportTest);
    }

    /// Ends the running trial, or widens it.
    pub(super) fn follow_trial(&mut self, is_restart: bool) {
        let Some(test) = self.release.test().cloned() else {
            return;
        };
        let order = self.evidence.trial;
        if is_restart || self.is_interrupted(&test) {
            self.end_trial(&test, Conclusion::Inconclusive, Count::default());
        } else if let Some((conclusion, moved)) = order.concluded {
            self.end_trial(&test, conclusion, moved);
        } else if let TrialMove::StepBack { share, .. } = order.moves
            && let Some(stored) = self.release.tests.last_mut()
            && stored.lowered_to.replace(share) != Some(share)
        {
            self.set_trial_share(share);
        }
    }

    fn is_interrupted(&self, test: &Test) -> bool {
        let now = self.context.now;
        !self.controls_share(test)
            || !self.release.fails_back_by_itself(now)
            || !self.evidence.trial.is_enabled
            || self.context.policy.sync_log
            || self.release.accepted.contains(&test.subject)
            || now.since(test.since) >= TIMEOUT
    }

    /// Whether neither a rollback nor an operator has moved the share since the trial set it.
    fn controls_share(&self, test: &Test) -> bool {
        let phase = &self.release.phase;
        let share = test.lowered_to.unwrap_or(test.share);
        // Another release of its group may have stepped back further.
        let follows_group =
            self.context.policy.group.is_some() && self.is_stepping_back() && phase.share() < share;
        let is_overruled = test.lowered_to.is_some() && self.release.moved_by == MovedBy::Command;
        matches!(
            phase.name(),
            PhaseName::Stable | PhaseName::Suspect | PhaseName::Ramping
        ) && (phase.share() == share || follows_group)
            && !is_overruled
    }

    fn end_trial(&mut self, test: &Test, conclusion: Conclusion, during: Count) {
        let verdict = match conclusion {
            Conclusion::CandidateFault => TestVerdict::Helped,
            Conclusion::SharedFault | Conclusion::StableWorse => TestVerdict::Unchanged,
            Conclusion::FaultEnded | Conclusion::Inconclusive => TestVerdict::Inconclusive,
        };
        if let Some(stored) = self.release.tests.last_mut() {
            stored.result = Some(TestResult { verdict, during });
        }
        self.actions.push(Action::ReportTest);

        if conclusion == Conclusion::CandidateFault && !test.is_tentative {
            self.note_blame();
            let cause = Cause::Trigger(match test.subject.check {
                Check::Outage => Trigger::Outage,
                _ => Trigger::Test,
            });
            // A step back has already shown that the stable version serves.
            if self.is_stepping_back() {
                self.continue_rollback(cause);
            } else {
                self.begin_rollback(cause);
            }
        } else if test.lowers_pods {
            // The users return step by step, as new pods become ready. No request could outdate the old ones' failures.
            self.actions.push(Action::ForgetEvidence);
        } else if test.lowered_to.is_some() && self.controls_share(test) {
            self.set_trial_share(test.share);
            if self.is_stepping_back() {
                self.end_suspicion();
            }
        }
    }

    /// The move of a trial is no breach, so the next quiet judgement ends the suspicion.
    pub(super) const fn end_suspicion(&mut self) {
        if let Phase::Suspect { quiet, .. } = &mut self.release.phase {
            *quiet = Some(self.context.now.before(QUIET));
        }
    }

    /// Steps back are paced by their results, so they have no daily limit, and only the newest is kept.
    fn next_step_back(&mut self, question: StepBackFor<'_>, lowered_to: Share) -> Test {
        self.release
            .tests
            .retain(|it| it.lowered_to.is_none() || it.subject.check == Check::Baseline);
        let of_stable = |measure| Subject {
            check: Check::Test,
            scope: Scope::All,
            measure,
        };
        let (subject, before) = match question {
            StepBackFor::Fault(fault) => (fault.subject(), fault.candidate),
            StepBackFor::Preemption => (of_stable(MeasureKind::Other), Count::default()),
            StepBackFor::Recovery => (of_stable(MeasureKind::Failed), Count::default()),
        };
        Test {
            subject,
            since: self.context.now,
            share: self.release.phase.share(),
            lowered_to: Some(lowered_to),
            lowers_pods: false,
            before,
            usual: Count::default(),
            is_tentative: false,
            result: None,
        }
    }

    /// The trial of the first finding that asks for one. A fault of all requests comes first, because it hits each user
    /// and route too.
    fn next_retest(&mut self) -> Option<Test> {
        let findings = self.evidence.findings.iter();
        let mut findings = Vec::from_iter(findings.filter(|it| it.level == Level::Test));
        if findings.is_empty() || !self.may_retest() {
            return None;
        }
        findings.sort_by_key(|it| it.scope != Scope::All);
        self.release
            .tests
            .retain(|test| self.context.now.since(test.since) < DAY);
        findings
            .into_iter()
            .find_map(|finding| self.retest_of(finding))
            .filter(|_| self.release.tests.len() < MAX_RETESTS)
    }

    fn may_retest(&self) -> bool {
        let release = &self.release;
        let is_set_by_operator = release.moved_by == MovedBy::Command
            && release.phase.resume_to() == ResumeTo::Stable
            && release.target == release.phase.share();
        self.evidence.trial.is_enabled
            && release.test().is_none()
            && (self.evidence.stable != StableNow::Out || self.evidence.suspects_pods)
            && release.may_fail_back(self.context.now, Trigger::Test)
            && !(self.context.policy.sync_log || release.promoted || is_set_by_operator)
    }

    fn retest_of(&self, finding: &Finding) -> Option<Test> {
        let share = self.release.phase.share();
        let lowered_to = match (&finding.scope, finding.against) {
            (Scope::All, Reference::Baseline) => Some(
                self.release
                    .baseline
                    .as_ref()
                    .filter(|it| it.share < share)?
                    .share,
            ),
            // The stable version has got worse, perhaps with the first step already. One request can lock a shared table,
            // so the candidate keeps only what it needs to stay judged.
            (Scope::All, Reference::Stable) if finding.check == Check::Baseline => {
                Some(Some(Share::SMALLEST).filter(|it| *it < share)?)
            }
            // Filters divert only what a policy can name.
            (scope, _) if scope.endpoint().is_some() => return None,
            // In a group, a diverted user would keep the other candidates.
            (Scope::User(_) | Scope::Route(_), _) if self.context.policy.group.is_none() => None,
            _ => return None,
        };
        let subject = finding.subject();
        // At 100%, nothing shows that the stable pods fail too.
        let lowers_pods =
            self.evidence.suspects_pods && lowered_to.is_some() && share < Share::FULL;
        self.release.tested(&subject).is_none().then(|| Test {
            is_tentative: lowered_to.is_some() && self.may_be_coincidence(&subject),
            subject,
            since: self.context.now,
            share,
            lowered_to,
            lowers_pods,
            before: finding.candidate,
            usual: finding.reference,
            result: None,
        })
    }

    fn may_be_coincidence(&self, subject: &Subject) -> bool {
        let is_later_than = |delay| {
            let raised = self.release.raised;
            raised.is_none_or(|raised| self.context.now.since(raised) > delay)
        };
        if !self.evidence.has_deadline {
            return is_later_than(MAX_ONSET_DELAY);
        }
        // The steps follow each other so closely that a transient fault often begins with one.
        let own = self
            .release
            .tests
            .iter()
            .filter(|it| it.subject == *subject);
        let mut verdicts = own.filter_map(|it| Some(it.result?.verdict));
        let last = verdicts.rfind(|it| *it != TestVerdict::Inconclusive);
        last != Some(TestVerdict::Helped) || is_later_than(MAX_RELAPSE_DELAY)
    }

    const fn is_stepping_back(&self) -> bool {
        matches!(self.evidence.trial.moves, TrialMove::StepBack { .. })
    }

    pub(super) fn set_trial_share(&mut self, share: Share) {
        self.release.phase = Phase::Suspect {
            share,
            resume_to: self.release.phase.resume_to(),
            since: self.context.now,
            quiet: None,
            asked: false,
        };
    }
}
