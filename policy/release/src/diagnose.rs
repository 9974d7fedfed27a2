//! The second stage: whose fault a difference is. Its input is the raw judgement, the [`Observations`], and what earlier
//! trials have shown. It drops the findings that an operator has accepted or that a fault of the stable version
//! explains, and gives the others their final level. Its output is the final judgement, and the [`Diagnosis`].

mod concerns;
pub(crate) mod declarations;
mod findings;
pub(crate) mod pods;
mod stable;

use crate::duration::Moment;
use crate::evidence::Concern;
use crate::finding::{Check, Defect, Finding, Level, Measure, MeasureKind, Scope};
use crate::judge::Judgement;
use crate::machine::Release;
use crate::observe::{Observations, add_finding};
use crate::view::ReleaseView;
use concerns::ConcernAlerts;
use declarations::LateDeclaration;
use findings::Exemptions;
pub(crate) use findings::may_be_the_fix;
use stable::StableDiagnosis;
pub(crate) use stable::{StableUpdate, TrialStatus};

/// A user or route gets a trial when this much more of its requests is affected. A milder fault would take too long to
/// show a difference.
const MIN_EXCESS_FOR_TRIAL: f64 = 0.25;

/// What has been concluded from the observations of one release.
#[derive(Debug, Clone, Default)]
pub(crate) struct Diagnosis {
    pub(crate) stable: StableDiagnosis,
    pub(crate) late_declaration: LateDeclaration,
    /// Since when the candidate's responses have been empty or of the wrong type.
    malformed_since: Option<Moment>,
    alerts: ConcernAlerts,
}

impl Diagnosis {
    pub(crate) fn resume(release: &Release) -> Self {
        Self {
            stable: StableDiagnosis::resume(release),
            ..Self::default()
        }
    }

    pub(crate) fn observe_concerns(&mut self, view: ReleaseView<'_>, now: Moment) {
        self.alerts
            .observe(&Vec::from_iter(view.concerns()), now, &view.spec.settings);
    }

    /// The concerns that raise an alert in this tick.
    pub(crate) fn due_alerts(&self, now: Moment) -> impl Iterator<Item = Concern> {
        self.alerts.due(now)
    }

    /// Turns a raw judgement into the final one. Every change to the level of a finding is made here.
    pub(crate) fn refine(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        trials: TrialStatus,
        judgement: &mut Judgement,
    ) {
        let exemptions = Exemptions::new(
            view,
            observed,
            self.stable.confirmed_fault(view, observed),
            trials,
        );
        judgement.findings.retain(|it| !exemptions.cover(it));
        for finding in judgement
            .findings
            .iter_mut()
            .filter(|it| may_be_the_fix(view, observed, it))
        {
            finding.level = finding.level.min(Level::Hold);
            finding.comparison = None;
        }
        judgement.assess(view.spec.settings.guards.idle_stable);

        let mut findings = findings::of_parts(view, observed, exemptions, judgement);
        findings.extend(self.stable.regression(view, observed));
        findings.extend(
            self.of_caller(view, observed)
                .filter(|it| !exemptions.cover(it)),
        );
        let now = judgement.at;
        let is_brief = self.is_briefly_malformed(view, &findings, now);
        // Diverting requests would hide them from a trigger that is about to fire.
        let is_left_to_triggers = judgement.drift.is_some_and(|drift| drift.above)
            || judgement
                .findings
                .iter()
                .any(|it| it.level >= Level::Suspect && it.check != Check::Drift);
        for mut finding in findings {
            let may_try = !is_left_to_triggers
                || finding.scope == Scope::All
                || view.has_deadline() && finding.check == Check::User;
            finding.level = match finding.level {
                level if may_be_the_fix(view, observed, &finding) => level.min(Level::Hold),
                Level::Hold if may_try && needs_trial(view, observed, &finding, now) => Level::Test,
                Level::Test if !may_try => Level::Hold,
                _ if is_malformed(&finding) && is_brief => Level::Hold,
                level => level,
            };
            add_finding(view, judgement, finding);
        }
    }

    /// The last judgement without the findings that an operator has just accepted.
    pub(crate) fn without_accepted(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
        trials: TrialStatus,
    ) -> Option<Judgement> {
        let exemptions = Exemptions::new(
            view,
            observed,
            self.stable.confirmed_fault(view, observed),
            trials,
        );
        let mut judgement = view.judgement?.clone();
        judgement.findings.retain(|it| !exemptions.cover(it));
        judgement.assess(view.spec.settings.guards.idle_stable);
        Some(judgement)
    }

    /// Call it when the evidence is discarded. Alerts that were raised stay known.
    pub(crate) fn reset(&mut self) {
        self.stable = StableDiagnosis::default();
    }

    /// A failing caller is only a correlation. It holds the release, unless users wait for that as a fix.
    fn of_caller(&self, view: ReleaseView<'_>, observed: &Observations) -> Option<Finding> {
        let is_exempt = view.terms.is_urgent
            || view.terms.is_return
            || self.stable.confirmed_fault(view, observed).is_some();
        (view.has_failing_caller && !is_exempt).then(|| {
            Finding::new(
                Check::Errors,
                Level::Hold,
                Measure::Other(Defect::FailingCaller),
            )
        })
    }

    /// Times a run of malformed responses, and returns whether it may still be a blip.
    fn is_briefly_malformed(
        &mut self,
        view: ReleaseView<'_>,
        findings: &[Finding],
        now: Moment,
    ) -> bool {
        let since = self.malformed_since.unwrap_or(now);
        self.malformed_since = findings.iter().any(is_malformed).then_some(since);
        view.has_deadline()
            && now.since(since) < view.terms.lasting.max(view.spec.settings.evidence.judge)
    }
}

fn is_malformed(finding: &Finding) -> bool {
    finding.check == Check::Shape && finding.level == Level::FailBack
}

/// Whether a user or route is broken now, and the rest of the traffic is not.
fn needs_trial(
    view: ReleaseView<'_>,
    observed: &Observations,
    finding: &Finding,
    now: Moment,
) -> bool {
    let settings = &view.spec.settings;
    let measure = finding.measure.kind();
    let may_be_broken = match measure {
        _ if finding.check != Check::User && finding.scope.route().is_none() => false,
        MeasureKind::Failed | MeasureKind::Unfinished => true,
        MeasureKind::Refused | MeasureKind::Answered => settings.drift.is_some(),
        _ => false,
    };
    let own = finding.candidate;
    // A fault that ends by itself makes any trial succeed. Those of a whole service do so all the time.
    let is_ongoing =
        observed.evidence.last_hit(finding, settings) > now.before(settings.evidence.short);
    let whole = || measure.count(&observed.judge.candidate_lately(now, own.trials));
    may_be_broken
        && is_ongoing
        && own.ratio() - finding.reference.ratio() > MIN_EXCESS_FOR_TRIAL
        && (matches!(finding.scope, Scope::User(_)) || own.ratio() > 2.0 * whole().ratio())
}
