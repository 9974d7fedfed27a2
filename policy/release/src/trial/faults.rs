//! The faults of a candidate that has all users, and for how long the result of a step back stands for them.

use super::step_back::seems_stable_worse;
use crate::checks;
use crate::detect::attribution::Conclusion;
use crate::diagnose::may_be_the_fix;
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Finding, Level, Measure, Scope};
use crate::health::is_far_above;
use crate::observe::{Observations, outage};
use crate::requests::Requests;
use crate::tick::{Side, Sides};
use crate::view::ReleaseView;
use crate::wilson;

/// Bounds the comparisons of one step back, each of which could blame the candidate by chance.
const MAX_FAULTS: usize = 8;
/// The stable version may have recovered after this time, so an older result cannot end the watch. During an outage of
/// the candidate, the trial is repeated as often, so that its users leave within the guaranteed 45 s.
const RESULT_LIFETIME: Millis = Millis::from_secs(20);
/// Lets the users of one step back return before the next one begins.
const MIN_INTERVAL: Millis = Millis::from_secs(5);
/// Caps the backoff at the default deadline, so that a stable version that has recovered is noticed.
const MAX_INTERVAL: Millis = Millis::from_secs(300);
/// Below the time after which the state machine interrupts any trial.
const MAX_EXTENDED_DURATION: Millis = Millis::from_secs(280);
/// Fewer errors are too few for a step back to compare.
const MIN_ERRORS: u64 = 5;
/// From this ratio of harmed requests on, a shared fault is close to an outage, and excuses no finding.
const MAX_SHARED_RATIO: f64 = 0.4;

#[derive(Debug, Clone, Default)]
pub(crate) struct Faults {
    /// As of the last judgement.
    current: Vec<Finding>,
    /// The same with names that may be shown and stored.
    shown: Vec<Finding>,
    last: Option<StepBackResult>,
    /// How often in a row both versions have been out.
    shared_outage_count: usize,
    /// How often in a row the stable version has been worse.
    stable_worse_count: usize,
    /// Whether it has failed its own users too. Otherwise a failed step back may only show that it was idle.
    pub(super) is_stable_broken: bool,
}

#[derive(Debug, Clone)]
struct StepBackResult {
    at: Moment,
    conclusion: Conclusion,
    scopes: Vec<Scope>,
    requests: Sides<Requests>,
}

impl Faults {
    pub(crate) fn shown(&self) -> &[Finding] {
        &self.shown
    }

    /// A fault that keeps the build from replacing the stable one, because that may not have it.
    pub(crate) fn unexcused(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
    ) -> Option<&Finding> {
        let now = observed.ticked;
        let result = self
            .covering_result(observed)
            .filter(|it| !it.is_expired(view, now));
        let is_excused = match result.map(|it| it.conclusion) {
            Some(Conclusion::SharedFault) => true,
            Some(Conclusion::StableWorse) => self.is_stable_broken,
            _ => self.is_stable_broken && outage::is_stable_out(observed, now),
        };
        self.shown.first().filter(|_| !is_excused)
    }

    pub(crate) fn is_step_back_due(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
        now: Moment,
    ) -> bool {
        let is_too_soon = self.concluded_within(MIN_INTERVAL, now).is_some();
        if self.current.is_empty() || is_too_soon || observed.condition(Side::Stable, now).is_out()
        {
            return false;
        }
        let Some(result) = self.covering_result(observed) else {
            return true;
        };
        let age = now.since(result.at);
        match result.conclusion {
            _ if view.release.record.stalled => age >= MAX_INTERVAL,
            _ if observed.condition(Side::Candidate, now).is_out() => age >= RESULT_LIFETIME,
            Conclusion::StableWorse if age >= self.backoff() => true,
            Conclusion::StableWorse | Conclusion::SharedFault => result.is_expired(view, now),
            Conclusion::CandidateFault | Conclusion::FaultEnded => age >= RESULT_LIFETIME,
            Conclusion::Inconclusive => false,
        }
    }

    /// The time between two steps back to a stable version that has been worse.
    pub(super) fn backoff(&self) -> Millis {
        RESULT_LIFETIME
            .doubled(self.stable_worse_count)
            .min(MAX_INTERVAL)
    }

    /// Whether the stable version was worse in the last step back that gave it requests.
    pub(super) const fn was_stable_worse(&self) -> bool {
        self.stable_worse_count > 0
    }

    /// Whether it harmed far more of its requests in the last step back. That one ends as soon as the fault is known to be
    /// shared, which can be too early to prove the difference.
    pub(crate) fn did_stable_seem_worse(&self) -> bool {
        let last = self.last.as_ref();
        last.is_some_and(|it| seems_stable_worse(it.requests))
    }

    /// How long the next step back lasts if both versions are still out. It doubles with each repetition.
    pub(super) fn extended_duration(&self) -> Millis {
        match self.shared_outage_count {
            0 => Millis::ZERO,
            count => RESULT_LIFETIME.doubled(count).min(MAX_EXTENDED_DURATION),
        }
    }

    pub(super) fn current(&self) -> &[Finding] {
        &self.current
    }

    /// The conclusion of the last step back, if it is no older than this.
    pub(super) fn concluded_within(&self, span: Millis, now: Moment) -> Option<Conclusion> {
        let recent = self.last.as_ref().filter(|it| now.since(it.at) < span);
        recent.map(|it| it.conclusion)
    }

    /// Whether both builds fail the same endpoints, and serve the others.
    pub(super) fn are_shared_endpoints(&self, observed: &Observations) -> bool {
        self.current.iter().any(|it| it.scope != Scope::All)
            && self.covering_result(observed).is_some_and(|it| {
                it.conclusion == Conclusion::SharedFault
                    && it.requests.candidate.harmed().ratio() < MAX_SHARED_RATIO
            })
    }

    /// Whether a step back has led to a rollback, which stopped halfway at a fault of the stable version that has passed.
    pub(super) fn may_resume_rollback(
        &self,
        view: ReleaseView<'_>,
        observed: &Observations,
        is_stepping_back: bool,
    ) -> bool {
        let stable = observed
            .availability
            .after(observed.ticked.before(RESULT_LIFETIME))
            .stable
            .lost();
        let has_recovered = stable.trials > 0 && stable.ratio() <= observed.judge.error_limit();
        self.last_was(Conclusion::CandidateFault)
            && view.release.stable_failed.is_some()
            && (has_recovered || is_stepping_back)
    }

    /// Replaces the current faults. The triggers are muted by an earlier fault of the stable version, and by a step back,
    /// which restarts their windows. Errors that they would act on then count here.
    pub(super) fn find(
        &mut self,
        view: ReleaseView<'_>,
        observed: &Observations,
        are_triggers_muted: bool,
    ) {
        self.current = if let Some(outage) =
            outage::lasting(view, observed, Side::Candidate, observed.ticked)
        {
            let finding = Finding::new(Check::Outage, Level::Test, outage.requests.measure());
            vec![finding.counting(outage.requests.lost(), (0, 0))]
        } else {
            let counts_errors = are_triggers_muted
                || view.release.stable_failed.is_some()
                || view.release.shared_fault.is_some()
                || self.last_was(Conclusion::FaultEnded)
                || self.last_was(Conclusion::StableWorse);
            broken_endpoints(view, observed)
                .into_iter()
                .chain(excess_errors(view, observed).filter(|_| counts_errors))
                .filter(|it| justifies_rollback(view, observed, it))
                .take(MAX_FAULTS)
                .collect()
        };
        self.shown = self
            .current
            .iter()
            .map(|it| with_shown_name(observed, it))
            .collect();
    }

    pub(super) fn clear(&mut self) {
        self.current.clear();
        self.shown.clear();
    }

    /// Keeps the result of a step back that has examined these scopes.
    pub(super) fn record(
        &mut self,
        conclusion: Conclusion,
        scopes: Vec<Scope>,
        overall: Sides<Requests>,
        observed: &Observations,
    ) {
        let at = observed.ticked;
        let is_shared_outage = conclusion == Conclusion::SharedFault
            && observed.condition(Side::Candidate, at).is_out();
        self.shared_outage_count = if is_shared_outage {
            self.shared_outage_count + 1
        } else {
            0
        };
        self.last = Some(StepBackResult {
            at,
            conclusion,
            scopes,
            requests: overall,
        });
        if conclusion == Conclusion::StableWorse {
            self.stable_worse_count += 1;
        } else if overall.stable.all > 0 {
            self.stable_worse_count = 0;
        }
    }

    fn last_was(&self, conclusion: Conclusion) -> bool {
        self.last
            .as_ref()
            .is_some_and(|it| it.conclusion == conclusion)
    }

    /// The last result, unless a fault has appeared or grown since.
    fn covering_result(&self, observed: &Observations) -> Option<&StepBackResult> {
        let result = self.last.as_ref()?;
        let is_known = |it: &Finding| it.scope == Scope::All || result.scopes.contains(&it.scope);
        let are_known = result.conclusion == Conclusion::StableWorse
            || !result.scopes.is_empty() && self.current.iter().all(is_known);
        let harmed = observed
            .availability
            .after(observed.ticked.before(RESULT_LIFETIME))
            .candidate
            .harmed();
        let before = result.requests.candidate.harmed();
        let has_grown = is_far_above(harmed, 1.5 * before.ratio() + 0.1);
        (are_known && !has_grown).then_some(result)
    }
}

impl StepBackResult {
    /// Whether the watch is about to end, and the stable version may have recovered since.
    fn is_expired(&self, view: ReleaseView<'_>, now: Moment) -> bool {
        view.release.is_complete()
            && view.watch_time_left(now) == Some(Millis::ZERO)
            && now.since(self.at) > RESULT_LIFETIME
    }
}

fn broken_endpoints(view: ReleaseView<'_>, observed: &Observations) -> Vec<Finding> {
    let settings = &view.spec.settings;
    if !settings.checks(Check::Route) || view.terms.is_return {
        return Vec::new();
    }
    let (table, now) = (observed.table(), observed.ticked);
    let partly_broken = checks::findings(table, observed.situation(view, now))
        .into_iter()
        .filter(|it| {
            it.level >= Level::Hold
                && table.harmed_at(&it.scope).candidate.hits > 0
                && now.since(observed.evidence.last_hit(it, settings)) < settings.evidence.short
        });
    table
        .broken_endpoints(settings, now)
        .into_iter()
        .chain(partly_broken)
        .collect()
}

/// The candidate's errors, if they have exceeded the limit for a while, and still do.
fn excess_errors(view: ReleaseView<'_>, observed: &Observations) -> Option<Finding> {
    let lost = |span| {
        observed
            .availability
            .after(observed.ticked.before(span))
            .candidate
            .lost()
    };
    let window = view.spec.settings.evidence.window;
    let limit = observed.judge.error_limit();
    let errors = lost(window.saturating_mul(2));
    let is_above = errors.hits >= MIN_ERRORS
        && wilson::lower(errors.hits, errors.trials) > limit
        && lost(window.min(RESULT_LIFETIME)).ratio() > limit;
    is_above
        .then(|| Finding::new(Check::Errors, Level::Test, Measure::Failed).counting(errors, (0, 0)))
}

/// Whether the policy would roll back for it, if the stable version were seen not to have it.
fn justifies_rollback(view: ReleaseView<'_>, observed: &Observations, fault: &Finding) -> bool {
    let settings = &view.spec.settings;
    let has_trigger = match fault.measure {
        Measure::Failed => settings.sustained.is_some(),
        measure => measure.is_refusal() && settings.drift.is_some(),
    };
    has_trigger
        && !may_be_the_fix(view, observed, fault)
        && !view.release.has_accepted(&with_shown_name(observed, fault))
}

fn with_shown_name(observed: &Observations, fault: &Finding) -> Finding {
    fault
        .clone()
        .within(observed.table().words.shown(&fault.scope))
}
