//! What the status of a sampled request does not say. A remark follows the request's label in the sample, so it never
//! reaches the totals that triggers, breakers, metrics and experiments read.

use serde::{Deserialize, Serialize};

use super::endpoint::segments;
use super::json_start;

/// The last segments of health checks.
const HEALTH: [&str; 11] = [
    "health",
    "healthz",
    "healthcheck",
    "health-check",
    "health_check",
    "livez",
    "readyz",
    "liveness",
    "readiness",
    "heartbeat",
    "lbheartbeat",
];
/// These are ordinary words, so they count only at the root or after one of those.
const AT_ROOT: [&str; 8] = [
    "ping", "up", "live", "alive", "ready", "healthy", "status", "metrics",
];

/// Why a response does not show that a build works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Remark {
    /// It answers a health check, a monitor or a preflight.
    Probe,
    /// It has GraphQL's `errors`.
    GraphqlErrors,
    /// Its result is in a compressed body.
    Unreadable,
    /// It answers a cross-origin request without `Access-Control-Allow-Origin`.
    NoCors,
}

/// The remarks that filters make on a service's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remarks(u8);

impl Remark {
    const ALL: [Self; 4] = [
        Self::Probe,
        Self::GraphqlErrors,
        Self::Unreadable,
        Self::NoCors,
    ];

    /// Its word in labels, and in the flags of an exemplar.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::GraphqlErrors => "graphql",
            Self::Unreadable => "unreadable",
            Self::NoCors => "no-cors",
        }
    }

    /// The remark with this word.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|remark| remark.name() == name)
    }

    /// Separates a label from its remark. No path has a space or begins with a letter.
    pub fn split(label: &str) -> (&str, Option<Self>) {
        let found = label
            .rsplit_once(' ')
            .and_then(|(rest, name)| Some((rest, Some(Self::named(name)?))));
        found.unwrap_or((label, None))
    }

    /// The remark on a GraphQL response that starts with these bytes. The first result stands for a batch.
    pub fn of_graphql(start: &[u8]) -> Option<Self> {
        let result = start.trim_ascii_start().strip_prefix(b"[").unwrap_or(start);
        json_start::member(result, "errors")
            .is_some_and(json_start::is_set)
            .then_some(Self::GraphqlErrors)
    }
}

impl Remarks {
    /// Every remark.
    pub const ALL: Self = Self(u8::MAX);

    /// These without one.
    #[must_use]
    pub const fn without(self, remark: Remark) -> Self {
        Self(self.0 & !(1 << remark as u8))
    }

    /// Whether filters make this remark.
    pub const fn has(self, remark: Remark) -> bool {
        self.0 & 1 << remark as u8 != 0
    }
}

/// Whether a request target is that of a health check, such as `/actuator/health/liveness` or `/__heartbeat__`.
pub(crate) fn is_health_path(target: &[u8]) -> bool {
    let is_among = |names: &[&str], segment| {
        str::from_utf8(segment).is_ok_and(|it| names.contains(&it.trim_matches('_')))
    };
    let mut words = segments(target)
        .filter(|it| !matches!(*it, b"" | b"-" | b"api" | b"actuator" | [b'v', b'0'..=b'9']));
    match (words.next(), words.next(), words.next()) {
        (Some(only), None, _) => is_among(&HEALTH, only) || is_among(&AT_ROOT, only),
        (Some(b"grpc.health.v1.Health"), ..) => true,
        (Some(first), Some(last), None) => {
            is_among(&HEALTH, last) || is_among(&HEALTH, first) && is_among(&AT_ROOT, last)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_checks_are_known_by_their_path() {
        let checks = "/healthz /api/v1/health/?full /actuator/health/liveness /health/ready /shop/health /-/ready /up \
            /__lbheartbeat__ /grpc.health.v1.Health/Check";
        let others = "/ /api /orders/status /health/articles /patients/7/health /upload";
        for (paths, expected) in [(checks, true), (others, false)] {
            for path in paths.split(' ') {
                assert_eq!(is_health_path(path.as_bytes()), expected, "{path}");
            }
        }
    }

    #[test]
    fn only_errors_of_the_result_count() {
        for (body, has_errors) in [
            (r#"{"data":null,"errors":[{"mess"#, true),
            (r#" [{"errors":[{}]}]"#, true),
            (r#"{"data":{"save":{"errors":[{}]}}}"#, false),
            (r#"{"errors":[],"data":{}}"#, false),
            ("", false),
        ] {
            assert_eq!(
                Remark::of_graphql(body.as_bytes()).is_some(),
                has_errors,
                "{body}"
            );
        }
    }
}
