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
        .map(|name| ClusterEntry { name })
        .collect();
    let kind = CustomClusterType {
        name: "envoy.clusters.composite".to_owned(),
        typed_config: Some(pack_any(ClusterConfig { clusters })),
    };
    let thresholds = [Default::default(), STREAMS].map(|priority| Thresholds {
        priority: priority.into(),
        max_retries: number(RescuePair::CONCURRENT),
        ..Thresholds::default()
    });
    Cluster {
        name,
        cluster_discovery_type: Some(ClusterDiscoveryType::ClusterType(kind)),
        lb_policy: LbPolicy::ClusterProvided.into(),
        circuit_breakers: Some(CircuitBreakers {
            thresholds: thresholds.into(),
            ..CircuitBreakers::default()
        }),
        ..Cluster::default()
    }
}

fn dead_end() -> Cluster {
    let pipe = address::Address::Pipe(Pipe {
        path: RescuePair::DEAD_END_PATH.to_owned(),
        mode: 0,
    });
    let host = Endpoint {
        address: Some(Address {
            address: Some(pipe),
        }),
        ..Endpoint::default()
    };
    let lb_endpoints = vec![LbEndpoint {
        host_identifier: Some(HostIdentifier::Endpoint(host)),
        ..LbEndpoint::default()
    }];
    Cluster {
        name: RescuePair::DEAD_END.to_owned(),
        load_assignment: Some(ClusterLoadAssignment {
            cluster_name: RescuePair::DEAD_END.to_owned(),
            endpoints: vec![LocalityLbEndpoints {
                lb_endpoints,
                ..LocalityLbEndpoints::default()
            }],
            ..ClusterLoadAssignment::default()
        }),
        ..Cluster::default()
    }
}
