//! What both versions of a release did in a span of time, and how samples add up to that.

use std::collections::BTreeMap;

use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Member, ReleaseSamples};
use ombre_release::samples::{Histogram, Sample, Sum};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One span of a release.
// The store has the fields by their order: another field needs a step of the schema.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Point {
    /// The end of the span, in Unix milliseconds.
    pub at: u64,
    /// Its length.
    seconds: u64,
    /// The candidate's share at its end, in percent.
    share: f32,
    candidate: VersionPoint,
    stable: VersionPoint,
    /// The largest difference that the trigger `drift` saw, as a fraction of the answers.
    drift: Option<f32>,
    /// The values of guardrails at its end, by name.
    guardrails: BTreeMap<String, GuardrailPoint>,
}

/// One version in that span.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
struct VersionPoint {
    version: String,
    /// For how long its evidence was known. With 0 the counts mean nothing.
    observed_ms: u64,
    requests: u64,
    errors: u64,
    p50_ms: Option<f32>,
    p95_ms: Option<f32>,
    p99_ms: Option<f32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
struct GuardrailPoint {
    candidate: Option<f32>,
    stable: Option<f32>,
}

/// The samples of a span that has not ended.
#[derive(Default)]
pub(super) struct OpenPoint {
    end: u64,
    candidate: VersionSum,
    stable: VersionSum,
    drift: Option<f64>,
}

#[derive(Default)]
struct VersionSum {
    sum: Sum,
    latency: Histogram,
}

impl Point {
    /// A point as the store has it.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        postcard::to_vec(self).ok()
    }
}

impl OpenPoint {
    /// Adds a tick. One that begins a new span returns the point of the span before, if that had requests.
    pub(super) fn add(
        &mut self,
        span: Millis,
        member: &Member,
        samples: &ReleaseSamples,
        now: Moment,
    ) -> Option<Point> {
        let interval = member.spec.settings.evidence.interval;
        let span = span.max(interval);
        let end = now.unix_millis().next_multiple_of(span.get());
        let ended = (end != self.end).then(|| std::mem::take(self));
        self.end = end;
        self.candidate.add(&samples.candidate, interval);
        self.stable.add(&samples.stable, interval);
        if let Some(drift) = member.judgement.as_ref().and_then(|it| it.drift) {
            self.drift = Some((drift.candidate - drift.stable).max(self.drift.unwrap_or_default()));
        }
        let ended = ended.filter(|it| it.candidate.sum.requests > 0 || it.stable.sum.requests > 0);
        ended.map(|ended| ended.close(span, member))
    }

    fn close(self, span: Millis, member: &Member) -> Point {
        let guardrails = member.guardrails().iter().map(|status| {
            let (candidate, stable) = (narrow(status.value), narrow(status.stable));
            (status.name.clone(), GuardrailPoint { candidate, stable })
        });
        Point {
            at: self.end,
            seconds: span.get() / 1000,
            share: member.release.phase.share().as_percent() as f32,
            candidate: self.candidate.close(&member.attempt.candidate),
            stable: self.stable.close(&member.attempt.stable),
            drift: narrow(self.drift),
            guardrails: guardrails.collect(),
        }
    }
}

impl VersionSum {
    fn add(&mut self, sample: &Sample, interval: Millis) {
        self.sum.add(sample, interval);
        if let Sample::Counted(counts) = sample {
            self.latency.merge(&counts.latency);
        }
    }

    fn close(self, version: &str) -> VersionPoint {
        let [p50_ms, p95_ms, p99_ms] =
            [0.5, 0.95, 0.99].map(|it| narrow(self.latency.quantile(it)));
        VersionPoint {
            version: version.to_owned(),
            observed_ms: self.sum.observed.get(),
            requests: self.sum.requests,
            errors: self.sum.errors,
            p50_ms,
            p95_ms,
            p99_ms,
        }
    }
}

/// Seven digits are enough for a chart, and take half the space.
fn narrow(value: Option<f64>) -> Option<f32> {
    value.map(|value| value as f32)
}
