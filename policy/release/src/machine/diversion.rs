//! When in doubt, test. The stable version serves the requests in doubt for a while: those of one user or route, or those
//! that the last step moved. If that helps, the candidate is the cause. If not, they return and no trip counts.

use ombre_plan::share::Share;

use super::StableNow;
use super::Step;
use super::StepBackOrder;
use super::action::Action;
use super::decision::{Diversion, MovedBy};
use super::doubt::{Test, TestResult, TestVerdict};
use super::evidence::QUIET;
use super::phase::{Cause, Phase, PhaseName, ResumeTo};
use super::receiver::part_of;
use super::state::Release;
use crate::duration::Millis;
use crate::finding::{Check, Count, Finding, Level, MeasureKind, Reference, Scope, Subject};
use crate::triggers::Trigger;

/// No test takes longer.
pub(super) const LONGEST_TEST: Millis = Millis::from_secs(300);
/// The most tests of one build within a day.
const MOST_TESTS: usize = 6;
const DAY: Millis = Millis::from_secs(86_400);
/// A fault that is found later than this after a step must come back with the step once more: it may have ended by chance.
const WITH_THE_STEP: Millis = Millis::from_secs(20);
/// A test of the stable version leaves the candidate this fraction of its share.
const REMNANT: f64 = 0.1;

impl Release {
    /// The test under way.
    #[must_use]
    pub fn test(&self) -> Option<&Test> {
        self.tests.last().filter(|test| test.result.is_none())
    }

    /// The candidate's requests that the stable version serves for a test.
    #[must_use]
    pub fn diversion(&self) -> Option<Diversion<'_>> {
        let test = self.test().filter(|test| test.lowered_to.is_none())?;
        match &test.subject.scope {
            Scope::User(unit) => Some(Diversion::Unit(*unit)),
            Scope::Route(route) => Some(Diversion::Route(route)),
            _ => None,
        }
    }

    /// The verdict on this subject at the present share. A first success of a tentative test is none.
    pub(crate) fn tested(&self, subject: &Subject) -> Option<TestVerdict> {
        let tests = self.tests.iter().rev();
        let mut tests =
            tests.filter(|test| test.subject == *subject && test.share == self.phase.share());
        let verdict = tests.next()?.result?.verdict;
        (verdict != TestVerdict::Helped).then_some(verdict)
    }
}

impl Step<'_> {
    /// Begins a test for the first finding that asks for one.
    pub(super) fn begin_test(&mut self) {
        if let Some(order) = self.evidence.step_back {
            return self.step_back(order);
        }
        let now = self.context.now;
        let doubts = self.evidence.findings.iter();
        let mut doubts = doubts
            .filter(|finding| finding.level == Level::Test)
            .peekable();
        if doubts.peek().is_none() || !self.may_test() {
            return;
        }
        self.release
            .tests
            .retain(|test| now.since(test.since) < DAY);
        let test = doubts.find_map(|finding| self.test_of(finding));
        let Some(test) = test.filter(|_| self.release.tests.len() < MOST_TESTS) else {
            return;
        };
        if let Some(share) = test.lowered_to {
            self.suspect_quietly(share);
        }
        self.release.tests.push(test);
        self.actions.push(Action::ReportTest);
    }

    /// The fleet paces these, so they have no daily limit, and only the newest is kept.
    fn step_back(&mut self, order: StepBackOrder<'_>) {
        let subject = match order.fault {
            Some(fault) => fault.subject(),
            None => Subject {
                check: Check::Test,
                scope: Scope::All,
                measure: MeasureKind::Other,
            },
        };
        let share = self.release.phase.share();
        self.release
            .tests
            .retain(|it| it.lowered_to.is_none() || it.subject.check == Check::Baseline);
        self.release.tests.push(Test {
            subject,
            since: self.context.now,
            share,
            lowered_to: Some(order.share),
            before: order.fault.map(|it| it.candidate).unwrap_or_default(),
            usual: Count::default(),
            is_tentative: false,
            result: None,
        });
        self.suspect_quietly(order.share);
        self.actions.push(Action::ReportTest);
    }

    fn widen_step_back(&mut self) {
        if let (Some(order), Some(test)) = (self.evidence.step_back, self.release.tests.last_mut())
            && test.lowered_to.replace(order.share) != Some(order.share)
        {
            self.suspect_quietly(order.share);
        }
    }

    fn may_test(&self) -> bool {
        let release = &self.release;
        let is_set_by_operator = release.moved_by == MovedBy::Command
            && release.phase.resume_to() == ResumeTo::Stable
            && release.target == release.phase.share();
        self.evidence.may_test
            && release.test().is_none()
            && self.evidence.stable != StableNow::Out
            && release.may_fail_back(self.context.now, Trigger::Test)
            && !(self.context.policy.sync_log || release.promoted || is_set_by_operator)
    }

    fn test_of(&self, finding: &Finding) -> Option<Test> {
        let (release, now) = (&self.release, self.context.now);
        let (subject, share) = (finding.subject(), release.phase.share());
        let lowered_to = match (&finding.scope, finding.against) {
            (Scope::All, Reference::Baseline) => Some(release.baseline.as_ref()?.share)
                .filter(|good| *good < share)
                .map(Some)?,
            // The stable version has got worse, perhaps with the first step already.
            (Scope::All, Reference::Stable) if finding.check == Check::Baseline => {
                Some(part_of(share, REMNANT))
                    .filter(|remnant| *remnant > Share::ZERO)
                    .map(Some)?
            }
            // Filters divert only what a policy can name.
            (scope, _) if scope.endpoint().is_some() => return None,
            // In a group, a diverted user would keep the other candidates.
            (Scope::User(_) | Scope::Route(_), _) if self.context.policy.group.is_none() => None,
            _ => return None,
        };
        // The steps of a deadline follow each other so closely that a passing fault often begins with one.
        let may_be_chance = if self.evidence.has_deadline {
            !release.tests.iter().any(|it| {
                it.subject == subject
                    && it
                        .result
                        .is_some_and(|it| it.verdict == TestVerdict::Helped)
            })
        } else {
            release
                .raised
                .is_none_or(|raised| now.since(raised) > WITH_THE_STEP)
        };
        release.tested(&subject).is_none().then_some(Test {
            subject,
            since: now,
            share,
            lowered_to,
            before: finding.candidate,
            usual: finding.reference,
            is_tentative: lowered_to.is_some() && may_be_chance,
            result: None,
        })
    }

    /// Ends a test that has a verdict, has run out of time, or that something else has overtaken.
    pub(super) fn watch_test(&mut self, is_restart: bool) {
        let (now, release) = (self.context.now, &self.release);
        let Some(test) = release.test().cloned() else {
            return;
        };
        let share = test.lowered_to.unwrap_or(test.share);
        // Another member of its group may have stepped back further.
        let follows_group =
            self.context.policy.group.is_some() && self.evidence.step_back.is_some();
        let is_in_place = (release.phase.share() == share
            || follows_group && release.phase.share() < share)
            && matches!(
                release.phase.name(),
                PhaseName::Stable | PhaseName::Suspect | PhaseName::Ramping
            );
        let is_overruled = test.lowered_to.is_some() && release.moved_by == MovedBy::Command;
        let must_end = !is_in_place
            || is_overruled
            || is_restart
            || !release.fails_back_by_itself(now)
            || !self.evidence.may_test
            || self.context.policy.sync_log
            || release.accepted.contains(&test.subject)
            || now.since(test.since) >= LONGEST_TEST;
        let inconclusive = TestResult {
            verdict: TestVerdict::Inconclusive,
            during: Count::default(),
        };
        let Some(result) = must_end.then_some(inconclusive).or(self.evidence.test) else {
            return self.widen_step_back();
        };
        if let Some(test) = self.release.tests.last_mut() {
            test.result = Some(result);
        }
        self.actions.push(Action::ReportTest);
        if result.verdict == TestVerdict::Helped && !test.is_tentative {
            self.note_blame();
            let trigger = if test.subject.check == Check::Outage {
                Trigger::Outage
            } else {
                Trigger::Test
            };
            match self.evidence.step_back {
                Some(_) => self.lower(Cause::Trigger(trigger)),
                None => self.move_to_stable(Cause::Trigger(trigger)),
            }
        } else if is_in_place && !is_overruled && test.lowered_to.is_some() {
            self.suspect_quietly(test.share);
            if let (Some(_), Phase::Suspect { quiet, .. }) =
                (self.evidence.step_back, &mut self.release.phase)
            {
                // The step back itself is no breach, so the next quiet judgement ends the suspicion.
                *quiet = Some(now.before(QUIET));
            }
        }
    }

    fn suspect_quietly(&mut self, share: Share) {
        self.release.phase = Phase::Suspect {
            share,
            resume_to: self.release.phase.resume_to(),
            since: self.context.now,
            quiet: None,
            asked: false,
        };
    }
}
