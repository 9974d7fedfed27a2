//! Latency is judged against the stable version's: a service that is slow by nature may stay so, and may not get slower.

use schemars::JsonSchema;
use serde::Serialize;

use super::{Judge, Judgement};
use crate::duration::{Millis, Moment};
use crate::samples::{Histogram, Sum};
use crate::triggers::drift::{self, DriftCheck};
use crate::triggers::relative::{Comparison, is_lower};
use crate::wilson;

/// Even at a busy host, this fraction of the requests finds a free worker.
const UNQUEUED: f64 = 0.1;
/// The factor and the milliseconds by which two hosts with the same build may differ.
const AS_FAST: (f64, f64) = (1.25, 2.0);

/// The latencies of one version, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct Percentiles {
    /// The median.
    pub p50_ms: f64,
    /// The 95th percentile.
    pub p95_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
}

/// The latencies of both versions in the window.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, JsonSchema)]
pub struct LatencyCheck {
    /// The candidate's; `None` without any.
    pub candidate: Option<Percentiles>,
    /// The stable version's; `None` without any.
    pub stable: Option<Percentiles>,
    /// By what the candidate is clearly slower.
    pub slower: Option<DriftCheck>,
    /// Whether it is clearly slower above the limit. That counts as a breach of the limit.
    pub over_limit: bool,
}

impl Percentiles {
    fn of(latencies: &Histogram) -> Option<Self> {
        Some(Self {
            p50_ms: latencies.quantile(0.5)?,
            p95_ms: latencies.quantile(0.95)?,
            p99_ms: latencies.quantile(0.99)?,
        })
    }
}

impl LatencyCheck {
    /// The comparison that follows from the latencies alone.
    pub(super) fn comparison(&self) -> Option<Comparison> {
        self.over_limit.then_some(match self.stable {
            Some(_) => Comparison::Worse,
            None => Comparison::Thin,
        })
    }
}

impl Judge {
    /// Compares the latencies over the long window's `span`. `short` is that of the grown short window.
    pub(super) fn latency(&mut self, at: Moment, span: Millis, short: Millis) -> LatencyCheck {
        let (candidate, stable) = (
            self.candidate.last(at, span).latency(),
            self.stable.last(at, span).latency(),
        );
        let limits = &self.settings.limits;
        let is_idle = self.stable.last(at, span).sum().requests == 0;
        let usual = if is_idle {
            &self.memory.last.latency
        } else {
            &stable
        };
        let over = drift::slower_over(limits, &candidate, usual).filter(|_| {
            // A fault that has just ended must move nothing.
            let lately = self.stable.last(at, short).latency();
            let usual = if lately.total() == 0 { usual } else { &lately };
            drift::slower_over(limits, &self.candidate.last(at, short).latency(), usual).is_some()
        });
        let check = LatencyCheck {
            candidate: Percentiles::of(&candidate),
            stable: Percentiles::of(&stable),
            slower: over.or_else(|| drift::slower(limits.latency, &candidate, &stable)),
            over_limit: over.is_some(),
        };
        if stable.total() >= self.settings.guards.min_requests {
            self.memory.last.latency = stable;
        }
        check
    }

    /// Whether the candidate's fastest responses take no longer than the stable version's. A queue delays only some.
    pub(crate) fn is_as_fast_without_queue(&self, at: Moment) -> bool {
        let [candidate, stable] = [&self.candidate, &self.stable].map(|history| {
            let latencies = history.last(at, self.settings.evidence.longest).latency();
            latencies.quantile(UNQUEUED)
        });
        let (factor, margin_ms) = AS_FAST;
        let both = candidate.zip(stable);
        both.is_some_and(|(candidate, stable)| candidate <= factor * stable + margin_ms)
    }

    /// The stable version over all evidence there is, or while it last had traffic.
    pub(super) fn stable_usually(&self, at: Moment) -> Sum {
        let long = self.stable.last(at, self.settings.evidence.longest).sum();
        let is_thin = long.requests < self.settings.guards.min_requests;
        self.memory.last.sum.filter(|_| is_thin).unwrap_or(long)
    }

    /// The fraction of slow requests from which the candidate breaches the limit, and the one that it must stay below to
    /// take a step. Both follow a stable version that is above the limit itself.
    pub(super) fn slow_limits(&self, judgement: &Judgement) -> (f64, f64) {
        let (limit, relative) = (self.settings.limits.slow, self.settings.guards.relative);
        let now = judgement.stable.slow_counts();
        let usually = self.stable_usually(judgement.at).slow_counts();
        // It may have been slow only for a while.
        let usually = if is_lower(now, usually) { now } else { usually };
        let ratio = |(hits, trials)| wilson::ratio(hits, trials).unwrap_or(0.0);
        let above = |found: f64, counted: f64| match found > limit {
            true => (relative.times * counted + relative.slow).max(limit),
            false => limit,
        };
        let highest = match is_lower(usually, now) {
            true => ratio(now),
            false => ratio(usually),
        };
        let surely = wilson::lower(usually.0, usually.1);
        (
            above(highest, highest).min(1.0),
            above(ratio(usually), surely).min(1.0),
        )
    }
}
