//! The counters and gauges of a cluster or a critical route that are read, whatever the source calls them.

use super::{ACTIVE, BEGUN, REQUESTS};

/// The statistics that show how an attempt ended early, each without its prefix `upstream_`.
pub(crate) const ENDINGS: [(&str, Statistic); 8] = [
    ("rq_timeout", Statistic::Interrupted),
    ("rq_per_try_timeout", Statistic::Interrupted),
    ("rq_per_try_idle_timeout", Statistic::Interrupted),
    ("rq_rx_reset", Statistic::Interrupted),
    ("cx_destroy_remote_with_active_rq", Statistic::Closed),
    ("cx_protocol_error", Statistic::ProtocolErrors),
    ("rq_tx_reset", Statistic::Cancelled),
    ("cx_destroy_local_with_active_rq", Statistic::Cancelled),
];

/// What a statistic counts. Several may count the same kind, and are added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statistic {
    /// Response heads, including informational ones and those that Envoy wrote itself.
    Requests,
    /// Response heads whose status begins with this digit.
    Class(u8),
    /// Response heads with this status.
    Status(u16),
    /// Attempts that Envoy repeated.
    Retries,
    /// Attempts that were sent.
    Begun,
    /// Attempts that have not ended.
    Active,
    /// gRPC calls with this status.
    Calls(u8),
    /// Attempts that timed out or that the upstream reset, before or after the head.
    Interrupted,
    /// Connections that the upstream closed during an attempt. It also ends a WebSocket that way.
    Closed,
    /// Connections with invalid HTTP, which includes an HTTP/1 body that ends early.
    ProtocolErrors,
    /// Attempts that Envoy ended: after a timeout, or because the client left.
    Cancelled,
}

impl Statistic {
    /// The statistic with this name below its cluster or route, such as `upstream_rq_5xx`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            REQUESTS => return Some(Self::Requests),
            BEGUN => return Some(Self::Begun),
            ACTIVE => return Some(Self::Active),
            _ => {}
        }
        let name = name.strip_prefix("upstream_")?;
        if let Some((_, ending)) = ENDINGS.iter().find(|(it, _)| *it == name) {
            return Some(*ending);
        }
        let status = name.strip_prefix("rq_")?;
        match status.strip_suffix("xx") {
            Some(class) => class.parse().ok().map(Self::Class),
            None => status.parse().ok().map(Self::Status),
        }
    }
}

/// The alternatives of a regular expression for [`ENDINGS`].
pub(crate) fn endings() -> String {
    format!("upstream_({})", ENDINGS.map(|(name, _)| name).join("|"))
}
