//! CDS: a cluster that makes an Envoy drain its clients' connections.
//!
//! After `POST /healthcheck/fail` on its admin interface, Envoy ends each connection in order with its next response. xDS
//! has no such command, and Envoy's images have no HTTP client for a `preStop` hook. A health check can send that request,
//! and also reaches the pods that an older chart has started.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use envoy_types::pb::envoy::config::cluster::v3::Cluster;
use envoy_types::pb::envoy::config::core::v3::health_check::{HealthChecker, HttpHealthCheck};
use envoy_types::pb::envoy::config::core::v3::{HealthCheck, RequestMethod};
use ombre_release::duration::Millis;

use super::endpoint;
use super::proto::{duration, number};
use crate::proto;

/// The names of a policy's clusters have no space.
const NAME: &str = "ombre drain";
/// The default of `ombre bootstrap`, which the chart uses.
const ADMIN: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 9901));
const INTERVAL: Millis = Millis::from_secs(1);

pub(super) fn cluster() -> Cluster {
    let request = proto!(HttpHealthCheck {
        method: RequestMethod::Post.into(),
        path: "/healthcheck/fail".to_owned(),
        host: "localhost".to_owned(),
    });
    let check = proto!(HealthCheck {
        interval: Some(duration(INTERVAL)),
        no_traffic_interval: Some(duration(INTERVAL)),
        timeout: Some(duration(INTERVAL)),
        unhealthy_threshold: number(1),
        healthy_threshold: number(1),
        health_checker: Some(HealthChecker::HttpHealthCheck(request)),
    });
    proto!(Cluster {
        name: NAME.to_owned(),
        load_assignment: Some(endpoint::with_fallback(NAME, &[ADMIN], &[])),
        health_checks: vec![check],
    })
}
