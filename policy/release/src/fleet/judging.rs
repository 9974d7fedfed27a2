//! One tick of one release: the stage prepares its samples, and its judges assess them.

use std::collections::BTreeMap;

use super::critical::CriticalRoutes;
use super::{Member, Proposal, ReleaseSamples, RouteSamples, Samples};
use crate::duration::Moment;
use crate::evidence::{Sides, TickRows};
use crate::finding::{Check, Finding, Level, Measure, deciding};
use crate::judge::{Assessment, Judge, Judgement};
use crate::machine::{Action, Alert, Phase};
use crate::samples::{Details, Row, Sample};
use crate::triggers::Trigger;

impl Member {
    /// Takes new samples. `None` unless they lead to a new judgement.
    pub(super) fn judge(
        &mut self,
        service: &str,
        all: &Samples,
        now: Moment,
    ) -> Option<&Judgement> {
        let samples = all.releases.get(service).filter(|_| self.is_judged())?;
        let rows = all.outcomes.get(service).map(Sides::from);
        let rows = rows.unwrap_or_default();
        let (judgement, misrouted) = if all.early {
            let judgement = self.judge_early(totals(samples), rows, now)?;
            let (release, spec) = (&self.release, &self.spec);
            let misrouted = self.routing.preview(service, all, release, spec, now);
            (judgement, misrouted)
        } else {
            self.routing
                .observe(service, all, &self.release, &self.spec, now);
            let judgement = self.judge_tick(samples, rows, service, all, now);
            self.watch_test(all.diverted.get(service).map_or(&[], Vec::as_slice), now);
            (judgement?, self.routing.misrouted())
        };
        let is_whole = judgement.is_whole();
        let judgement = self.explain(judgement, misrouted);
        // Between two judging ticks, only a rollback replaces the last judgement.
        (is_whole || judgement.is_whole()).then(|| &*self.judgement.insert(judgement))
    }

    fn judge_early(
        &self,
        totals: Sides<&Sample>,
        rows: Sides<&[Row]>,
        now: Moment,
    ) -> Option<Judgement> {
        let elapsed = now.since(self.ticked);
        let check = |judge: &Judge, Sides { candidate, stable }| {
            judge.check_outage_early(now, &candidate, &stable, elapsed)
        };
        check(&self.judge, self.stage.compared(None, totals, rows)).or_else(|| {
            let found = check(&self.whole, self.stage.whole(totals, rows));
            found.filter(|_| self.stage.fails_undecided())
        })
    }

    fn judge_tick(
        &mut self,
        samples: &ReleaseSamples,
        rows: Sides<&[Row]>,
        service: &str,
        all: &Samples,
        now: Moment,
    ) -> Option<Judgement> {
        self.ticked = now;
        self.discard_outdated_evidence(now);
        let concerns: Vec<_> = self.concerns().collect();
        self.alerts.observe(&concerns, now, &self.spec.settings);
        self.stage.excuse(self.excused_users().collect());
        self.watch_warmup(&samples.candidate);
        let mut trial = self.release.trial(now, &self.spec.rules);
        trial.is_warmup |= self.is_cold(now);
        let sample = all.sample(service).map(Sides::from).unwrap_or_default();
        let critical = self.learn(
            samples,
            rows,
            sample,
            all.details.get(service),
            trial.is_warmup,
        );
        let whole = self.stage.whole(totals(samples), rows);
        self.availability
            .observe(&whole, rows, self.spec.settings.limits.latency, now);
        let compared = self.stage.compared(None, totals(samples), rows);
        let repeats = |since| self.stage.repeats(None, since);
        let mut of_all = self.judge.observe_users(now, compared, trial, &repeats);
        if let Some(of_all) = &mut of_all {
            self.confirm(of_all);
            self.examine_full_share(now);
            self.examine_stable(now);
            self.stable_serves = of_all.stable.requests > 0;
        }
        if self.stage.has_rows() {
            let Sides { candidate, stable } = whole;
            for (breaker, sample) in self.breakers.iter_mut().zip([&candidate, &stable]) {
                breaker.tick(sample, all.interval, now, all.jitter());
            }
            let whole = self.whole.observe(now, candidate, stable, trial);
            let is_fired = |it: &Judgement| matches!(it.assessment, Assessment::Fired(_));
            let outage = whole.filter(|it| is_fired(it) && self.stage.fails_undecided());
            if outage.is_some() && !of_all.as_ref().is_some_and(is_fired) {
                of_all = outage;
            }
        }
        of_all = of_all.or_else(|| self.is_urgent(now).then(|| self.judge.account(now, None)));
        let settings = &self.spec.settings;
        self.critical
            .judge(critical, &self.stage, settings, now, trial);
        if self.routing.fires() {
            let judgement = of_all.get_or_insert_with(|| self.judge.account(now, None));
            self.admit(
                judgement,
                Finding::new(Check::Misrouted, Level::FailBack, Measure::Misrouted),
            );
        }
        // A guardrail speaks with the evidence of all requests: a critical route may say something more urgent.
        if let Some(judgement) = &mut of_all
            && let Some(fired) = self.guardrails.fired(&self.spec.rules.guardrails, now)
            && self.release.has_users()
        {
            self.admit(
                judgement,
                Finding::new(Check::Guardrail, Level::FailBack, Measure::Other),
            );
            let has_fired = judgement.assessment == Assessment::Fired(Trigger::Guardrail);
            judgement.guardrail = has_fired.then(|| fired.clone());
        }
        let is_ramping = matches!(self.release.phase, Phase::Ramping { .. });
        self.critical.deciding(of_all, is_ramping, now)
    }

    /// Lets the stage learn from a tick, and the judges forget what it sets aside. Returns the samples of the critical
    /// routes.
    fn learn(
        &mut self,
        samples: &ReleaseSamples,
        rows: Sides<&[Row]>,
        sample: Sides<&[Row]>,
        details: Option<&Details>,
        is_warmup: bool,
    ) -> BTreeMap<String, RouteSamples> {
        let tick = TickRows {
            now: self.ticked,
            rows,
            sample,
            details,
            is_settled: true,
            settings: &self.spec.settings,
            share: self.release.phase.share(),
            is_warmup,
            stable_before: self.release.stable_before,
        };
        let critical = samples.critical.iter().map(|(name, route)| {
            let RouteSamples { candidate, stable } = route;
            (name.as_str(), Sides { candidate, stable })
        });
        let critical: BTreeMap<_, _> = critical.collect();
        for retraction in self.stage.observe(totals(samples), &critical, &tick) {
            match &retraction.route {
                Some(route) => self.critical.retract(route, &retraction),
                None => [&mut self.judge, &mut self.whole]
                    .into_iter()
                    .for_each(|judge| judge.retract(&retraction)),
            }
        }
        let compared = critical.into_iter().map(|(name, totals)| {
            let Sides { candidate, stable } = self.stage.compared(Some(name), totals, rows);
            (name.to_owned(), RouteSamples { candidate, stable })
        });
        compared.collect()
    }

    /// Adds what the stage knows.
    fn explain(&mut self, mut judgement: Judgement, misrouted: BTreeMap<String, u64>) -> Judgement {
        let at = self.ticked;
        let route = judgement.route.as_deref();
        judgement.breakdown = self.stage.breakdown(route, at, judgement.span);
        if !misrouted.is_empty() {
            judgement.breakdown.get_or_insert_default().misrouted = misrouted;
        }
        self.adjust(&mut judgement);
        // Later the users who caused it have left.
        if matches!(judgement.assessment, Assessment::Fired(_))
            && self.release.watched_since().is_none()
            && let Some(finding) = deciding(&judgement.findings)
        {
            self.stage
                .blame(finding.measure.kind().into(), at, &self.spec.settings);
        }
        judgement
    }

    /// Adds to a tick's proposal the alerts that the state machine cannot know of.
    pub(super) fn amend(&self, proposal: &mut Proposal, is_stalled: bool, now: Moment) {
        if self.stage.has_fault_followed() && proposal.after.acquit(now) {
            proposal.actions.push(Action::Alert(Alert::FaultFollowed));
        }
        let is_stalled = is_stalled && proposal.after.has_users();
        if !std::mem::replace(&mut proposal.after.record.stalled, is_stalled) && is_stalled {
            proposal.actions.push(Action::Alert(Alert::Undecided));
        }
        let is_rise = proposal.after.phase.share() > self.release.phase.share();
        if is_rise
            && self
                .fault_to_leave()
                .is_some_and(|it| it.grown_from.is_some())
            && !std::mem::replace(&mut proposal.after.record.stable_alerted, true)
        {
            proposal
                .actions
                .push(Action::Alert(Alert::StableFailed(Trigger::Test)));
        }
        let alerts = self.alerts.due(now).map(Alert::Concern);
        proposal.actions.extend(alerts.map(Action::Alert));
    }

    /// Lets the candidate start again without its past.
    pub(super) fn forget(&mut self) {
        self.clock = Default::default();
        self.judge.forget();
        self.whole.forget();
        self.stage.forget_candidate();
        self.routing.forget_candidate();
        self.critical = CriticalRoutes::default();
        self.judgement = None;
        self.stable_fault = None;
        self.inquiry = Default::default();
        self.availability = Default::default();
    }
}

const fn totals(samples: &ReleaseSamples) -> Sides<&Sample> {
    Sides {
        candidate: &samples.candidate,
        stable: &samples.stable,
    }
}
