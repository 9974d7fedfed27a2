//! Critical routes. Each is judged by itself, so that the good requests of other routes do not hide its failures.

use std::collections::BTreeMap;

use ombre_plan::share::Share;

use super::RouteSamples;
use crate::duration::Moment;
use crate::evidence::{EvidenceStage, Retraction, Sides};
use crate::judge::{Assessment, Confidence, Judge, Judgement, TrialCheck, TrialSpan};
use crate::settings::Settings;

/// The judges of a release's critical routes, each with its last judgement.
#[derive(Debug, Clone, Default)]
pub(crate) struct CriticalRoutes {
    routes: BTreeMap<String, (Judge, Option<Judgement>)>,
}

/// What a judgement asks for, the most urgent first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    FailBack,
    Person,
    Suspicion,
    Evidence,
    Requests,
    Nothing,
}

impl CriticalRoutes {
    /// Judges each route by the rules for all requests. Only a step of the ramp needs less: a purchase is rarer than a
    /// page, and proving it as thoroughly would take days.
    pub(super) fn judge(
        &mut self,
        samples: BTreeMap<String, RouteSamples>,
        stage: &EvidenceStage,
        settings: &Settings,
        now: Moment,
        trial: TrialSpan,
    ) {
        self.routes.retain(|name, _| samples.contains_key(name));
        for (name, RouteSamples { candidate, stable }) in samples {
            let route = self.routes.entry(name.clone());
            let (judge, last) = route.or_insert_with(|| (Judge::new(every_tick(settings)), None));
            let repeats = |since| stage.repeats(Some(&name), since);
            let judged = judge.observe_users(now, Sides { candidate, stable }, trial, &repeats);
            let Some(mut judgement) = judged else {
                continue;
            };
            judgement.route = Some(name);
            if let Some(trial) = &mut judgement.trial {
                trial.missing = missing(trial, settings);
            }
            judgement.assess(settings.guards.idle_stable);
            *last = Some(judgement);
        }
    }

    /// Whether every route has had the requests that a step needs.
    pub(crate) fn are_proven(&self) -> bool {
        let mut judgements = self.routes.values().flat_map(|(_, last)| last);
        judgements.all(|judgement| urgency(judgement) == Urgency::Nothing)
    }

    pub(super) fn begin_step(&mut self, at: Moment) {
        for (judge, _) in self.routes.values_mut() {
            judge.note_move(at, true);
        }
    }

    pub(super) fn retract(&mut self, route: &str, retraction: &Retraction) {
        if let Some((judge, _)) = self.routes.get_mut(route) {
            judge.retract(retraction);
        }
    }

    /// The judgement that decides: that `of_all` requests, unless a critical route has a more urgent one. In most ticks
    /// there is none of all requests, and only a trigger that fired at a route counts.
    pub(super) fn deciding(
        &self,
        of_all: Option<Judgement>,
        is_ramping: bool,
        now: Moment,
    ) -> Option<Judgement> {
        let counts = |judgement: &&Judgement| match of_all {
            Some(_) => is_ramping || urgency(judgement) < Urgency::Requests,
            None => judgement.at == now && judgement.fired.is_some(),
        };
        let routes = self.routes.values().filter_map(|(_, last)| last.as_ref());
        let route = routes.filter(counts).min_by_key(|it| urgency(it));
        match (of_all, route) {
            (Some(all), Some(route)) if urgency(route) < urgency(&all) => Some(route.clone()),
            (None, route) => route.cloned(),
            (all, _) => all,
        }
    }
}

/// The settings of a judge that judges in every tick, so that an outage with a few requests is seen at once. The other
/// triggers must hold as long as before.
fn every_tick(settings: &Settings) -> Settings {
    let mut settings = settings.clone();
    let interval = settings.evidence.interval;
    let judge = std::mem::replace(&mut settings.evidence.judge, interval);
    let ticks = judge.get().checked_div(interval.get()).unwrap_or(1);
    let ticks = u32::try_from(ticks).unwrap_or(u32::MAX).max(1);
    let lengthen = |count: &mut u32| *count = count.saturating_mul(ticks);
    if let Some(sustained) = &mut settings.sustained {
        lengthen(&mut sustained.need);
        lengthen(&mut sustained.of);
    }
    if let Some(score) = &mut settings.score {
        lengthen(&mut score.ticks);
    }
    if let Some(drift) = &mut settings.drift {
        lengthen(&mut drift.ticks);
    }
    settings
}

fn urgency(judgement: &Judgement) -> Urgency {
    match judgement.assessment {
        Assessment::Fired(_) => Urgency::FailBack,
        Assessment::Held(_) | Assessment::SharedFault(_) => Urgency::Person,
        Assessment::Breached => Urgency::Suspicion,
        Assessment::Unknown(_) => Urgency::Evidence,
        Assessment::Idle | Assessment::Quiet(Confidence::Open) => Urgency::Requests,
        Assessment::Quiet(Confidence::Passing | Confidence::Clear) => Urgency::Nothing,
    }
}

/// How many more good requests a critical route needs for the next step: as many as a verification, with ratios within
/// the limits, and seen at enough Envoys.
fn missing(trial: &TrialCheck, settings: &Settings) -> u64 {
    let within = |hits: u64, limit: f64| match hits {
        0 => 0,
        _ => (hits as f64 / limit).ceil() as u64,
    };
    let sum = &trial.sum;
    let seen = u64::from(settings.evidence.coverage.slots());
    let unseen = u64::from(Share::FULL.slots()).saturating_sub(seen);
    let covering = match sum.absent {
        0 => 0,
        absent => absent.saturating_mul(seen).div_ceil(unseen.max(1)),
    };
    let errors = within(sum.errors, trial.errors_allowed);
    let slow = within(sum.slow, trial.slow_allowed).saturating_sub(sum.timed);
    let least = settings.verify.requests.max(errors).max(covering);
    least.saturating_sub(sum.requests).max(slow)
}

#[cfg(test)]
mod tests;
