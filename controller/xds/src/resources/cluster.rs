//! CDS: a cluster with endpoints from EDS or DNS.

use std::collections::HashMap;

use envoy_types::pb::envoy::config::cluster::v3::cluster::{
    ClusterDiscoveryType, CustomClusterType, DiscoveryType, DnsLookupFamily, EdsClusterConfig,
    LbPolicy,
};
use envoy_types::pb::envoy::config::cluster::v3::circuit_breakers::Thresholds;
use envoy_types::pb::envoy::config::cluster::v3::{
    CircuitBreakers, Cluster as Message, OutlierDetection,
};
use envoy_types::pb::envoy::config::core::v3::Http1ProtocolOptions;
use envoy_types::pb::envoy::config::route::v3::RetryPolicy;
use envoy_types::pb::envoy::extensions::clusters::aggregate::v3::ClusterConfig;
use envoy_types::pb::envoy::extensions::upstreams::http::v3::HttpProtocolOptions;
use envoy_types::pb::envoy::extensions::upstreams::http::v3::http_protocol_options::explicit_http_config::ProtocolConfig;
use envoy_types::pb::envoy::extensions::upstreams::http::v3::http_protocol_options::{
    ExplicitHttpConfig, UpstreamProtocolOptions,
};
use envoy_types::pb::google::protobuf::Any;
use envoy_types::util::pack_any;
use ombre_language::policy;
use ombre_language::policy::{Cluster, Hosts};
use ombre_plan::routing::UPGRADES_PREFIX;

use super::proto::{
    CONNECTION_BUFFER, NO_LIMIT, STREAMS, ads, duration, flag, http2_windows, number,
};
use super::{endpoint, health_check, tls};
use crate::proto;

const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

pub(super) fn message(cluster: &Cluster) -> Message {
    let (kind, eds_cluster_config, load_assignment) = match &cluster.hosts {
        Hosts::Endpoints(_) => (DiscoveryType::Eds, Some(eds()), None),
        Hosts::Dns { host, port } => {
            let assignment = endpoint::by_name(&cluster.name, host, *port);
            (DiscoveryType::StrictDns, None, Some(assignment))
        }
    };
    let tls = cluster.tls.as_ref();
    let health_checks = cluster.health_check.iter();
    let options = cluster.http2.then(|| http_options(cluster, None));
    proto!(Message {
        name: cluster.name.clone(),
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(kind.into())),
        eds_cluster_config,
        load_assignment,
        // For DNS clusters only. Many names have an IPv6 address without a listener.
        dns_lookup_family: DnsLookupFamily::V4Preferred.into(),
        connect_timeout: Some(duration(cluster.connect_timeout)),
        per_connection_buffer_limit_bytes: number(CONNECTION_BUFFER),
        circuit_breakers: Some(circuit_breakers(&cluster.circuit_breakers)),
        outlier_detection: cluster.outlier_detection.as_ref().map(outlier_detection),
        health_checks: health_checks
            .map(|check| health_check::message(check, cluster.http2))
            .collect(),
        // Otherwise a host that left the policy would get requests until a probe fails.
        ignore_health_on_host_removal: true,
        transport_socket: tls.map(|tls| tls::upstream(tls, cluster.http2)),
        // At most one entry, because the order of a larger map would not be stable.
        typed_extension_protocol_options: HashMap::from_iter(options),
    })
}

/// The same cluster with endpoints from EDS in any case.
pub(super) fn by_eds(cluster: &Cluster) -> Message {
    proto!(Message {
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(DiscoveryType::Eds.into())),
        eds_cluster_config: Some(eds()),
        load_assignment: None,
        ..message(cluster)
    })
}

/// A second cluster with the same hosts, which it contains, and does not probe again.
pub(super) fn unprobed(name: String, cluster: &Cluster) -> Message {
    let mut message = message(cluster);
    if let Hosts::Endpoints(endpoints) = &cluster.hosts {
        message.cluster_discovery_type = None;
        message.eds_cluster_config = None;
        message.load_assignment = Some(endpoint::message(&name, endpoints));
    }
    proto!(Message {
        name,
        health_checks: Vec::new(),
        outlier_detection: None,
        ..message
    })
}

/// The twin of an HTTP/2 cluster for WebSockets. Few servers accept those over HTTP/2.
pub(super) fn for_upgrades(cluster: &Cluster) -> Option<Message> {
    let mut plain = cluster.http2.then(|| cluster.clone())?;
    plain.http2 = false;
    let twin = unprobed([UPGRADES_PREFIX, &cluster.name].concat(), &plain);
    Some(proto!(Message {
        outlier_detection: cluster.outlier_detection.as_ref().map(outlier_detection),
        ..twin
    }))
}

/// Stands for a cluster, and uses the first of its `members` that has a healthy host.
pub(super) fn aggregate(
    cluster: &Cluster,
    members: Vec<String>,
    retry_policy: RetryPolicy,
) -> Message {
    let mut breakers = circuit_breakers(&cluster.circuit_breakers);
    // By default, only three requests could be retried at a time.
    for thresholds in &mut breakers.thresholds {
        thresholds.max_retries = thresholds.max_requests;
    }
    let kind = proto!(CustomClusterType {
        name: "envoy.clusters.aggregate".to_owned(),
        typed_config: Some(pack_any(proto!(ClusterConfig { clusters: members }))),
    });
    proto!(Message {
        name: cluster.name.clone(),
        cluster_discovery_type: Some(ClusterDiscoveryType::ClusterType(kind)),
        lb_policy: LbPolicy::ClusterProvided.into(),
        circuit_breakers: Some(breakers),
        typed_extension_protocol_options: HashMap::from([http_options(
            cluster,
            Some(retry_policy),
        )]),
    })
}

fn eds() -> EdsClusterConfig {
    proto!(EdsClusterConfig {
        eds_config: Some(ads(NO_LIMIT)),
    })
}

fn http_options(cluster: &Cluster, retry_policy: Option<RetryPolicy>) -> (String, Any) {
    let protocol = match cluster.http2 {
        true => ProtocolConfig::Http2ProtocolOptions(http2_windows()),
        false => ProtocolConfig::HttpProtocolOptions(Http1ProtocolOptions::default()),
    };
    let options = pack_any(proto!(HttpProtocolOptions {
        upstream_protocol_options: Some(UpstreamProtocolOptions::ExplicitHttpConfig(proto!(
            ExplicitHttpConfig {
                protocol_config: Some(protocol),
            }
        ),)),
        retry_policy,
    }));
    (HTTP_OPTIONS.to_owned(), options)
}

fn circuit_breakers(limits: &policy::CircuitBreakers) -> CircuitBreakers {
    let requests = proto!(Thresholds {
        max_connections: number(limits.connections),
        max_pending_requests: number(limits.pending),
        max_requests: number(limits.requests),
    });
    // All of them may reconnect at once.
    let streams = proto!(Thresholds {
        priority: STREAMS.into(),
        max_connections: number(limits.streams),
        max_pending_requests: number(limits.streams),
        max_requests: number(limits.streams),
    });
    proto!(CircuitBreakers {
        thresholds: vec![requests, streams],
    })
}

fn outlier_detection(limits: &policy::OutlierDetection) -> OutlierDetection {
    proto!(OutlierDetection {
        // Distinguishes unreachable hosts from hosts that answer with 5xx.
        split_external_local_origin_errors: true,
        consecutive_5xx: number(limits.consecutive_5xx),
        consecutive_local_origin_failure: number(limits.consecutive_local_origin_failure),
        interval: Some(duration(limits.interval)),
        base_ejection_time: Some(duration(limits.base_ejection)),
        max_ejection_percent: number(limits.max_ejection_percent),
        // A host that answers each request with 500 may well accept connections.
        successful_active_health_check_uneject_host: flag(false),
    })
}
