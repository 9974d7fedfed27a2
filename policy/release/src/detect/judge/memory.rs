//! What a judge knows of the stable version beyond its windows. It outlasts the candidate's evidence, and stands in for a
//! stable version without traffic.

use super::Judge;
use super::background::Background;
use super::baseline::Baseline;
use crate::duration::Moment;
use crate::finding::MeasureKind;
use crate::samples::{Histogram, Sum};
use crate::triggers::drift::NOTICEABLE;

#[derive(Debug, Clone, Default)]
pub(super) struct Memory {
    /// The stable version while it last had traffic.
    pub(super) last: Served,
    /// The same before a probe or a test, which may have met it during a fault of both versions.
    before_probe: Option<Served>,
    pub(super) background: Background,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Served {
    pub(super) sum: Option<Sum>,
    pub(super) latency: Histogram,
}

impl Memory {
    /// From what a release has stored.
    pub(super) fn restore(stable: Option<Sum>, baseline: Option<&Baseline>) -> Self {
        let errors = baseline.map(|baseline| baseline.stable).or(stable);
        let latency = baseline.map(|baseline| baseline.latency.clone());
        Self {
            last: Served {
                sum: stable,
                latency: latency.unwrap_or_default(),
            },
            before_probe: None,
            background: Background::of(&errors.unwrap_or_default()),
        }
    }

    /// An idle stable version gets traffic.
    pub(super) fn begin_probe(&mut self) {
        self.before_probe.get_or_insert_with(|| self.last.clone());
    }

    /// Returns to what was known before the probe, once the `candidate` is as good as that again. Otherwise a past fault
    /// of both versions would excuse the candidate for ever.
    fn forget_probe(&mut self, candidate: &Sum) {
        let has_healed = |before: &mut Served| {
            let before = before.sum.unwrap_or_default();
            let is_usual = |kind: &MeasureKind| {
                kind.count(candidate).ratio() <= kind.count(&before).ratio() + 2.5 * NOTICEABLE
            };
            let kinds = [
                MeasureKind::Failed,
                MeasureKind::Above,
                MeasureKind::Refused,
            ];
            candidate.requests > 0 && kinds.iter().all(is_usual)
        };
        if let Some(before) = self.before_probe.take_if(has_healed) {
            self.last = before;
        }
    }
}

impl Judge {
    pub(super) fn remember_stable(&mut self, at: Moment) {
        let evidence = self.settings.evidence;
        let spans = [
            evidence.longest,
            evidence.window,
            evidence.short,
            evidence.judge,
        ];
        let [long, window, short, new] = spans.map(|span| self.stable.last(at, span).sum());
        // One that was out will be repaired, and then it is no longer like this.
        let is_out = long.errors.saturating_mul(10) > long.requests;
        if long.requests == 0 {
            self.memory
                .forget_probe(&self.candidate.last(at, evidence.longest).sum());
        } else if short.requests > 0
            && !is_out
            && long.requests >= self.settings.guards.min_requests
        {
            self.memory.last.sum = Some(long);
        }
        self.memory
            .background
            .observe(&window, &new, &self.settings);
    }
}
