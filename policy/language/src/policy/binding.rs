//! `bind`: a service that takes its requests by the cluster of Envoy's route.

use super::names::check_cluster;
use crate::raw::RawService;
use crate::report::Field;

const MAX_CLUSTERS: usize = 64;

/// The clusters that a service lists. `at` is the service.
pub(super) fn validate(at: &Field<'_>, raw: &RawService) -> Vec<String> {
    let Some(clusters) = &raw.bind else {
        if raw.routes.is_empty() && raw.front.is_none() {
            at.key("routes").error("is empty: a service has at least one route, unless `bind` names the cluster of its routes in Envoy");
        }
        return Vec::new();
    };
    let bind_at = at.key("bind");
    if !(1..=MAX_CLUSTERS).contains(&clusters.len()) {
        bind_at.error(format!(
            "has {} clusters: list 1 to {MAX_CLUSTERS} that Envoy's routes lead to, or remove `bind`",
            clusters.len()
        ));
    }
    for (at, cluster) in bind_at.items(clusters) {
        check_cluster(&at, cluster);
    }
    // Its requests need not match a route, and so a rewrite could not apply to all of them.
    for (at, version) in at.key("versions").items(&raw.versions) {
        if version.rewrite.is_some() {
            at.key("rewrite").error(
                "cannot be used with `bind`: rewrite the path on Envoy's route, or remove `bind`",
            );
        }
    }
    clusters.clone()
}
