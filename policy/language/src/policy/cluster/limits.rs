//! The limits of a cluster: circuit breakers and outlier detection.

use ombre_release::duration::Millis;

use crate::policy::names::check_span;
use crate::raw::{RawCircuitBreakers, RawOutlierLimits};
use crate::report::Field;

/// The limits of one Envoy's traffic to a cluster. Requests beyond them get 503 at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CircuitBreakers {
    /// Connections, at least 1.
    pub connections: u32,
    /// Requests waiting for a connection, at least 1.
    pub pending: u32,
    /// Concurrent requests, at least 1.
    pub requests: u32,
    /// Open WebSockets and event streams, at least 1. The other limits do not count them.
    pub streams: u32,
}

/// When to eject a host for some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutlierDetection {
    /// After this many 5xx answers in a row, at least 1.
    pub consecutive_5xx: u32,
    /// After this many failures to connect or to get an answer in a row, at least 1.
    pub consecutive_local_origin_failure: u32,
    /// How often hosts are checked: 1 ms to a day.
    pub interval: Millis,
    /// The time of the first ejection: 1 ms to a day.
    pub base_ejection: Millis,
    /// The largest part of the hosts that may be ejected, in percent: 0 to 100.
    pub max_ejection_percent: u32,
}

impl CircuitBreakers {
    pub(super) fn validate(at: &Field<'_>, raw: &RawCircuitBreakers) -> Self {
        Self {
            connections: at.count("connections", raw.connections, 1024),
            pending: at.count("pending", raw.pending, 1024),
            requests: at.count("requests", raw.requests, 4096),
            streams: at.count("streams", raw.streams, 16_384),
        }
    }
}

impl OutlierDetection {
    pub(super) fn validate(at: &Field<'_>, raw: &RawOutlierLimits) -> Self {
        let limits = Self {
            consecutive_5xx: at.count("consecutive_5xx", raw.consecutive_5xx, 20),
            consecutive_local_origin_failure: at.count(
                "consecutive_local_origin_failure",
                raw.consecutive_local_origin_failure,
                5,
            ),
            interval: raw.interval.unwrap_or(Millis::from_secs(2)),
            base_ejection: raw.base_ejection.unwrap_or(Millis::from_secs(5)),
            max_ejection_percent: raw.max_ejection_percent.unwrap_or(50),
        };
        check_span(&at.key("interval"), limits.interval);
        check_span(&at.key("base_ejection"), limits.base_ejection);
        let percent = limits.max_ejection_percent;
        if percent > 100 {
            let at = at.key("max_ejection_percent");
            at.error(format!("`{percent}` exceeds 100"));
        }
        limits
    }
}
