//! `ombre accept`: the differences that an operator has seen, and wants this build to have.

use super::Step;
use super::action::CommandRefusal;
use super::record::Acceptance;
use super::state::Release;
use super::trial_record::TestVerdict;
use crate::finding::{Check, Finding, Level, MeasureKind};

const MOST: usize = 256;

impl Release {
    pub(crate) fn has_accepted(&self, finding: &Finding) -> bool {
        let sized = &self.record.accepted;
        let mut subject = finding.subject();
        if subject.check == Check::Route
            && subject.measure == MeasureKind::Answered
            && !self.accepted.contains(&subject)
        {
            // Earlier releases did not tell the statuses of a route apart.
            subject.measure = MeasureKind::Refused;
        }
        // Tests and earlier releases store no size.
        let is_unsized =
            self.accepted.contains(&subject) && sized.iter().all(|it| it.subject != subject);
        is_unsized || sized.iter().any(|accepted| accepted.covers(finding))
    }
}

impl Step<'_> {
    /// Accepts the differences that the status shows, and one for which a test failed the candidate back.
    pub(super) fn accept(&mut self) -> Result<(), CommandRefusal> {
        let Release {
            accepted,
            record,
            tests,
            ..
        } = &mut self.release;
        let before = accepted.len() + record.accepted.len();
        let shown = self
            .evidence
            .findings
            .iter()
            .chain(self.evidence.uncompared)
            .filter(|it| it.level >= Level::Hold && it.is_acceptable());
        let shown = shown.take(MOST.saturating_sub(record.accepted.len()));
        record.accepted.extend(shown.clone().map(Acceptance::of));
        let helped = tests.last().filter(|test| {
            test.result
                .is_some_and(|it| it.verdict == TestVerdict::Helped)
        });
        for subject in shown
            .map(Finding::subject)
            .chain(helped.map(|test| test.subject.clone()))
        {
            if !accepted.contains(&subject) {
                accepted.push(subject);
            }
        }
        if accepted.len() + record.accepted.len() == before {
            return Err(CommandRefusal::NothingToAccept);
        }
        Ok(())
    }
}
