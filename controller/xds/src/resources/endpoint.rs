//! EDS: the hosts of a cluster, their weights and health.

use std::net::SocketAddr;

use envoy_types::pb::envoy::config::core::v3::{Address, HealthStatus};
use envoy_types::pb::envoy::config::endpoint::v3::cluster_load_assignment::Policy;
use envoy_types::pb::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use envoy_types::pb::envoy::config::endpoint::v3::{
    ClusterLoadAssignment, Endpoint as Host, LbEndpoint, LocalityLbEndpoints,
};
use ombre_language::policy::{Endpoint, Health};

use super::proto::{address, named_address, number};
use crate::proto;

/// With this percentage, one healthy host among 10,000 keeps all requests at its priority. Envoy's default would send
/// some to a ClusterIP, which leads to the ejected pods again.
const ONE_HOST_SUFFICES: u32 = 1_000_000;

pub(super) fn message(cluster: &str, endpoints: &[Endpoint]) -> ClusterLoadAssignment {
    assignment(cluster, endpoints.iter().map(endpoint).collect())
}

/// `fallback` gets requests only while none of `hosts` is healthy.
pub(super) fn with_fallback(
    cluster: &str,
    hosts: &[SocketAddr],
    fallback: &[Endpoint],
) -> ClusterLoadAssignment {
    let mut message = assignment(cluster, hosts.iter().map(address).map(host).collect());
    message.policy = Some(proto!(Policy {
        overprovisioning_factor: number(ONE_HOST_SUFFICES),
    }));
    if !fallback.is_empty() {
        message.endpoints.push(proto!(LocalityLbEndpoints {
            lb_endpoints: fallback.iter().map(endpoint).collect(),
            priority: 1,
        }));
    }
    message
}

/// For a cluster with a DNS name. It is part of the cluster itself.
pub(super) fn by_name(cluster: &str, name: &str, port: u16) -> ClusterLoadAssignment {
    assignment(cluster, vec![host(named_address(name, port))])
}

fn assignment(cluster: &str, lb_endpoints: Vec<LbEndpoint>) -> ClusterLoadAssignment {
    proto!(ClusterLoadAssignment {
        cluster_name: cluster.to_owned(),
        endpoints: vec![proto!(LocalityLbEndpoints { lb_endpoints })],
    })
}

fn endpoint(endpoint: &Endpoint) -> LbEndpoint {
    let health = match endpoint.health {
        Health::Healthy => HealthStatus::Healthy,
        Health::Draining => HealthStatus::Draining,
        Health::Unhealthy => HealthStatus::Unhealthy,
    };
    proto!(LbEndpoint {
        health_status: health.into(),
        load_balancing_weight: number(endpoint.weight),
        ..host(address(&endpoint.address))
    })
}

fn host(address: Address) -> LbEndpoint {
    proto!(LbEndpoint {
        host_identifier: Some(HostIdentifier::Endpoint(proto!(Host {
            address: Some(address),
        }))),
    })
}
