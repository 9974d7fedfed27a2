//! What is usual for a version: its errors, slow requests, refusals and latencies over the last hours.

use ombre_plan::outcomes::Latency;
use serde::{Deserialize, Serialize};

use super::counts::Counts;
use super::window::{Bucket, Span, bin};
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::samples::Histogram;
use crate::settings::RatioLimits;
use crate::wilson;

/// So many requests make a background.
const KNOWN: u64 = 50;
const HALF_LIFE: Millis = Millis::from_secs(6 * 3600);
/// A quiet version keeps this many requests, however old they are.
const KEPT: u64 = 2000;
/// Ratios change with the time of day, so only this multiple of the usual one is a fault.
const UNUSUAL: f64 = 2.0;
/// No higher ratio of failures counts as a version's background.
pub(super) const TOLERATED: f64 = 0.1;

/// The requests of a version while nothing was wrong with it. Older ones weigh less.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Background {
    counts: Counts,
    latency: Histogram,
    halved_at: Moment,
}

/// What can be wrong with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Symptom {
    Errors,
    Slowness,
}

impl Symptom {
    pub(super) const ALL: [Self; 2] = [Self::Errors, Self::Slowness];

    pub(super) fn of(self, counts: &Counts) -> Count {
        match self {
            Self::Errors => counts.errors(),
            Self::Slowness => counts.slowness(),
        }
    }

    pub(super) const fn limit(self, limits: &RatioLimits) -> f64 {
        match self {
            Self::Errors => limits.errors,
            Self::Slowness => limits.slow,
        }
    }
}

impl Background {
    /// Adds a bucket, without the requests of an outlier.
    pub(super) fn learn(&mut self, bucket: &Bucket, outlier: Option<u32>) {
        if bucket.at.since(self.halved_at) >= HALF_LIFE {
            self.halved_at = bucket.at;
            if self.counts.requests >= 2 * KEPT {
                self.counts = self.counts.halved();
                self.latency = self.latency.halved();
            }
        }
        self.counts = self.counts.plus(bucket.counts());
        match outlier.and_then(|client| bucket.of_client(client)) {
            Some(own) => self.counts = self.counts.minus(own),
            None => self.latency.merge(&bucket.latency),
        }
        if self.is_known() {
            self.counts.failed = self
                .counts
                .failed
                .min((TOLERATED * self.counts.requests as f64) as u64);
        }
    }

    /// Adds one request that took long.
    pub(super) fn learn_long_poll(&mut self, one: &Counts, latency: Latency) {
        self.counts = self.counts.plus(one);
        self.latency
            .merge(&[(bin(latency), one.answered())].into_iter().collect());
    }

    /// The time within which it answers nearly all requests.
    pub(super) fn longest_latency(&self) -> Millis {
        Millis::new(self.latency.quantile(0.99).unwrap_or(0.0) as u64)
    }

    pub(super) const fn is_known(&self) -> bool {
        self.counts.requests >= KNOWN
    }

    /// Whether it answers most requests, so that long polls cannot explain a silence.
    pub(super) fn mostly_answers(&self) -> bool {
        self.counts.answered() > self.counts.requests / 2
    }

    pub(super) const fn counts(&self) -> &Counts {
        &self.counts
    }

    pub(super) const fn latency(&self) -> &Histogram {
        &self.latency
    }

    /// The ratio that a fault exceeds: the policy's limit, or more for a version that is usually near it.
    pub(super) fn bar(&self, symptom: Symptom, limits: &RatioLimits) -> f64 {
        let usual = symptom.of(&self.counts).ratio();
        let unusual = (UNUSUAL * usual).min((1.0 + usual) / 2.0);
        unusual.max(symptom.limit(limits))
    }

    /// Whether a span is above the bar by so much evidence. A small background may have been lucky, so the two must also
    /// differ as samples.
    pub(super) fn is_exceeded(
        &self,
        span: Span<'_>,
        symptom: Symptom,
        limits: &RatioLimits,
        nats: f64,
    ) -> bool {
        let pair = |counts: &Counts| (symptom.of(counts).hits, counts.requests);
        self.is_known()
            && span.exceeds(|it| symptom.of(it), self.bar(symptom, limits), nats)
            && wilson::contrast(pair(&span.counts()), pair(&self.counts)) >= nats / 3.0
    }

    /// The refusals among `counts` beyond those that the version would have given, with three standard deviations for chance.
    pub(super) fn unusual_refusals(&self, counts: &Counts) -> u64 {
        let kinds = counts.refused.iter().zip(self.counts.refused);
        let unusual = kinds.map(|(seen, usual)| {
            let ratio = wilson::ratio(usual, self.counts.requests).unwrap_or(0.0);
            let expected = ratio * counts.requests as f64;
            let allowed = expected + 3.0 * (expected * (1.0 - ratio)).sqrt();
            seen.saturating_sub(allowed as u64)
        });
        unusual.sum()
    }

    /// Whether it says something else than `stored`, or rests on far more requests.
    pub(super) fn supersedes(&self, stored: &Self) -> bool {
        let has_grown = self.counts.requests / 8 > stored.counts.requests;
        self.is_known() && (has_grown || self.halved_at != stored.halved_at)
    }
}
