//! Collects the findings about parts of the traffic, and says which ones do not count against the build.

use std::cmp::Reverse;

use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::share::Share;

use super::stable::TrialStatus;
use crate::checks::{self, Budget, Extent, StableFault};
use crate::duration::Moment;
use crate::evidence::RouteCheck;
use crate::finding::{Check, Finding, Level, Measure, MeasureKind, Reference, Scope};
use crate::judge::Judgement;
use crate::machine::TestVerdict;
use crate::observe::Observations;
use crate::tick::Side;
use crate::triggers::drift::AnswerKind;
use crate::triggers::relative::is_lower;
use crate::view::ReleaseView;

/// The checks return the most severe findings first, so further ones would only lengthen the status.
const MAX_FINDINGS: usize = 8;

/// The reasons for which a finding is dropped.
#[derive(Clone, Copy)]
pub(super) struct Exemptions<'a> {
    view: ReleaseView<'a>,
    stable_fault: Option<&'a StableFault>,
    trials: TrialStatus,
    /// Whether a small canary is slower only because its requests wait for a worker.
    is_queueing: bool,
}

impl<'a> Exemptions<'a> {
    pub(super) fn new(
        view: ReleaseView<'a>,
        observed: &Observations,
        stable_fault: Option<&'a StableFault>,
        trials: TrialStatus,
    ) -> Self {
        Self {
            view,
            stable_fault,
            trials,
            is_queueing: view.terms.has_cap
                && !observed.slowness.is_lasting()
                && observed.judge.is_as_fast_without_queue(observed.ticked),
        }
    }

    pub(super) fn cover(self, finding: &Finding) -> bool {
        self.is_waived(finding)
            || self.is_queueing_delay(finding)
            || self.has_outlasted_trial(finding)
            || self.is_shared_endpoint_fault(finding)
            || self
                .stable_fault
                .is_some_and(|fault| explains(fault, finding))
    }

    /// Whether the policy disables its check, or an operator has accepted or declared it.
    fn is_waived(self, finding: &Finding) -> bool {
        let limit = self.view.spec.settings.limits.latency;
        let is_declared = matches!(finding.measure, Measure::Above(latency) if latency < limit)
            && self.view.declared.contains(&ExpectedChange::SLOWER);
        finding.is_acceptable()
            && (is_declared
                || !self.view.spec.settings.checks(finding.check)
                || self.view.release.has_accepted(finding))
    }

    /// A load balancer spreads bursts over home's many hosts, but not over one canary. At the same load per host, the
    /// canary's requests therefore wait more often. That counts only from the policy's latency limit on.
    fn is_queueing_delay(self, finding: &Finding) -> bool {
        let limit = self.view.spec.settings.limits.latency;
        self.is_queueing
            && finding.scope == Scope::All
            && finding.is_acceptable()
            && matches!(finding.measure, Measure::Above(latency) if latency < limit)
    }

    /// Whether a difference from the baseline remained when the last step was reverted.
    fn has_outlasted_trial(self, finding: &Finding) -> bool {
        let mut subject = finding.subject();
        if finding.check == Check::Tail && finding.against == Reference::Baseline {
            // One trial answers for all percentiles.
            subject.check = Check::Baseline;
        }
        subject.check == Check::Baseline
            && self.view.release.tested(&subject) == Some(TestVerdict::Unchanged)
    }

    fn is_shared_endpoint_fault(self, finding: &Finding) -> bool {
        let is_status = finding.measure == Measure::Failed || finding.measure.is_refusal();
        self.trials.shares_broken_endpoints && is_status && finding.check != Check::Outage
    }
}

/// Whether a hotfix denies or throttles some requests, or drops a field, which may be what it is for.
pub(crate) fn may_be_the_fix(
    view: ReleaseView<'_>,
    observed: &Observations,
    finding: &Finding,
) -> bool {
    if finding.is_about_contract() {
        return view.terms.is_urgent && !observed.contract.is_broken(finding);
    }
    let since = observed.ticked.before(view.spec.settings.evidence.short);
    view.terms.is_urgent
        && matches!(
            finding.measure,
            Measure::Answered(AnswerKind::Status(401 | 403 | 429))
        )
        && observed
            .availability
            .after(since)
            .candidate
            .harmed()
            .ratio()
            <= 0.5
}

/// The findings about users, routes and endpoints that count. Also lists the routes in the judgement's breakdown.
pub(super) fn of_parts(
    view: ReleaseView<'_>,
    observed: &Observations,
    exemptions: Exemptions<'_>,
    judgement: &mut Judgement,
) -> Vec<Finding> {
    let limit = view.spec.settings.limits.latency;
    let mut findings = judgement
        .breakdown
        .as_ref()
        .map_or_else(Vec::new, |it| it.findings(limit));
    findings.retain(|it| !exemptions.cover(it) && !is_background(view, observed, it, judgement));

    let of_checks = run_checks(view, observed, judgement.at);
    if let Some(breakdown) = &mut judgement.breakdown {
        breakdown.routes = RouteCheck::list(observed.table(), &of_checks);
    }
    findings.extend(
        of_checks
            .into_iter()
            .filter(|it| !exemptions.cover(it))
            .take(MAX_FINDINGS),
    );
    findings
}

/// After a promotion, only a trial can blame the build for a finding.
fn run_checks(view: ReleaseView<'_>, observed: &Observations, now: Moment) -> Vec<Finding> {
    let of_table = || {
        let mut findings = checks::findings(observed.table(), observed.situation(view, now));
        findings.splice(..0, observed.contract.findings(view, now));
        findings.sort_by_key(|it| Reverse(it.level));
        findings.into_iter()
    };
    if !view.release.promoted {
        against_baseline(view, observed, now)
            .into_iter()
            .chain(of_table())
            .collect()
    } else if view.terms.is_urgent {
        of_table()
            .filter(|it| may_be_the_fix(view, observed, it))
            .collect()
    } else {
        Vec::new()
    }
}

/// How the requests have got worse since the last good step.
fn against_baseline(
    view: ReleaseView<'_>,
    observed: &Observations,
    now: Moment,
) -> Option<Finding> {
    let has_all = view.share() == Share::FULL;
    let baseline = view.release.baseline.as_ref();
    let Some(baseline) = baseline.filter(|it| it.share < view.share()) else {
        return against_deployment(view, observed, now);
    };
    // Going back to a step that had the fault already would acquit the build.
    let before = view.terms.stable_at_deployment.unwrap_or_default();
    if is_lower(before.error_counts(), baseline.stable.error_counts())
        && let Some(finding) = against_deployment(view, observed, now)
    {
        return Some(finding);
    }
    // A step that keeps its share is not compared with an ever older baseline.
    if !has_all
        && now.since(baseline.at)
            >= view
                .spec
                .rules
                .hold
                .max(view.spec.settings.evidence.longest)
    {
        return None;
    }
    let mut finding =
        observed
            .judge
            .against_baseline(now, baseline, Budget::of(observed.table()))?;
    // A trial shows who has caused a slowdown. A candidate that is slower than the stable version needs none.
    if finding.level == Level::Hold
        && view.has_deadline()
        && !view.terms.is_urgent
        && !observed.judge.is_slower_since_move(now)
    {
        finding.level = Level::Test;
    }
    if has_all {
        return checks::confirmed(finding, observed.table(), observed.situation(view, now));
    }
    Some(finding)
}

/// The same without a good step. A return brings no new build, and users wait for a hotfix unless it fails them too.
fn against_deployment(
    view: ReleaseView<'_>,
    observed: &Observations,
    now: Moment,
) -> Option<Finding> {
    let applies = view.has_deadline() && view.share() < Share::FULL && !view.terms.is_return;
    let before = view.terms.stable_at_deployment.filter(|_| applies)?;
    let budget = Budget::of(observed.table());
    let hangs = observed.availability.is_abandoned(Side::Candidate, now);
    let measures = [
        Some(Measure::Failed),
        hangs.then_some(Measure::Unfinished),
        (!view.terms.is_urgent).then_some(Measure::Above(view.spec.settings.limits.latency)),
    ];
    observed
        .judge
        .against_deployment(now, &before, measures.into_iter().flatten(), budget)
}

/// Whether a user's errors may be those that everybody has. Reports name a user who is not among the four busiest only
/// when it fails, so over a background it seems to fail all the time. Such a user has under a fifth of the requests.
fn is_background(
    view: ReleaseView<'_>,
    observed: &Observations,
    finding: &Finding,
    judgement: &Judgement,
) -> bool {
    let (Scope::User(unit), MeasureKind::Failed) = (&finding.scope, finding.measure.kind()) else {
        return false;
    };
    let window = view.spec.settings.evidence.window;
    let own = observed.evidence.hits_in_window(*unit, MeasureKind::Failed) / window.as_secs_f64();
    let others = judgement.candidate.errors as f64 / judgement.span.as_secs_f64();
    observed.judge.has_background() && own < others / 4.0
}

/// Whether a difference only shows that the candidate answers where the stable version fails. Beside an outage of the
/// stable version, no fault of a clearly better candidate is a reason to keep users from it.
fn explains(fault: &StableFault, finding: &Finding) -> bool {
    let is_other_mix = finding.measure == Measure::Answered(AnswerKind::Redirect)
        || matches!(
            finding.measure.kind(),
            MeasureKind::Content | MeasureKind::Smaller | MeasureKind::Larger | MeasureKind::Share
        );
    match (finding.check, &finding.scope) {
        (Check::Guardrail | Check::Misrouted, _) => false,
        _ if fault.extent == Extent::Outage => true,
        (_, Scope::User(_)) => false,
        (_, scope) => is_other_mix && (scope.endpoint().is_none() || scope.contains(&fault.scope)),
    }
}
