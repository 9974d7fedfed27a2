//! Recognizes the requests that can show that a build is down, but not that it works.

use super::endpoint::segments;
use crate::robots::is_monitor;
use crate::vocabulary::is_unsafe_method;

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

/// Whether a request is a health check, a monitor's or a preflight.
pub(crate) fn is_probe(method: &[u8], target: &[u8], agent: &[u8]) -> bool {
    if is_unsafe_method(method) {
        // Metrics and heartbeats are a collector's real work. But gRPC has no other method than POST.
        return segments(target).any(|it| it == b"grpc.health.v1.Health");
    }
    method == b"OPTIONS" || is_health_path(target) || is_monitor(agent)
}

/// Whether a request target is that of a health check, such as `/actuator/health/liveness` or `/__heartbeat__`.
fn is_health_path(target: &[u8]) -> bool {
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
    fn write_is_no_health_check() {
        for (method, target, agent, expected) in [
            ("GET", "/v1/metrics", "", true),
            ("HEAD", "/", "Prometheus/3.1", true),
            ("OPTIONS", "/orders", "", true),
            ("POST", "/grpc.health.v1.Health/Check", "", true),
            ("POST", "/v1/metrics", "", false),
            ("POST", "/api/v1/write", "Prometheus/3.1", false),
            ("PUT", "/status", "", false),
            ("PATCH", "/devices/heartbeat", "", false),
        ] {
            let found = is_probe(method.as_bytes(), target.as_bytes(), agent.as_bytes());
            assert_eq!(found, expected, "{method} {target}");
        }
    }
}
