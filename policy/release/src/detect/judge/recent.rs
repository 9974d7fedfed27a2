//! What both versions did lately, for moves that depend on how the stable version serves.

use super::{Judge, StepEvidence};
use crate::duration::{Millis, Moment};
use crate::evidence::Sides;
use crate::finding::{Count, MeasureKind};
use crate::ppm::Ppm;
use crate::samples::Sum;
use crate::triggers::drift;

/// How many of the newest ticks show what clients get now.
const NEWEST: u64 = 2;

/// So many requests show it.
const ENOUGH: u64 = 20;

/// The counts of both versions in the short window, or since a move of traffic that is being watched.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Recent {
    /// The candidate.
    pub candidate: Sum,
    /// The stable version.
    pub stable: Sum,
    /// The candidate in the newest ticks.
    pub newest_candidate: Sum,
    /// The stable version in the newest ticks.
    pub newest_stable: Sum,
    /// The stable version in the short window.
    pub stable_lately: Sum,
    /// What the stable version did while it last had traffic.
    pub stable_before: Option<Sum>,
    /// The evidence of the candidate's step.
    pub step: Option<StepEvidence>,
}

impl Recent {
    /// The part of all clients' requests that fails now: in the newest ticks, because the fault may be young, or over.
    /// With too few requests there it is the higher one of theirs and that of the whole span.
    #[must_use]
    pub fn failure_rate(&self) -> Ppm {
        let mut newest = self.newest_candidate;
        newest.merge(&self.newest_stable);
        match newest.requests >= ENOUGH {
            true => newest.failure_rate(),
            false => newest.failure_rate().max(self.both().failure_rate()),
        }
    }

    /// Both versions over the whole span.
    #[must_use]
    pub fn both(&self) -> Sum {
        let mut both = self.candidate;
        both.merge(&self.stable);
        both
    }
}

impl Judge {
    /// Both versions since the share last changed.
    pub(crate) fn since_move(&self, at: Moment) -> Sides<Sum> {
        self.both(at, at.since(self.moved))
    }

    pub(crate) fn is_slower_since_move(&self, at: Moment) -> bool {
        let [candidate, stable] = [&self.candidate, &self.stable]
            .map(|history| history.last(at, at.since(self.moved)).latency());
        drift::slower(self.settings.limits.latency, &candidate, &stable).is_some()
    }

    /// Both versions in the newest ticks of the step that hold so many of the stable version's requests.
    /// Slow requests are those from `latency` on, or else those above the limit.
    pub(crate) fn count_newest(
        &self,
        at: Moment,
        measure: MeasureKind,
        latency: Option<Millis>,
        requests: u64,
    ) -> Sides<Count> {
        let evidence = &self.settings.evidence;
        let [base, longest] = [evidence.judge, evidence.longest].map(|span| self.of_step(at, span));
        let (span, _) = self.stable.grown(at, base, longest, requests);
        let [candidate, stable] = [&self.candidate, &self.stable].map(|history| match latency {
            Some(latency) if latency != self.settings.limits.latency => {
                let all = history.last(at, span).latency();
                Count::from((
                    all.at_or_above(latency.get().saturating_mul(1000)),
                    all.total(),
                ))
            }
            _ => measure.count_with_hangs(&history.last(at, span).sum()),
        });
        Sides { candidate, stable }
    }

    /// The candidate's newest ticks that hold so many requests.
    pub(crate) fn candidate_lately(&self, at: Moment, requests: u64) -> Sum {
        let evidence = &self.settings.evidence;
        let (_, sum) = self
            .candidate
            .grown(at, evidence.short, evidence.longest, requests);
        sum
    }

    fn both(&self, at: Moment, span: Millis) -> Sides<Sum> {
        Sides {
            candidate: self.candidate.last(at, span).sum(),
            stable: self.stable.last(at, span).sum(),
        }
    }

    /// What both versions did before `at`. Nothing counts that was before `watched`, the time of a move.
    #[must_use]
    pub fn recent(&self, at: Moment, watched: Option<Moment>) -> Recent {
        let evidence = &self.settings.evidence;
        let span = watched.map_or(evidence.short, |since| at.since(since).min(evidence.window));
        let newest = evidence.interval.saturating_mul(NEWEST).min(span);
        Recent {
            candidate: self.candidate.last(at, span).sum(),
            stable: self.stable.last(at, span).sum(),
            newest_candidate: self.candidate.last(at, newest).sum(),
            newest_stable: self.stable.last(at, newest).sum(),
            stable_lately: self.stable.last(at, evidence.short.min(span)).sum(),
            stable_before: self.memory.last.sum,
            step: self.trial.step(),
        }
    }
}
