//! Which triggers have held long enough to fire, and whether the stable version does better.

use super::{Assessment, Judge, Judgement};
use crate::duration::{Millis, Moment};
use crate::evidence::Sides;
use crate::samples::{Sum, Window};
use crate::settings::IdleStable;
use crate::triggers::Trigger;
use crate::triggers::relative;
use crate::triggers::relative::{ComparedRatios, Comparison, VersionSums};

/// So many of the stable version's newest answers show whether it has just failed.
const NEWEST: u64 = 3;
const ERRORS: ComparedRatios = ComparedRatios {
    errors: true,
    slow: false,
};
const BOTH: ComparedRatios = ComparedRatios {
    errors: true,
    slow: true,
};

impl Judge {
    /// The trigger that fired. Of several, the one whose comparison is the strongest reason to move.
    pub(super) fn fired(&self, judgement: &Judgement) -> Option<(Trigger, Comparison)> {
        let Self { settings, runs, .. } = self;
        let at = judgement.at;
        let lasted = |run: u32, ticks: Option<u32>| ticks.is_some_and(|ticks| run >= ticks);
        let outage = settings.outage.as_ref().map(|outage| outage.ticks);
        let score = settings.score.as_ref().map(|score| score.ticks);
        let drift = settings.drift.as_ref().map(|drift| drift.ticks);
        let sustained = judgement.votes.map(|votes| ComparedRatios {
            errors: votes.errors_sustained,
            slow: votes.slow_sustained,
        });
        let found = [
            self.outage_by_tick(at),
            lasted(runs.outage_window, outage).then(|| {
                let comparison = self.compare(at, settings.evidence.window, ERRORS);
                (Trigger::Outage, comparison)
            }),
            sustained.filter(|it| it.errors || it.slow).map(|breached| {
                let comparison = self.compare(at, judgement.span, breached);
                (Trigger::Sustained, comparison)
            }),
            // The fraction above the limit cannot tell two slow versions apart.
            (judgement.latency.and_then(|it| it.comparison()))
                .filter(|_| sustained.is_some_and(|it| it.slow) && !self.stable_fails_now(at))
                .map(|comparison| (Trigger::Sustained, comparison)),
            lasted(runs.score, score).then(|| {
                let comparison = self.compare(at, settings.evidence.short, BOTH);
                (Trigger::Score, comparison)
            }),
            // This trigger is a comparison itself.
            lasted(runs.drift, drift).then_some((Trigger::Drift, Comparison::Worse)),
        ];
        let found = found.into_iter().flatten();
        found.min_by_key(|(_, comparison)| *comparison)
    }

    pub(super) fn outage_by_tick(&self, at: Moment) -> Option<(Trigger, Comparison)> {
        let settings = self.settings.outage.as_ref()?;
        let interval = self.settings.evidence.interval;
        let span = interval.saturating_mul(u64::from(settings.ticks));
        let lasted = self.runs.outage_tick >= settings.ticks;
        lasted.then(|| (Trigger::Outage, self.compare(at, span, ERRORS)))
    }

    fn compare(&self, at: Moment, span: Millis, compared: ComparedRatios) -> Comparison {
        self.compare_with(at, span, compared, &Sides::default())
    }

    /// Compares both versions over a span plus what was counted since.
    fn compare_with(
        &self,
        at: Moment,
        span: Millis,
        compared: ComparedRatios,
        since: &Sides<Sum>,
    ) -> Comparison {
        let sums = |window: &Window, since: &Sum| {
            let mut sums = VersionSums {
                same: window.sum(at, span),
                long: window.sum(at, self.settings.evidence.longest),
            };
            sums.same.merge(since);
            sums.long.merge(since);
            sums
        };
        let candidate = sums(&self.candidate, &since.candidate);
        let by = (&self.settings.guards, &self.settings.limits);
        let compare = |stable| relative::compare(compared, by, &candidate, &stable);
        let mut comparison = compare(sums(&self.stable, &since.stable));
        // One without traffic is taken for what it was, not for faultless.
        if comparison == Comparison::Thin
            && let Some(before) = self.stable_before
        {
            let (same, long) = (before, before);
            comparison = compare(VersionSums { same, long }).max(Comparison::Thin);
        }
        let is_reason = matches!(comparison, Comparison::Worse | Comparison::Thin);
        if is_reason && self.stable_fails_now(at) {
            return Comparison::NotWorse;
        }
        comparison
    }

    /// Whether most of the stable version's newest answers failed. A fault of both seldom reaches both at once: the whole
    /// span still speaks for the one that it reached later.
    fn stable_fails_now(&self, at: Moment) -> bool {
        let evidence = &self.settings.evidence;
        let (_, newest) = self
            .stable
            .grown(at, evidence.interval, evidence.window, NEWEST);
        newest.requests >= NEWEST && newest.errors.saturating_mul(2) >= newest.requests
    }

    /// Compares both versions over all ticks of an outage but the last, plus what was counted since.
    pub(super) fn outage_since(&self, since: &Sides<Sum>) -> Option<(Trigger, Comparison)> {
        let settings = self.settings.outage.as_ref()?;
        let (newest, _) = self.candidate.newest()?;
        let ticks = u64::from(settings.ticks.saturating_sub(1));
        let span = self.settings.evidence.interval.saturating_mul(ticks);
        let comparison = self.compare_with(*newest, span, ERRORS, since);
        Some((Trigger::Outage, comparison))
    }

    pub(super) fn assess(&self, fired: Option<(Trigger, Comparison)>) -> Option<Assessment> {
        let (trigger, comparison) = fired?;
        Some(match (comparison, self.settings.guards.idle_stable) {
            (Comparison::Worse, _) | (Comparison::Thin, IdleStable::Move) => {
                Assessment::Fired(trigger)
            }
            (Comparison::Thin, IdleStable::Hold) => Assessment::Held(trigger),
            (Comparison::Shared, _) => Assessment::SharedFault(trigger),
            (Comparison::NotWorse, _) => Assessment::Breached,
            // It is judged as if no trigger had fired.
            (Comparison::Better, _) => return None,
        })
    }
}
