//! The health and the live traffic of versions, in `GET /v1/status` and `GET /v1/fleet`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::messages::Attention;

/// The versions of a service with `degrade`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServiceHealth {
    /// The service.
    pub service: String,
    /// In the order of the policy.
    pub versions: Vec<VersionHealth>,
    /// What an operator should know of failing versions, and what to do.
    pub needs_person: Vec<String>,
    /// The Envoys whose reports of requests between releases do not arrive.
    pub uncounted_envoys: Vec<String>,
    /// The service of which this one is a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub front: Option<String>,
    /// The use of its deprecated API versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deprecated: Vec<DeprecatedVersion>,
}

/// The requests that a deprecated API version still gets, without those that have failed over to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeprecatedVersion {
    /// Its API number.
    pub api: String,
    /// Its requests in the last minute.
    pub requests: u64,
    /// When a user's last request came, in Unix milliseconds. `null` if none has since the controller started.
    pub last_request_at: Option<u64>,
}

/// One version. The figures are those of the last 10 seconds, or of the last minute if the service is quiet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionHealth {
    /// Its name.
    pub version: String,
    /// Its API number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<String>,
    /// The service that has its builds and slots. Its share includes that service's candidate, and its health does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// `serving`, `failing`, `unknown` without recent requests, or `not_counted` if no Envoy's filter counts them.
    pub health: String,
    /// For a version with `degrade_to`: `serving`, `degraded`, `recovering`, `reverted` after a move that was taken back, or
    /// `kept` while an operator keeps it serving.
    pub guard: Option<String>,
    /// Where its requests are and what comes next, unless it simply serves them.
    pub message: Option<String>,
    /// During a failover, the percentage of its clients that the stable version serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_share: Option<f64>,
    /// Whether it has become slower than `degrade.sustained` allows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_slow: bool,
    /// The percentage of the service's requests that it serves. `null` while the service has none.
    pub share: Option<f64>,
    /// Its current figures.
    pub traffic: VersionTraffic,
    /// When the stable version served its requests, oldest first.
    pub takeovers: Vec<TakeoverPeriod>,
    /// The figures of each 10 seconds in the last five minutes, oldest first. Only `GET /v1/fleet` has them, and only for
    /// a version that had requests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<VersionTraffic>,
}

/// The requests of a version in a span of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionTraffic {
    /// The end of the span, in Unix milliseconds.
    pub at: u64,
    /// The requests that it serves in a second, including those that have failed over to it.
    pub requests_per_second: f64,
    /// Its requests that the stable version serves in a second.
    pub moved_per_second: f64,
    /// The percentage of its own users' requests that failed, in the sample. `null` without any.
    pub errors: Option<f64>,
    /// The 95th percentile of their latencies in milliseconds. `null` without an answer.
    pub p95_ms: Option<f64>,
}

/// A time in which the stable version served another version's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TakeoverPeriod {
    /// Its beginning, in Unix milliseconds.
    pub began: u64,
    /// Its end. `null` while it lasts.
    pub ended: Option<u64>,
}

impl ServiceHealth {
    /// Its `needs_person`, in the form of the controller's own list.
    pub fn attention(&self) -> impl Iterator<Item = Attention> {
        let (service, needs) = (&self.service, self.needs_person.iter());
        needs.map(move |text| Attention::new(service, format!("{service}: {text}")))
    }
}
