//! Counts that fade with time. They take constant memory, so there can be some for every route and every busy unit.

use std::ops::{Add, Mul, Sub};

use schemars::JsonSchema;
use serde::Serialize;
use strum::IntoStaticStr;

use crate::duration::Millis;
use crate::finding::{Defect, Measure, MeasureKind};
use crate::samples::{Ending, Row};
use crate::settings::{Evidence, RatioLimits};
use crate::triggers::drift::NOTICEABLE;

/// What can be wrong with a request, the gravest first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema, IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Symptom {
    /// The version failed it.
    Failed,
    /// The client gave up.
    Abandoned,
    /// It took longer than the limit.
    Slow,
    /// It got a 4xx or a redirect.
    Refused,
    /// It is one of a dominant user, whose requests take much longer than those of the others.
    Slower,
    /// It is one of a dominant user, whose requests take much less time.
    Faster,
}

/// Requests, and how many of them had each symptom.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Hits {
    pub(super) requests: f64,
    failed: f64,
    abandoned: f64,
    slow: f64,
    refused: f64,
    /// How many have a latency, and the sum of the logarithms of these in microseconds.
    timed: f64,
    log_latency: f64,
}

/// A value over the last ticks, the window, and twice the longest window.
pub(super) type Horizons<T> = [T; 3];

impl Symptom {
    /// Those that a single request can have.
    pub(super) const ALL: [Self; 4] = [Self::Failed, Self::Abandoned, Self::Slow, Self::Refused];

    /// The fraction of requests that may have it.
    pub(super) const fn tolerated(self, limits: &RatioLimits) -> f64 {
        let limit = match self {
            Self::Failed | Self::Abandoned => limits.errors,
            Self::Slow => limits.slow,
            Self::Refused => NOTICEABLE,
            Self::Slower | Self::Faster => f64::INFINITY,
        };
        limit.max(1e-6)
    }

    /// Requests are slow from `limit` on.
    pub(super) const fn measure(self, limit: Millis) -> Measure {
        match self {
            Self::Failed => Measure::Failed,
            Self::Abandoned => Measure::Unfinished,
            Self::Slow => Measure::Above(limit),
            Self::Refused => Measure::Refused,
            Self::Slower | Self::Faster => Measure::Other(Defect::Pace),
        }
    }
}

impl From<MeasureKind> for Symptom {
    fn from(measure: MeasureKind) -> Self {
        match measure {
            MeasureKind::Unfinished => Self::Abandoned,
            MeasureKind::Above => Self::Slow,
            MeasureKind::Refused | MeasureKind::Answered => Self::Refused,
            _ => Self::Failed,
        }
    }
}

impl Hits {
    pub(super) fn of(row: &Row) -> Self {
        let mut hits = Self {
            slow: row.slow as f64,
            timed: row.latency.total() as f64,
            log_latency: row.latency.log_sum(),
            ..Self::default()
        };
        for (&ending, &count) in &row.endings {
            let count = count as f64;
            match ending {
                Ending::Misrouted => continue,
                _ if ending.is_unfinished() => hits.abandoned += count,
                _ if ending.is_failure() => hits.failed += count,
                _ if ending.is_client_error() || ending == Ending::Redirect => {
                    hits.refused += count;
                }
                _ => {}
            }
            hits.requests += count;
        }
        hits
    }

    /// The same requests, of which none counts as slow while caches are cold.
    pub(super) const fn warming(mut self, is_warmup: bool) -> Self {
        if is_warmup {
            (self.slow, self.timed, self.log_latency) = (0.0, 0.0, 0.0);
        }
        self
    }

    pub(super) const fn with(&self, symptom: Symptom) -> f64 {
        match symptom {
            Symptom::Failed => self.failed,
            Symptom::Abandoned => self.abandoned,
            Symptom::Slow => self.slow,
            Symptom::Refused => self.refused,
            Symptom::Slower | Symptom::Faster => self.timed,
        }
    }

    /// The geometric mean of the latencies in milliseconds, if there are enough.
    pub(super) fn typical(&self, fewest: f64) -> Option<f64> {
        (self.timed >= fewest).then(|| (self.log_latency / self.timed).exp() / 1000.0)
    }

    pub(super) const fn without(&self, symptom: Symptom) -> f64 {
        (self.requests - self.with(symptom)).max(0.0)
    }

    /// The fraction with the symptom; 0 without requests.
    pub(super) fn ratio(&self, symptom: Symptom) -> f64 {
        match self.requests > 0.0 {
            true => (self.with(symptom) / self.requests).min(1.0),
            false => 0.0,
        }
    }

    /// Hits and trials, for [`crate::wilson`].
    pub(super) fn counts(&self, symptom: Symptom) -> (u64, u64) {
        let trials = self.requests.round() as u64;
        ((self.with(symptom).round() as u64).min(trials), trials)
    }

    /// The same hits among more requests.
    pub(super) const fn diluted(mut self, more: f64) -> Self {
        self.requests += more;
        self
    }

    fn zip(self, other: Self, join: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            requests: join(self.requests, other.requests),
            failed: join(self.failed, other.failed),
            abandoned: join(self.abandoned, other.abandoned),
            slow: join(self.slow, other.slow),
            refused: join(self.refused, other.refused),
            timed: join(self.timed, other.timed),
            log_latency: join(self.log_latency, other.log_latency),
        }
    }
}

impl Add for Hits {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.zip(other, |one, other| one + other)
    }
}

impl Sub for Hits {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.zip(other, |one, other| (one - other).max(0.0))
    }
}

impl Mul<f64> for Hits {
    type Output = Self;

    fn mul(self, factor: f64) -> Self {
        self.zip(self, |one, _| one * factor)
    }
}

impl std::iter::Sum for Hits {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

/// What is left of a count after `elapsed`, in each horizon.
pub(super) fn fading(evidence: &Evidence, elapsed: Millis) -> Horizons<f64> {
    let spans = [
        evidence.interval.saturating_mul(2),
        evidence.window,
        evidence.longest.saturating_mul(2),
    ];
    spans.map(|span| (-(elapsed.get() as f64) / span.get().max(1) as f64).exp())
}

/// Combines two values horizon by horizon.
pub(super) fn each<A, B, C>(
    [short, window, long]: Horizons<A>,
    others: Horizons<B>,
    join: impl Fn(A, B) -> C,
) -> Horizons<C> {
    let [first, second, third] = others;
    [join(short, first), join(window, second), join(long, third)]
}
