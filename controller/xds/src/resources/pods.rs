//! What changes for a cluster that balances over the pods of a Kubernetes Service.
//!
//! Envoy's list of pods is outdated for a moment after each change. So the policy's own address, the Service's ClusterIP,
//! stays in the list with a lower priority, and gets the requests that could not reach their pod.
//!
//! While the controller is away, a listed address may go to a pod of another service. So the list expires, and the cluster
//! that routes name is an aggregate of it and of the Service's address.

use std::net::SocketAddr;

use envoy_types::pb::envoy::config::cluster::v3::Cluster as Message;
use envoy_types::pb::envoy::config::endpoint::v3::ClusterLoadAssignment;
use envoy_types::pb::envoy::config::route::v3::retry_policy::{
    RetryHostPredicate, RetryPriority, retry_host_predicate, retry_priority,
};
use envoy_types::pb::envoy::config::route::v3::{RetryPolicy, RouteConfiguration};
use envoy_types::pb::envoy::extensions::retry::host::previous_hosts::v3::PreviousHostsPredicate;
use envoy_types::pb::envoy::extensions::retry::priority::previous_priorities::v3::PreviousPrioritiesConfig;
use envoy_types::pb::google::protobuf::UInt64Value;
use envoy_types::util::pack_any;
use ombre_language::policy::{Cluster, Hosts};
use ombre_release::duration::Millis;

use super::proto::{duration, number};
use super::{cluster, endpoint};
use crate::proto;

/// After neither of these has the application seen the request, so writes are retried too.
const RETRY_ON: &str = "connect-failure,refused-stream";
/// The ClusterIP can lag behind as well.
const RETRIES: u32 = 2;
/// How often a retry may draw a pod that the request has already tried.
const REDRAWS: i64 = 5;
/// Envoy retries a request only while it has its whole body, and would otherwise keep just one connection buffer of it.
/// It keeps this much of every upload until the response begins: 200 of them fit into the chart's memory request.
const RETRIED_BODY_BYTES: u64 = 256 << 10;
/// A list of pods expires unless it is renewed within this time.
pub const POD_LIFETIME: Millis = Millis::from_secs(30);

/// The aggregate and its members. Their names begin with `_`, so that Envoy adds them before the aggregate.
pub(super) fn clusters(cluster: &Cluster) -> [Message; 3] {
    let pods = proto!(Message {
        name: list_name(cluster),
        // An aggregate counts only responses. This way, all statistics keep the policy's name.
        alt_stat_name: cluster.name.clone(),
        ..cluster::by_eds(cluster)
    });
    let service = cluster::unprobed(service_name(cluster), cluster);
    let members = vec![pods.name.clone(), service.name.clone()];
    [
        pods,
        service,
        cluster::aggregate(cluster, members, retry_policy()),
    ]
}

/// Envoy restarts the timer only for a list that differs, so the timeout alternates with the `renewals`.
pub(super) fn endpoints(
    cluster: &Cluster,
    pods: &[SocketAddr],
    renewals: u64,
) -> ClusterLoadAssignment {
    let (fallback, has_address) = match &cluster.hosts {
        Hosts::Endpoints(endpoints) => (endpoints.as_slice(), true),
        Hosts::Dns { host, .. } => (&[][..], !host.ends_with(".invalid")),
    };
    let mut list = endpoint::with_fallback(&list_name(cluster), pods, fallback);
    let lifetime = POD_LIFETIME.saturating_add(Millis::new(renewals % 2));
    list.policy.get_or_insert_default().endpoint_stale_after =
        has_address.then(|| duration(lifetime));
    list
}

/// The cluster of the ClusterIP alone, for rescues: their composite cluster ignores the retry policy of its members, so a pod
/// that is gone would use up an attempt. `None` for a headless Service.
pub(super) fn through_service(cluster: &Cluster) -> Option<String> {
    matches!(cluster.hosts, Hosts::Endpoints(_)).then(|| service_name(cluster))
}

fn list_name(cluster: &Cluster) -> String {
    format!("_ombre_pods_{}", cluster.name)
}

fn service_name(cluster: &Cluster) -> String {
    format!("_ombre_service_{}", cluster.name)
}

pub(super) fn keep_bodies(routes: &mut RouteConfiguration) {
    for host in &mut routes.virtual_hosts {
        host.request_body_buffer_limit = Some(proto!(UInt64Value {
            value: RETRIED_BODY_BYTES,
        }));
    }
}

fn retry_policy() -> RetryPolicy {
    let next_priority = pack_any(proto!(PreviousPrioritiesConfig {
        update_frequency: 1,
    }));
    let other_host = pack_any(PreviousHostsPredicate::default());
    proto!(RetryPolicy {
        retry_on: RETRY_ON.to_owned(),
        num_retries: number(RETRIES),
        retry_priority: Some(proto!(RetryPriority {
            name: "envoy.retry_priorities.previous_priorities".to_owned(),
            config_type: Some(retry_priority::ConfigType::TypedConfig(next_priority)),
        })),
        retry_host_predicate: vec![proto!(RetryHostPredicate {
            name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
            config_type: Some(retry_host_predicate::ConfigType::TypedConfig(other_host)),
        })],
        host_selection_retry_max_attempts: REDRAWS,
    })
}
