//! The findings of the checks that read the totals: each is suspect while it applies, and fires when it has lasted.

use super::comparison::{BOTH, ERRORS};
use super::{Judge, Judgement};
use crate::duration::Moment;
use crate::finding::{Check, Finding, Level, Measure};
use crate::triggers::drift::{AnswerKind, DriftCheck, specific};
use crate::triggers::relative::{ComparedRatios, Comparison, is_lower};

impl Judge {
    /// Of findings that are equally strong reasons to move, the first one decides.
    pub(super) fn findings(&self, judgement: &Judgement) -> Vec<Finding> {
        let fired = [
            self.outage_by_tick(judgement),
            self.outage_by_window(judgement),
            self.sustained(judgement),
            self.slower_over_limit(judgement),
            self.score_lasts(judgement),
            self.drift_lasts(judgement),
        ];
        let all = fired.into_iter().chain(self.suspicions(judgement));
        all.flatten().collect()
    }

    fn suspicions(&self, judgement: &Judgement) -> [Option<Finding>; 6] {
        let (candidate, stable) = (&judgement.candidate, &judgement.stable);
        // A breach does not count if the stable version exceeds the limit even more.
        let breach = judgement.breach;
        let errors = breach.is_some_and(|breach| breach.errors.breached)
            && !is_lower(candidate.error_counts(), stable.error_counts());
        let slow = breach.is_some_and(|breach| breach.slow.breached)
            && !is_lower(candidate.slow_counts(), stable.slow_counts());
        let mut outages = [judgement.outage_tick, judgement.outage_window].into_iter();
        let is_out = outages.any(|outage| outage.is_some_and(|outage| outage.out));
        let scores = judgement.score.is_some_and(|score| score.above);
        let drift = judgement
            .drift
            .filter(|drift| drift.differs && !matches!(drift.answers, AnswerKind::Above(_)));
        let latency = judgement
            .latency
            .filter(|latency| latency.over_limit || judgement.drift.is_some());
        let slower = latency.and_then(|latency| latency.slower);
        [
            is_out.then(|| failed(Check::Outage, judgement)),
            errors.then(|| failed(Check::Sustained, judgement)),
            slow.then(|| self.slow(Check::Sustained, judgement)),
            scores.then(|| self.scored(judgement)),
            drift.map(|drift| differs(Check::Drift, drift, judgement)),
            slower.map(|slower| differs(Check::Latency, slower, judgement)),
        ]
    }

    fn outage_by_tick(&self, judgement: &Judgement) -> Option<Finding> {
        let comparison = self.tick_outage(judgement.at)?;
        Some(failed(Check::Outage, judgement).fired(comparison))
    }

    /// How the versions compare, if the outage has lasted for enough ticks.
    pub(super) fn tick_outage(&self, at: Moment) -> Option<Comparison> {
        let ticks = self.settings.outage.as_ref()?.ticks;
        let span = self.settings.evidence.interval.saturating_mul(ticks.into());
        (self.runs.outage_tick >= ticks).then(|| self.compare(at, span, ERRORS))
    }

    fn outage_by_window(&self, judgement: &Judgement) -> Option<Finding> {
        (self.runs.outage_window >= self.settings.outage.as_ref()?.ticks).then(|| {
            let comparison = self.compare(judgement.at, self.settings.evidence.window, ERRORS);
            failed(Check::Outage, judgement).fired(comparison)
        })
    }

    fn sustained(&self, judgement: &Judgement) -> Option<Finding> {
        let votes = judgement.votes?;
        let breached = ComparedRatios {
            errors: votes.errors_sustained,
            slow: votes.slow_sustained,
        };
        (breached.errors || breached.slow).then(|| {
            let comparison = self.compare(judgement.at, judgement.span, breached);
            self.breach_of(Check::Sustained, judgement)
                .fired(comparison)
        })
    }

    /// The fraction above the limit cannot tell two slow versions apart, so their latencies are compared.
    fn slower_over_limit(&self, judgement: &Judgement) -> Option<Finding> {
        let comparison = judgement.latency?.comparison()?;
        (judgement.votes?.slow_sustained && !self.stable_fails_now(judgement.at))
            .then(|| self.breach_of(Check::Latency, judgement).fired(comparison))
    }

    fn score_lasts(&self, judgement: &Judgement) -> Option<Finding> {
        (self.runs.score >= self.settings.score.as_ref()?.ticks).then(|| {
            let comparison = self.compare(judgement.at, self.settings.evidence.short, BOTH);
            self.scored(judgement).fired(comparison)
        })
    }

    /// The score mixes errors and latency. Its finding counts the more frequent of the two.
    fn scored(&self, judgement: &Judgement) -> Finding {
        let candidate = &judgement.candidate;
        if candidate.slow > candidate.errors {
            self.slow(Check::Score, judgement)
        } else {
            failed(Check::Score, judgement)
        }
    }

    /// This check is a comparison itself, if only with the past of an idle stable version.
    fn drift_lasts(&self, judgement: &Judgement) -> Option<Finding> {
        let drift = judgement.drift?;
        let is_idle = judgement.stable.requests == 0;
        let comparison = if is_idle {
            Comparison::Thin
        } else {
            Comparison::Worse
        };
        (self.runs.drift >= self.settings.drift.as_ref()?.ticks)
            .then(|| differs(Check::Drift, drift, judgement).fired(comparison))
    }

    fn breach_of(&self, check: Check, judgement: &Judgement) -> Finding {
        if judgement.votes.is_some_and(|votes| votes.errors_sustained) {
            failed(check, judgement)
        } else {
            self.slow(check, judgement)
        }
    }

    fn slow(&self, check: Check, judgement: &Judgement) -> Finding {
        let measure = Measure::Above(self.settings.limits.latency);
        Finding::new(check, Level::Suspect, measure).counting(
            judgement.candidate.slow_counts(),
            judgement.stable.slow_counts(),
        )
    }
}

pub(super) fn failed(check: Check, judgement: &Judgement) -> Finding {
    let outage = judgement
        .outage_tick
        .filter(|tick| tick.out && check == Check::Outage);
    Finding::new(check, Level::Suspect, Measure::Failed).counting(
        outage.map_or(judgement.candidate.error_counts(), |tick| {
            (tick.errors, tick.requests)
        }),
        judgement.stable.error_counts(),
    )
}

/// The fractions of a [`DriftCheck`], as parts of the window's requests.
fn differs(check: Check, drift: DriftCheck, judgement: &Judgement) -> Finding {
    let count = |ratio: f64, trials: u64| ((ratio * trials as f64).round() as u64, trials);
    let answers = specific(drift.answers, &judgement.candidate, &judgement.stable);
    Finding::new(check, Level::Suspect, answers.into()).counting(
        count(drift.candidate, judgement.candidate.requests),
        count(drift.stable, judgement.stable.requests),
    )
}
