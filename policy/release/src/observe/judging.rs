//! Feeds one tick to the detectors, and merges what they find into one judgement.

use std::collections::BTreeMap;

use super::contract::Intake;
use super::{Observations, ReleaseSamples, RouteSamples, Tick, outage};
use crate::checks;
use crate::duration::Moment;
use crate::evidence::{Side, Sides, TickRows};
use crate::finding::{Check, Defect, Finding, Level, Measure, deciding};
use crate::judge::{Assessment, Judge, Judgement, TrialSpan};
use crate::machine::Phase;
use crate::samples::{Row, Sample};
use crate::slowness::Bounds;
use crate::triggers::Trigger;
use crate::triggers::relative::Comparison;
use crate::view::ReleaseView;

/// What the detectors have found in one tick.
pub(crate) struct Detected {
    /// Between two scheduled judgements, only something urgent leads to one.
    pub(crate) judgement: Option<Judgement>,
    /// Whether the totals were due to be judged.
    pub(crate) is_scheduled: bool,
}

impl Observations {
    /// Checks samples from between two ticks for an outage. The next tick has the same requests, so none is kept.
    pub(crate) fn check_early(
        &mut self,
        view: ReleaseView<'_>,
        own: &ReleaseSamples,
        all: &Tick,
        now: Moment,
    ) -> Option<Judgement> {
        let (totals, rows) = (totals(own), rows(view, all));
        let elapsed = now.since(self.ticked);
        let check = |judge: &Judge, Sides { candidate, stable }| {
            judge.check_outage_early(now, &candidate, &stable, elapsed)
        };
        let judgement =
            check(&self.judge, self.evidence.compared(None, totals, rows)).or_else(|| {
                check(&self.outage_judge, self.evidence.whole(totals, rows))
                    .filter(|_| self.evidence.fails_undecided())
            })?;
        let misrouted = self
            .routing
            .preview(view.service, all, view.release, view.spec, now);
        Some(self.with_breakdown(judgement, misrouted))
    }

    /// Adds a complete tick.
    pub(crate) fn observe(
        &mut self,
        view: ReleaseView<'_>,
        own: &ReleaseSamples,
        all: &Tick,
        now: Moment,
    ) -> Detected {
        let settings = &view.spec.settings;
        let rows = rows(view, all);
        self.ticked = now;
        self.evidence.excuse(view.excused_users().collect());
        self.observe_warmup(view, &own.candidate);
        let mut span = view.release.trial(now, &view.spec.rules);
        span.is_warmup |= self.is_cold(view, now);
        let critical = self.add_rows(view, own, all, span.is_warmup);
        self.compare_contract(view, all);
        let whole = self.evidence.whole(totals(own), rows);
        self.availability.observe(&whole, rows, settings, now);
        if self.evidence.has_rows() {
            for side in Side::BOTH {
                self.breakers[side].follow(self.availability.history(side), now, all.jitter());
            }
        }

        if view.has_deadline() {
            self.observe_capacity(view, &whole.candidate, rows.candidate);
        }
        let attempt = self.availability.attempt().candidate;
        let stays_slow = self.slowness.assess(attempt, slowness_bounds(view), now);
        if stays_slow || outage::is_fix_serving(view, self, now) {
            // Judge in this tick, because each second harms more requests.
            self.judge.follow(Moment::default());
        }
        let scheduled =
            self.judge_totals(view, self.evidence.compared(None, totals(own), rows), span);
        let is_scheduled = scheduled.is_some();
        let outage = self
            .judge_outage(whole, span)
            .filter(|_| !scheduled.as_ref().is_some_and(has_fired));
        let mut judgement = outage.or(scheduled).or_else(|| {
            let is_urgent = self.routing.fires() || self.has_urgent_check(view);
            is_urgent.then(|| self.judge.account(now, None))
        });
        if let Some(judgement) = &mut judgement {
            self.add_external_findings(view, judgement);
        }

        self.critical
            .judge(critical, &self.evidence, settings, now, span);
        let is_ramping = matches!(view.release.phase, Phase::Ramping { .. });
        let judgement = self.critical.deciding(judgement, is_ramping, now);
        Detected {
            judgement: judgement.map(|it| self.with_breakdown(it, self.routing.misrouted())),
            is_scheduled,
        }
    }

    /// Remembers whose requests have fired a trigger, to see whether the fault follows them to the stable version.
    pub(crate) fn note_affected_users(&mut self, view: ReleaseView<'_>, judgement: &Judgement) {
        // Once a rollback has begun, those users have left.
        if has_fired(judgement)
            && view.release.watched_since().is_none()
            && let Some(finding) = deciding(&judgement.findings)
        {
            self.evidence.blame(
                finding.measure.kind().into(),
                self.ticked,
                &view.spec.settings,
            );
        }
    }

    fn compare_contract(&mut self, view: ReleaseView<'_>, all: &Tick) {
        let (table, now) = (&self.evidence.table, self.ticked);
        if let Some(sample) = all.sampled.get(view.service).filter(|_| view.is_compared()) {
            self.contract
                .add_sample(sample.into(), Intake { table, view, now });
        }
        self.contract.compare(table, view, now);
    }

    fn observe_capacity(&mut self, view: ReleaseView<'_>, sample: &Sample, rows: &[Row]) {
        let (share, limit, now) = (view.share(), view.spec.settings.limits.latency, self.ticked);
        let (attempt, newest) = (self.availability.attempt(), (sample, rows));
        if self.capacity.observe(attempt, newest, share, limit, now) {
            // Judge in this tick, because each second lengthens the queue.
            self.judge.follow(Moment::default());
        }
        if self.capacity.has_caught_up(newest, share, limit, now)
            && view.findings().iter().any(|it| it.level > Level::Clear)
        {
            // What the slot lost while it was too small says nothing about the build.
            self.judge.forget();
            self.outage_judge.forget();
            self.evidence.forget_step();
            self.restart_profiles(view.release, view.spec);
        }
    }

    fn observe_warmup(&mut self, view: ReleaseView<'_>, candidate: &Sample) {
        let (true, Sample::Counted(counts)) = (view.has_deadline(), candidate) else {
            return;
        };
        if self
            .slowness
            .observe(&counts.latency, slowness_bounds(view), self.ticked)
        {
            self.evidence.table.forget_latencies();
            self.restart_windows(view, view.release.phase.name());
        }
    }

    /// Adds the rows to the evidence, and takes what that sets aside out of the windows. Returns the samples of the
    /// critical routes.
    fn add_rows(
        &mut self,
        view: ReleaseView<'_>,
        own: &ReleaseSamples,
        all: &Tick,
        is_warmup: bool,
    ) -> BTreeMap<String, RouteSamples> {
        let tick = TickRows {
            now: self.ticked,
            rows: rows(view, all),
            sample: all
                .sampled
                .get(view.service)
                .map(Sides::from)
                .unwrap_or_default(),
            details: all.details.get(view.service),
            is_settled: true,
            settings: &view.spec.settings,
            share: view.share(),
            is_warmup,
            stable_before: view.release.stable_before,
        };
        let critical = BTreeMap::from_iter(own.critical.iter().map(|(name, route)| {
            let RouteSamples { candidate, stable } = route;
            (name.as_str(), Sides { candidate, stable })
        }));
        for retraction in self.evidence.observe(totals(own), &critical, &tick) {
            if let Some(route) = &retraction.route {
                self.critical.retract(route, &retraction);
            } else {
                self.judge.retract(&retraction);
                self.outage_judge.retract(&retraction);
            }
        }
        if let Some(statuses) = all.statuses.get(view.service) {
            self.evidence.table.add_statuses(statuses.into());
        }
        let compared = critical.into_iter().map(|(name, totals)| {
            let Sides { candidate, stable } = self.evidence.compared(Some(name), totals, tick.rows);
            (name.to_owned(), RouteSamples { candidate, stable })
        });
        compared.collect()
    }

    /// Runs the triggers if that is due, and keeps the differences that the counts of users confirm.
    fn judge_totals(
        &mut self,
        view: ReleaseView<'_>,
        compared: Sides<Sample>,
        span: TrialSpan,
    ) -> Option<Judgement> {
        let repeats = |since| self.evidence.repeats(None, since);
        let mut judgement = self
            .judge
            .observe_users(self.ticked, compared, span, &repeats)?;
        let situation = self.situation(view, judgement.at);
        let findings = judgement.findings.drain(..);
        judgement.findings = findings
            .filter_map(|it| checks::confirmed(it, self.table(), situation))
            .collect();
        judgement.assess(view.spec.settings.guards.idle_stable);
        self.stable_has_requests = judgement.stable.requests > 0;
        Some(judgement)
    }

    /// Returns an outage among the requests that have chosen the candidate themselves.
    fn judge_outage(&mut self, whole: Sides<Sample>, span: TrialSpan) -> Option<Judgement> {
        if !self.evidence.has_rows() {
            return None;
        }
        let Sides { candidate, stable } = whole;
        let judgement = self
            .outage_judge
            .observe(self.ticked, candidate, stable, span);
        judgement.filter(|it| has_fired(it) && self.evidence.fails_undecided())
    }

    /// Whether a check may ask for a rollback before the next scheduled judgement.
    fn has_urgent_check(&self, view: ReleaseView<'_>) -> bool {
        let of_contract = self.contract.findings(view, self.ticked);
        view.release.may_fail_back(self.ticked, Trigger::Sustained)
            && view.judgement.is_none_or(|it| it.fired.is_none())
            && (checks::is_urgent(self.table(), self.situation(view, self.ticked))
                || of_contract.iter().any(|it| it.level == Level::FailBack))
    }

    /// Adds what Envoy's routing and the guardrails show.
    fn add_external_findings(&self, view: ReleaseView<'_>, judgement: &mut Judgement) {
        if self.routing.fires() {
            add_finding(
                view,
                judgement,
                Finding::new(Check::Misrouted, Level::FailBack, Measure::Misrouted),
            );
        }
        if let Some(guardrail) = self
            .guardrails
            .fired(&view.spec.rules.guardrails, self.ticked)
            && view.release.has_users()
        {
            add_finding(
                view,
                judgement,
                Finding::new(
                    Check::Guardrail,
                    Level::FailBack,
                    Measure::Other(Defect::Guardrail),
                ),
            );
            let is_cause = judgement.assessment == Assessment::Fired(Trigger::Guardrail);
            judgement.guardrail = is_cause.then(|| guardrail.clone());
        }
    }

    fn with_breakdown(
        &self,
        mut judgement: Judgement,
        misrouted: BTreeMap<String, u64>,
    ) -> Judgement {
        judgement.breakdown =
            self.evidence
                .breakdown(judgement.route.as_deref(), self.ticked, judgement.span);
        if !misrouted.is_empty() {
            judgement.breakdown.get_or_insert_default().misrouted = misrouted;
        }
        judgement
    }
}

/// Adds the finding of a detector that reads no window. One that asks for a rollback fires, unless the totals show that
/// clients would be no better off.
pub(crate) fn add_finding(view: ReleaseView<'_>, judgement: &mut Judgement, finding: Finding) {
    let settings = &view.spec.settings;
    let is_better = judgement.favors_candidate(settings.limits.errors);
    let may_fire = match judgement.assessment {
        Assessment::Idle | Assessment::Quiet(_) | Assessment::Breached => true,
        // A build that fixes one endpoint and breaks another has the same totals as the stable one.
        Assessment::SharedFault(_) => view.has_deadline() && finding.scope.endpoint().is_some(),
        Assessment::Unknown(_) | Assessment::Held(_) | Assessment::Fired(_) => false,
    };
    judgement.findings.push(match judgement.assessment {
        _ if finding.level < Level::FailBack => finding,
        _ if may_fire && !is_better => finding.fired(Comparison::Worse),
        _ if !finding.check.is_optional() => return,
        Assessment::Fired(_) => finding,
        _ => Finding {
            level: Level::Hold,
            ..finding
        },
    });
    judgement.assess(settings.guards.idle_stable);
}

fn slowness_bounds(view: ReleaseView<'_>) -> Bounds {
    Bounds {
        stable: view.judgement.and_then(|it| it.latency?.stable),
        limit: view.spec.settings.limits.latency,
        warmup: view.spec.rules.guards.warmup,
        raised: view.release.raised.unwrap_or_default(),
    }
}

const fn has_fired(judgement: &Judgement) -> bool {
    matches!(judgement.assessment, Assessment::Fired(_))
}

const fn totals(own: &ReleaseSamples) -> Sides<&Sample> {
    Sides {
        candidate: &own.candidate,
        stable: &own.stable,
    }
}

fn rows<'s>(view: ReleaseView<'_>, all: &'s Tick) -> Sides<&'s [Row]> {
    all.outcomes
        .get(view.service)
        .map(Sides::from)
        .unwrap_or_default()
}
