//! The clusters that give a failed read its second attempt at the stable version.
//!
//! Rescued and short-circuited requests count as the candidate's failures, so covering them does not delay the
//! rollback.
//!
//! The filter requests retries per read, because a route's retry policy would affect writes too. Workers share one
//! breaker, or failures would grow with their number.
//!
//! A rescue uses a composite cluster, not `refresh_cluster_on_retry`. With that setting, Envoy 1.40 retries none of 20
//! requests to a candidate without hosts, and the candidate's default `max_retries` allows only 3 of 20 concurrent
//! rescues. It also needs Envoy 1.39, so both mechanisms would remain.

use ombre_plan::protection::RescuePair;
use serde_json::{Value, json};

use crate::document::Part;

/// What the router takes from a route's own cluster, not from the host's: `auto_sni`, upstream filters and time limits.
const OPTIONS: [&str; 3] = [
    "typed_extension_protocol_options",
    "upstream_http_protocol_options",
    "common_http_protocol_options",
];

/// The clusters of a pair, for routes that allow so many retries.
pub fn clusters(pair: &RescuePair, retries: usize, candidate: Option<&Part<'_>>) -> [Value; 3] {
    let [mut chosen, first] = pair.composites(retries).map(|(name, members)| {
        let members = Vec::from_iter(members.iter().map(|name| json!({ "name": name })));
        json!({ "name": name, "lb_policy": "CLUSTER_PROVIDED", "cluster_type": {
            "name": "envoy.clusters.composite",
            "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.clusters.composite.v3.ClusterConfig",
                "clusters": members,
            },
        } })
    });
    if let Some(fields) = chosen.as_object_mut() {
        fields.insert(
            "circuit_breakers".to_owned(),
            json!({ "thresholds": [{ "max_retries": RescuePair::CONCURRENT }] }),
        );
        fields.extend(candidate.map(options).unwrap_or_default());
    }
    let host =
        json!({ "endpoint": { "address": { "pipe": { "path": RescuePair::DEAD_END_PATH } } } });
    let dead_end = json!({
        "name": RescuePair::DEAD_END,
        "load_assignment": { "cluster_name": RescuePair::DEAD_END, "endpoints": [{ "lb_endpoints": [host] }] },
    });
    [chosen, first, dead_end]
}

/// Whether only rescues need the cluster with this name.
pub(crate) fn is_own(cluster: &str) -> bool {
    cluster.starts_with(RescuePair::PREFIX)
}

/// The pair that a composite cluster serves.
pub(crate) fn pair_of(composite: &Part<'_>) -> Option<RescuePair> {
    let members = composite.items("cluster_type.typed_config.clusters");
    let first = members.first()?.text("name")?.strip_suffix("_first")?;
    Some(RescuePair {
        candidate: first.strip_prefix(RescuePair::PREFIX)?.to_owned(),
        stable: members.get(1)?.text("name")?.to_owned(),
    })
}

/// Describes a composite cluster that a configuration uses despite an obstacle.
pub(crate) fn unsafe_use(composite: &str) -> String {
    format!(
        "reads still pass through `{composite}`, which can send them to a wrong host or over another user's connection"
    )
}

/// Whether an existing cluster does what `wanted` does. Its limits are the operator's to change. Members
/// beyond the second get no attempt.
pub(crate) fn is_like<'v>(existing: &Part<'v>, wanted: &Part<'v>) -> bool {
    let members = |cluster: &Part<'v>| {
        Vec::from_iter(
            cluster
                .items("cluster_type.typed_config.clusters")
                .iter()
                .take(2)
                .map(|member| member.text("name")),
        )
    };
    members(existing) == members(wanted) && options(existing) == options(wanted)
}

/// Both attempts run those of the composite cluster.
pub(crate) fn upstream_filters<'v>(cluster: &Part<'v>) -> Vec<&'v Value> {
    let filters = cluster
        .descendants()
        .into_iter()
        .flat_map(|map| map.items("http_filters"));
    filters.map(|filter| filter.value).collect()
}

fn options(cluster: &Part<'_>) -> Vec<(String, Value)> {
    // Envoy refuses these without a socket that negotiates the protocol.
    let negotiates = cluster
        .descendants()
        .iter()
        .any(|map| map.has("auto_config") || map.has("http3_protocol_options"));
    let names = OPTIONS
        .into_iter()
        .chain(negotiates.then_some("transport_socket"));
    names
        .filter_map(|name| Some((name.to_owned(), cluster.get(name)?.value.clone())))
        .collect()
}
