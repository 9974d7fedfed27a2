//! What a fault of the stable version means for a release with a deadline.

use ombre_plan::share::Share;

use super::Member;
use crate::checks::{self, Extent, StableFault};
use crate::duration::Moment;
use crate::finding::{Check, Count, Finding, Level, Measure, MeasureKind, Scope};
use crate::machine::TestVerdict;
use crate::triggers::drift::AnswerKind;

/// The candidate's present ratio is that of at least this many requests.
const PRESENT: u64 = 20;

impl Member {
    /// The fault of the stable version that the candidate does not have. Only a release with a deadline looks for one.
    #[must_use]
    pub fn stable_fault(&self) -> Option<&StableFault> {
        let fault = self.stable_fault.as_ref()?;
        (fault.extent != Extent::Outage || fault.outweighs(self.harmed())).then_some(fault)
    }

    /// Whether a withdrawal would leave clients clearly worse off.
    pub(super) fn is_better_overall(&self) -> bool {
        let limit = self.spec.settings.limits.errors;
        self.judgement
            .as_ref()
            .is_some_and(|it| it.favors_candidate(limit))
            || self
                .stable_fault()
                .is_some_and(|it| it.scope == Scope::All && it.outweighs(self.harmed()))
    }

    /// The candidate's newest requests that failed or were refused.
    fn harmed(&self) -> Count {
        let own = self.judge.candidate_lately(self.ticked, PRESENT);
        (own.errors.saturating_add(own.client_errors), own.requests).into()
    }

    /// A stable version without users keeps its last fault until a step back has asked it again.
    pub(super) fn examine_stable(&mut self, now: Moment) {
        let is_over = self.inquiry.is_closed;
        if self.terms.within.is_none() || !self.release.has_users() || is_over {
            self.stable_fault = None;
        } else if self.release.phase.share() < Share::FULL && self.inquiry.running.is_none() {
            let table = &self.stage.table;
            let found = checks::stable_fault(table, self.situation(now));
            self.stable_fault = match (found, self.stranded_on_stable(now)) {
                (Some(fault), _) if fault.extent == Extent::Outage => Some(fault),
                (_, Some(outage)) => Some(StableFault::outage(
                    self.availability.after(outage.first),
                    table,
                )),
                (found, None) => found,
            };
        }
    }

    /// The fault of the stable version, once no test is left that could blame the candidate for it.
    pub(super) fn fault_to_leave(&self) -> Option<&StableFault> {
        let fault = self.stable_fault()?;
        let is_clear = match fault.extent {
            Extent::Unsettled => false,
            _ if fault.grown_from.is_none() || self.terms.is_return => true,
            Extent::Outage => !self.spec.rules.sync_log,
            // Once users have begun to leave, a step back would only return them to the fault.
            Extent::Partial => self.release.record.stable_alerted || self.has_stepped_back(),
        };
        is_clear.then_some(fault)
    }

    /// Whether taking the present step back has made no difference.
    pub(super) fn has_stepped_back(&self) -> bool {
        self.release.tests.iter().any(|test| {
            test.lowered_to.is_some()
                && test.share == self.release.phase.share()
                && test
                    .result
                    .is_some_and(|it| it.verdict == TestVerdict::Unchanged)
        })
    }

    /// Asks for a step back if the stable version has got worse. Unlike other findings, this one counts the stable
    /// version's requests: those of now, and those of the start.
    pub(super) fn worse_stable(&self) -> Option<Finding> {
        let fault = self.stable_fault()?;
        let level = if fault.extent == Extent::Unsettled {
            Level::Watch
        } else {
            Level::Test
        };
        let finding = Finding::new(Check::Baseline, level, fault.measure)
            .counting(fault.requests.stable, fault.grown_from?);
        let is_open = self.release.phase.share() < Share::FULL
            && self.fault_to_leave().is_none()
            && self.spec.settings.checks(Check::Baseline)
            && !self.release.has_accepted(&finding);
        is_open.then_some(finding)
    }

    /// Whether a difference only shows that the candidate answers where the stable version fails. Beside an outage of
    /// the stable version, no fault of a clearly better candidate is a reason to keep users from it.
    pub(super) fn is_explained(&self, finding: &Finding) -> bool {
        let is_status = finding.measure == Measure::Failed || finding.measure.is_refusal();
        if is_status && finding.check != Check::Outage && self.shares_broken_endpoints() {
            return true;
        }
        let Some(fault) = self.fault_to_leave() else {
            return false;
        };
        let is_other_mix = finding.measure == Measure::Answered(AnswerKind::Redirect)
            || matches!(
                finding.measure.kind(),
                MeasureKind::Content
                    | MeasureKind::Smaller
                    | MeasureKind::Larger
                    | MeasureKind::Share
            );
        match (finding.check, &finding.scope) {
            (Check::Guardrail | Check::Misrouted, _) => false,
            _ if fault.extent == Extent::Outage => true,
            (_, Scope::User(_)) => false,
            (_, scope) => {
                is_other_mix && (scope.endpoint().is_none() || scope.contains(&fault.scope))
            }
        }
    }
}
