//! A weighted score of traffic, latency and errors.

use schemars::JsonSchema;
use serde::Serialize;

use crate::settings::{Score, ScorePart};

/// A score and its parts.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct ScoreCheck {
    /// Requests per second.
    pub qps: f64,
    /// The 95th percentile of the latency in milliseconds.
    pub p95_ms: f64,
    /// Errors as a fraction of requests.
    pub error_rate: f64,
    /// The part of the requests per second.
    pub qps_part: f64,
    /// The part of the latency.
    pub p95_part: f64,
    /// The part of the errors.
    pub error_part: f64,
    /// The sum of the three parts.
    pub score: f64,
    /// The threshold.
    pub threshold: f64,
    /// Whether the score is above the threshold.
    pub above: bool,
}

/// Computes `0.3*min(qps/1000,1) + 0.4*min(p95/800,1) + 0.3*min(errors/0.05,1) > 0.75`, with the numbers
/// of the settings.
#[must_use]
pub fn score(settings: &Score, qps: f64, p95_ms: f64, error_rate: f64) -> ScoreCheck {
    let qps_part = part(settings.qps, qps);
    let p95_part = part(settings.p95, p95_ms);
    let error_part = part(settings.errors, error_rate);
    let score = qps_part + p95_part + error_part;
    ScoreCheck {
        qps,
        p95_ms,
        error_rate,
        qps_part,
        p95_part,
        error_part,
        score,
        threshold: settings.threshold,
        above: score > settings.threshold,
    }
}

fn part(part: ScorePart, value: f64) -> f64 {
    (value / part.full).min(1.0) * part.weight
}
