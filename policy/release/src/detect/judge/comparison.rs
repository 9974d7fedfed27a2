//! Whether the stable version does better than a candidate whose check has fired.

use super::Judge;
use crate::duration::{Millis, Moment};
use crate::evidence::Sides;
use crate::finding::Count;
use crate::history::History;
use crate::samples::Sum;
use crate::timing::EXPIRY;
use crate::triggers::relative;
use crate::triggers::relative::{ComparedRatios, Comparison, VersionSums};
use crate::wilson;

/// So many of the stable version's newest answers show whether it has just failed.
const NEWEST: u64 = 3;
pub(super) const ERRORS: ComparedRatios = ComparedRatios {
    errors: true,
    slow: false,
};
pub(super) const BOTH: ComparedRatios = ComparedRatios {
    errors: true,
    slow: true,
};

impl Judge {
    pub(super) fn compare(&self, at: Moment, span: Millis, compared: ComparedRatios) -> Comparison {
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
        let longest = self.settings.evidence.longest;
        let sums = |history: &History, since: &Sum, longest: Millis| {
            let mut sums = VersionSums {
                same: history.last(at, self.of_step(at, span)).sum(),
                long: history.last(at, longest).sum(),
            };
            sums.same.merge(since);
            sums.long.merge(since);
            sums
        };
        let step = self.of_step(at, longest);
        let candidate = sums(&self.candidate, &since.candidate, step);
        let in_step = self.stable.last(at, step).sum().requests;
        let is_thin = in_step < self.settings.guards.min_requests;
        // A version without traffic in this step is probed, whatever it did before.
        let is_idle = in_step == 0 && step >= self.settings.evidence.short;
        let stable_span = if is_thin && !is_idle { longest } else { step };
        let by = (&self.settings.guards, &self.settings.limits);
        let compare = |stable| relative::compare(compared, by, &candidate, &stable);
        let within = |span| match compare(sums(&self.stable, &since.stable, span)) {
            // One without traffic is taken for what it was, not for faultless.
            Comparison::Thin if let Some(before) = self.memory.last.sum => {
                let (same, long) = (before, before);
                compare(VersionSums { same, long }).max(Comparison::Thin)
            }
            comparison => comparison,
        };
        let mut comparison = within(stable_span);
        if self.has_stable_expired(at) {
            comparison = comparison.min(within(EXPIRY));
        }
        let is_reason = matches!(comparison, Comparison::Worse | Comparison::Thin);
        if is_reason
            && (self.stable_fails_now(at) || !compared.errors && self.stable_is_as_slow(at))
        {
            return Comparison::NotWorse;
        }
        comparison
    }

    /// Whether the candidate alone has served users for so long that the stable version's failures are another fault.
    fn has_stable_expired(&self, at: Moment) -> bool {
        let [own, stable] = [&self.candidate, &self.stable].map(|it| it.last(at, EXPIRY).sum());
        let served = own.requests.saturating_sub(own.errors);
        stable.requests == 0 && served >= self.settings.guards.min_requests
    }

    /// Whether most of the stable version's newest answers failed. A fault of both seldom reaches both at once: the whole
    /// span still speaks for the one that it reached later.
    pub(super) fn stable_fails_now(&self, at: Moment) -> bool {
        let evidence = &self.settings.evidence;
        let (_, newest) = self
            .stable
            .grown(at, evidence.interval, evidence.window, NEWEST);
        newest.requests >= NEWEST && newest.errors.saturating_mul(2) >= newest.requests
    }

    /// Whether the stable version is now mostly slow too. A warm-up drops only the candidate's latencies, so a longer span
    /// may hold the time before a shared slowdown for the stable version alone.
    fn stable_is_as_slow(&self, at: Moment) -> bool {
        let [own, stable] = [&self.candidate, &self.stable].map(|history| {
            Count::from(
                history
                    .last(at, self.settings.evidence.short)
                    .sum()
                    .slow_counts(),
            )
        });
        stable.hits >= NEWEST
            && stable.ratio() > (own.ratio() / self.settings.guards.relative.times).max(0.5)
    }

    /// Whether the stable version surely exceeds a limit in the window.
    pub(super) fn stable_has_fault(&self, at: Moment) -> bool {
        let stable = self.stable.last(at, self.settings.evidence.window).sum();
        wilson::lower(stable.errors, stable.requests) > self.error_limit()
            || wilson::lower(stable.slow, stable.timed) > self.settings.limits.slow
    }

    /// The policy's limit, or the higher one over a background.
    pub(crate) fn error_limit(&self) -> f64 {
        let background = self.memory.background.limits(&self.settings);
        background.map_or(self.settings.limits.errors, |(limit, _)| limit)
    }

    /// Compares both versions over all ticks of an outage but the last, plus what was counted since.
    pub(super) fn outage_since(&self, since: &Sides<Sum>) -> Option<Comparison> {
        let settings = self.settings.outage.as_ref()?;
        let newest = self.candidate.newest()?.at;
        let ticks = u64::from(settings.ticks.saturating_sub(1));
        let span = self.settings.evidence.interval.saturating_mul(ticks);
        Some(self.compare_with(newest, span, ERRORS, since))
    }
}
