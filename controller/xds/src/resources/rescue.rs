//! CDS: the clusters that give a failed read its second attempt.

use envoy_types::pb::envoy::config::cluster::v3::circuit_breakers::Thresholds;
use envoy_types::pb::envoy::config::cluster::v3::cluster::{
    ClusterDiscoveryType, CustomClusterType, LbPolicy,
};
use envoy_types::pb::envoy::config::cluster::v3::{CircuitBreakers, Cluster};
use envoy_types::pb::envoy::config::core::v3::{Address, Pipe, address};
use envoy_types::pb::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use envoy_types::pb::envoy::config::endpoint::v3::{
    ClusterLoadAssignment, Endpoint, LbEndpoint, LocalityLbEndpoints,
};
use envoy_types::pb::envoy::extensions::clusters::composite::v3::ClusterConfig;
use envoy_types::pb::envoy::extensions::clusters::composite::v3::cluster_config::ClusterEntry;
use envoy_types::util::pack_any;
use ombre_plan::protection::RescuePair;

use super::proto::{STREAMS, number};
use crate::proto;

pub(super) fn clusters(pair: &RescuePair) -> impl Iterator<Item = Cluster> {
    composites_with(pair, |_| None)
        .into_iter()
        .chain([dead_end()])
}

/// The composite clusters of a pair. `stand_in` may replace a member by another cluster.
pub(super) fn composites_with(
    pair: &RescuePair,
    stand_in: impl Fn(&str) -> Option<String>,
) -> [Cluster; 2] {
    pair.composites(1).map(|(name, members)| {
        let members = members.into_iter().map(|it| stand_in(&it).unwrap_or(it));
        composite((name, members.collect()))
    })
}

fn composite((name, members): (String, Vec<String>)) -> Cluster {
    let clusters = members
        .into_iter()
        .map(|name| proto!(ClusterEntry { name }))
        .collect();
    let kind = proto!(CustomClusterType {
        name: "envoy.clusters.composite".to_owned(),
        typed_config: Some(pack_any(proto!(ClusterConfig { clusters }))),
    });
    let thresholds = [Default::default(), STREAMS].map(|priority| {
        proto!(Thresholds {
            priority: priority.into(),
            max_retries: number(RescuePair::CONCURRENT),
        })
    });
    proto!(Cluster {
        name,
        cluster_discovery_type: Some(ClusterDiscoveryType::ClusterType(kind)),
        lb_policy: LbPolicy::ClusterProvided.into(),
        circuit_breakers: Some(proto!(CircuitBreakers {
            thresholds: thresholds.into(),
        })),
    })
}

fn dead_end() -> Cluster {
    let pipe = address::Address::Pipe(proto!(Pipe {
        path: RescuePair::DEAD_END_PATH.to_owned(),
        mode: 0,
    }));
    let host = proto!(Endpoint {
        address: Some(proto!(Address {
            address: Some(pipe),
        })),
    });
    let lb_endpoints = vec![proto!(LbEndpoint {
        host_identifier: Some(HostIdentifier::Endpoint(host)),
    })];
    proto!(Cluster {
        name: RescuePair::DEAD_END.to_owned(),
        load_assignment: Some(proto!(ClusterLoadAssignment {
            cluster_name: RescuePair::DEAD_END.to_owned(),
            endpoints: vec![proto!(LocalityLbEndpoints { lb_endpoints })],
        })),
    })
}
