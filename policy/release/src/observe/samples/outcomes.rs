//! What filters counted: a version's requests by route, unit and ending. Statistics give only totals.

use std::collections::BTreeMap;

pub use ombre_plan::outcomes::{Content, Ending, Exemplar, Shape, UserSketch};
use serde::{Deserialize, Serialize};

use super::{Counts, Histogram, Statuses};

/// The details of both versions in one tick. Their requests are part of the tick's totals; the rest of the totals
/// comes from the statistics of Envoys whose filter does not report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Outcomes {
    /// The candidate's requests, each in one row.
    pub candidate: Vec<Row>,
    /// The stable version's requests, each in one row.
    pub stable: Vec<Row>,
}

/// What filters know of a tick beside its rows. Filters of earlier releases report none of it but their Envoy's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Details {
    /// The units that the rollout sent to the candidate.
    pub candidate_users: UserSketch,
    /// The units that it sent to the stable version.
    pub stable_users: UserSketch,
    /// The same requests by Envoy, where several report.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub envoys: Vec<EnvoyOutcomes>,
    /// A few failed requests of the candidate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exemplars: Vec<Exemplar>,
}

/// The requests of one Envoy in one tick.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EnvoyOutcomes {
    /// Its `node.id`.
    pub node: String,
    /// Its `node.locality.zone`; empty without one.
    pub zone: String,
    /// Its rows, without routes and shapes.
    pub outcomes: Outcomes,
}

/// Requests of one version that are alike.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Row {
    /// The name of their route; empty for the routes that did not fit into a report.
    pub route: String,
    /// Whether the rollout decided their version, so that they could have gone to either.
    pub decided: bool,
    /// The fingerprint of their unit, if it is one of the few busiest or most failing. All others share a row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<u32>,
    /// How many ended in each way.
    pub endings: BTreeMap<Ending, u64>,
    /// The latencies of those that the version answered without a failure.
    pub latency: Histogram,
    /// How many of these latencies are above the limit.
    pub slow: u64,
    /// Whether they came without the unit that the filter mints: first visits, and clients that keep no cookies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub minted: bool,
    /// How many of its successful responses had each shape.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shapes: Vec<(Shape, u64)>,
}

impl Row {
    /// How many ended in a way that `is_counted`.
    #[must_use]
    pub fn count(&self, is_counted: impl Fn(Ending) -> bool) -> u64 {
        let counted = self.endings.iter().filter(|(it, _)| is_counted(**it));
        counted.fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// Its part of the totals. An abandoned request is no error by itself, and a misrouted one is no request.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let of = |ending| self.count(|it| it == ending);
        let timed = self.latency.total();
        Counts {
            requests: self.count(|it| it != Ending::Misrouted),
            errors: self.count(Ending::is_failure),
            client_errors: self.count(Ending::is_client_error),
            statuses: Statuses {
                redirects: of(Ending::Redirect).saturating_add(of(Ending::NotModified)),
                not_modified: of(Ending::NotModified),
                unauthorized: of(Ending::Unauthorized),
                forbidden: of(Ending::Forbidden),
                not_found: of(Ending::NotFound),
                too_many: of(Ending::TooMany),
            },
            timed,
            slow: self.slow.min(timed),
            absent: 0,
            latency: self.latency.clone(),
        }
    }
}

impl<'r> FromIterator<&'r Row> for Counts {
    fn from_iter<I: IntoIterator<Item = &'r Row>>(rows: I) -> Self {
        let mut sum = Self::default();
        rows.into_iter().for_each(|row| sum.merge(&row.counts()));
        sum
    }
}
