//! The evidence of one version in one tick, and sums of it.
//! Missing is not zero: a [`Sample`] is idle, unknown or counted, and only a counted one has numbers.

mod coverage;
mod histogram;
mod outcomes;
mod statuses;
mod sum;
mod tally;

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

pub use coverage::CoverageMerge;
pub use histogram::{Bin, Histogram};
pub use outcomes::{
    Content, Details, Ending, EnvoyOutcomes, Exemplar, Outcomes, Row, Shape, UserSketch,
};
pub use statuses::Statuses;
pub use sum::Sum;
pub use tally::rows_of;

/// What is known of one version in one tick.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sample {
    /// The evidence is incomplete. It moves nothing.
    Unknown(Gap),
    /// Fresh evidence that there was no traffic.
    Idle,
    /// Fresh evidence of traffic.
    #[serde(deserialize_with = "consistent")]
    Counted(Counts),
}

/// Why a sample is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Gap {
    /// No answer, no such series, or the first reading of a counter.
    Missing,
    /// An answer older than the settings allow.
    Stale,
    /// A counter went back: the Envoy restarted within the tick.
    Reset,
    /// The Envoys that answered carry too little of the traffic.
    Partial,
    /// An answer that is not a count: NaN, infinite, negative or contradictory.
    Malformed,
}

/// Counts of one version: of one tick, or cumulative since the start of an Envoy. Add counts up before
/// computing ratios: an average of ratios would be wrong.
///
/// INVARIANT: in a [`Sample`], errors <= requests and slow <= timed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Counts {
    /// Requests that ended.
    pub requests: u64,
    /// Requests that failed: 5xx answers and local-origin resets and timeouts, but not 4xx.
    pub errors: u64,
    /// Answers with 4xx. They are no errors, but a candidate must not have more of them than the stable version.
    #[serde(default)]
    pub client_errors: u64,
    /// Some of the answers that are no errors, by status.
    #[serde(default)]
    pub statuses: Statuses,
    /// Requests whose latency is known. Envoy publishes latencies in batches, so in one tick this may
    /// differ from `requests`.
    pub timed: u64,
    /// Timed requests above the limit.
    pub slow: u64,
    /// An estimate of the requests at Envoys that did not answer.
    #[serde(default)]
    pub absent: u64,
    /// The latencies.
    #[serde(default)]
    pub latency: Histogram,
}

impl Sample {
    /// Fresh counts: idle when there was neither a request nor a timing, unknown when they contradict each other.
    #[must_use]
    pub fn fresh(counts: Counts) -> Self {
        if counts.contradiction().is_some() {
            Self::Unknown(Gap::Malformed)
        } else if counts.requests == 0 && counts.timed == 0 {
            Self::Idle
        } else {
            Self::Counted(counts)
        }
    }
}

impl Counts {
    /// What happened since `earlier`. Both are cumulative counters of the same Envoy.
    ///
    /// When a counter went back, the whole sample is unknown: the counts before the restart are lost, and
    /// those after it cover an unknown part of the tick.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Sample {
        let difference = || {
            Some(Self {
                requests: self.requests.checked_sub(earlier.requests)?,
                errors: self.errors.checked_sub(earlier.errors)?,
                client_errors: self.client_errors.checked_sub(earlier.client_errors)?,
                statuses: self.statuses.since(&earlier.statuses),
                timed: self.timed.checked_sub(earlier.timed)?,
                slow: self.slow.checked_sub(earlier.slow)?,
                absent: 0,
                latency: self.latency.since(&earlier.latency)?,
            })
        };
        difference().map_or(Sample::Unknown(Gap::Reset), Sample::fresh)
    }

    /// Adds the counts of another Envoy. Associative and commutative.
    fn merge(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
        self.client_errors = self.client_errors.saturating_add(other.client_errors);
        self.statuses.merge(&other.statuses);
        self.timed = self.timed.saturating_add(other.timed);
        self.slow = self.slow.saturating_add(other.slow);
        self.absent = self.absent.saturating_add(other.absent);
        self.latency.merge(&other.latency);
    }

    /// Removes some of the requests.
    pub(crate) fn subtract(&mut self, part: &Self) {
        self.requests = self.requests.saturating_sub(part.requests);
        self.errors = self.errors.saturating_sub(part.errors).min(self.requests);
        self.client_errors = self.client_errors.saturating_sub(part.client_errors);
        self.statuses = self.statuses.since(&part.statuses);
        self.timed = self.timed.saturating_sub(part.timed);
        self.slow = self.slow.saturating_sub(part.slow).min(self.timed);
        self.latency.subtract(&part.latency);
    }

    /// The part that exceeds its whole.
    fn contradiction(&self) -> Option<String> {
        let Self {
            requests,
            errors,
            timed,
            slow,
            ..
        } = self;
        if errors > requests {
            Some(format!("{errors} errors among {requests} requests"))
        } else if slow > timed {
            Some(format!("{slow} slow among {timed} timed requests"))
        } else {
            None
        }
    }
}

/// Refuses recorded counts that contradict each other.
fn consistent<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Counts, D::Error> {
    let counts = Counts::deserialize(deserializer)?;
    let contradiction = counts.contradiction().map(D::Error::custom);
    contradiction.map_or(Ok(counts), Err)
}

#[cfg(test)]
mod tests;
