//! The active health checks of a cluster. Hosts that do nothing for them must survive them.

use envoy_types::pb::envoy::config::core::v3::HealthCheck as Message;
use envoy_types::pb::envoy::config::core::v3::health_check::{
    HealthChecker, HttpHealthCheck, TcpHealthCheck,
};
use envoy_types::pb::envoy::r#type::v3::{CodecClientType, Int64Range};
use ombre_language::policy::{HealthCheck, Probe};

use super::proto::{duration, flag, number};
use crate::proto;

/// Spreads the probes of many Envoys.
const JITTER_PERCENT: u32 = 10;

pub(super) fn message(check: &HealthCheck, http2: bool) -> Message {
    proto!(Message {
        interval: Some(duration(check.interval)),
        interval_jitter_percent: JITTER_PERCENT,
        // Envoy asks the hosts of an idle cluster once a minute. An idle stable version must be able to take over.
        no_traffic_interval: Some(duration(check.interval)),
        timeout: Some(duration(check.timeout)),
        unhealthy_threshold: number(check.unhealthy),
        healthy_threshold: number(check.healthy),
        // An open connection would keep the only worker of a small server busy.
        reuse_connection: flag(false),
        health_checker: Some(match &check.probe {
            Probe::Connect => HealthChecker::TcpHealthCheck(TcpHealthCheck::default()),
            Probe::Get { path, host } => HealthChecker::HttpHealthCheck(get(path, host, http2)),
        }),
    })
}

fn get(path: &str, host: &str, http2: bool) -> HttpHealthCheck {
    let codec = match http2 {
        true => CodecClientType::Http2,
        false => CodecClientType::Http1,
    };
    proto!(HttpHealthCheck {
        path: path.to_owned(),
        host: host.to_owned(),
        // The end is not part of the range.
        expected_statuses: vec![proto!(Int64Range {
            start: 200,
            end: 400,
        })],
        codec_client_type: codec.into(),
    })
}
