//! What a listener with one filter entry needs.

use std::collections::BTreeSet;

use ombre_api::messages::Service;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::Value;

use crate::cli::table::items;
use crate::envoys::config_dump::{CLUSTER_HEADER, any, entry_settings, is_of_type, visit};

const EXAMPLE_SECRET: &str = "replace-this-secret";
const EARLY: &str = "add the early header mutation (place [4] in `ombre example eight-places`)";

/// A route that follows decisions.
struct Twin<'d> {
    route: &'d Value,
    secret: &'d str,
    service: &'d str,
    cluster: &'d str,
}

/// The settings of its filter entry.
pub(super) fn settings(manager: &Value) -> Option<Value> {
    let mut found = None;
    visit(manager.get("http_filters")?, &mut |it| {
        found = entry_settings(it).or(found.take())
    });
    found
}

/// Whether an early header mutation removes the headers of ombre's that clients send.
pub(super) fn removes_forged(manager: &Value) -> bool {
    any(manager.get("early_header_mutation_extensions"), &|value| {
        value
            .pointer("/remove_on_match/key_matcher/prefix")
            .is_some_and(|it| it == "x-ombre-")
    })
}

/// What to fix. No sentence has the secret.
pub(super) fn check(manager: &Value, dump: &Value, services: &[Service]) -> BTreeSet<String> {
    let (settings, mut found) = (settings(manager).unwrap_or_default(), BTreeSet::new());
    let mut need = |is_there: bool, text: String| found.extend((!is_there).then_some(text));
    if let Some(cluster) = settings.get("cluster").and_then(Value::as_str) {
        let is_cluster =
            |it: &Value| it.get("load_assignment").is_some() || is_of_type(it, ".Cluster");
        let is_there = any(Some(dump), &|it| it["name"] == cluster && is_cluster(it));
        need(
            is_there,
            format!("the cluster `{cluster}` is missing (place [4] in `ombre example twins`)"),
        );
    }
    let routes = route_config(manager, dump);
    let by_header = any(routes, &|it| it["cluster_header"] == CLUSTER_HEADER);
    need(
        !by_header || removes_forged(manager),
        format!(
            "with `cluster_header`, clients can name any cluster while the filter is down: {EARLY}"
        ),
    );
    let removes_tag = any(manager.get("early_header_mutation_extensions"), &|it| {
        it["remove"] == "x-traffic-tag"
    });
    if let Some(service) = services.iter().find(|it| it.reads_tag) {
        need(
            removes_tag,
            format!(
                "{} has the color source `tag`, and clients can set `x-traffic-tag`: {EARLY}",
                service.name
            ),
        );
    }
    let Some(secret) = settings.get("secret").and_then(Value::as_str) else {
        need(by_header, "the filter has no `secret`, and no route has `cluster_header: x-ombre-cluster`: Envoy ignores the filter's routing decisions".to_owned());
        return found;
    };
    need(
        secret != EXAMPLE_SECRET,
        "the filter has the `secret` of the example: replace it, also in the twin routes"
            .to_owned(),
    );
    let routes = routes.unwrap_or(&Value::Null);
    let strips =
        |it: &Value| items(it, "request_headers_to_remove").any(|name| name == ROUTE_HEADER);
    need(any(Some(routes), &|it| Twin::of(it).is_some()), "no route has twins: Envoy ignores the filter's routing decisions (place [3] in `ombre example twins`)".to_owned());
    for host in items(routes, "virtual_hosts") {
        let mut twins = Vec::new();
        for route in items(host, "routes") {
            let Some(twin) = Twin::of(route) else {
                check_route(
                    route,
                    &std::mem::take(&mut twins),
                    &settings,
                    services,
                    &mut need,
                );
                continue;
            };
            need([routes, host, route].into_iter().any(strips), "upstreams get the secret of twin routes: remove `x-ombre-route` (place [2] in `ombre example twins`)".to_owned());
            let cluster = twin.cluster;
            need(
                twin.secret == secret,
                format!(
                    "a twin route for `{cluster}` has another secret than the filter, and matches no request"
                ),
            );
            need(
                clusters(route) == [cluster],
                format!("a twin route matches `{cluster}`, and has another cluster"),
            );
            twins.push(twin);
        }
    }
    found
}

/// Compares a route with the twins directly before it.
fn check_route(
    original: &Value,
    twins: &[Twin<'_>],
    settings: &Value,
    services: &[Service],
    need: &mut impl FnMut(bool, String),
) {
    let clusters = clusters(original);
    for twin in twins {
        let is_alike =
            twin.route.get("typed_per_filter_config") == original.get("typed_per_filter_config");
        need(
            is_alike,
            format!(
                "a twin route for `{}` has other `typed_per_filter_config` than the route after it, so its requests get other checks: copy it",
                twin.cluster
            ),
        );
    }
    let has_twins = |service: &&Service| twins.iter().any(|twin| twin.service == service.name);
    for Service {
        name,
        clusters: versions,
        default_cluster,
        ..
    } in services.iter().filter(has_twins)
    {
        for cluster in versions {
            let is_there = twins
                .iter()
                .any(|twin| twin.service == name && twin.cluster == cluster);
            need(
                is_there,
                format!(
                    "a route of {name} has no twin for `{cluster}`, whose requests take the original route: add one"
                ),
            );
        }
        // A route for a fraction of the requests is followed by the one for the rest.
        let is_fraction = original.pointer("/match/runtime_fraction").is_some();
        need(
            is_fraction || clusters.contains(&default_cluster.as_str()),
            format!(
                "an original route of {name} does not lead to `{default_cluster}`, the cluster of its default version, and gets all its requests when Envoy starts without the controller: change its cluster"
            ),
        );
        for cluster in clusters.iter().filter(|_| settings["originals"].is_array()) {
            let is_listed = items(settings, "originals").any(|it| it == cluster);
            need(
                is_listed,
                format!(
                    "`originals` of the filter lacks `{cluster}`, so a freeze may not wait for a crashed worker: add it"
                ),
            );
        }
    }
}

impl<'d> Twin<'d> {
    fn of(route: &'d Value) -> Option<Self> {
        let header = items(route.get("match")?, "headers").find(|it| it["name"] == ROUTE_HEADER)?;
        let value = header
            .pointer("/string_match/exact")
            .or(header.get("exact_match"))?;
        let mut parts = value.as_str()?.splitn(3, '/');
        let [secret, service, cluster] = [(); 3].map(|()| parts.next().unwrap_or_default());
        Some(Self {
            route,
            secret,
            service,
            cluster,
        })
    }
}

/// The clusters to which a route sends requests.
fn clusters(route: &Value) -> Vec<&str> {
    let weighted = route
        .pointer("/route/weighted_clusters")
        .into_iter()
        .flat_map(|it| items(it, "clusters"));
    let weighted = weighted
        .filter(|it| it["weight"].as_u64() > Some(0))
        .filter_map(|it| it.get("name"));
    weighted
        .chain(route.pointer("/route/cluster"))
        .filter_map(Value::as_str)
        .collect()
}

fn route_config<'d>(manager: &'d Value, dump: &'d Value) -> Option<&'d Value> {
    let discovered = items(dump, "configs").flat_map(|it| items(it, "dynamic_route_configs"));
    let mut discovered = discovered.filter_map(|it| it.get("route_config"));
    let named =
        || discovered.find(|it| it.get("name") == manager.pointer("/rds/route_config_name"));
    manager.get("route_config").or_else(named)
}
