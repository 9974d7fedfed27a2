//! What an Envoy's configuration gets: the filter, twin routes, and the cluster of the controller. A twin stands directly
//! before its route and differs only in one more header and its cluster, so it takes no request of another route.

use std::collections::BTreeSet;

use ombre_plan::routing::{ROUTE_HEADER, route_value};
use serde_json::{Map, Value, json};

use super::coverage::Coverage;
use super::document::{Part, is_field};
use super::insertions::Insertion;
use super::routes::{Action, Destination};
use super::services::Service;
use super::tables::Manager;
use crate::envoys::config_dump::CONTROLLER;

/// Filters that edit no request. Ombre stands before all others: Envoy selects the route again after it, and their edits
/// could then select another one.
const READ_ONLY: [&str; 8] = [
    ".Cors",
    ".RBAC",
    ".LocalRateLimit",
    ".RateLimit",
    ".CsrfPolicy",
    ".HealthCheck",
    ".Buffer",
    "grpc_stats.v3.FilterConfig",
];

/// What is particular to one installation.
pub(super) struct Installation {
    /// The path of ombre.wasm.
    pub(super) filter: String,
    /// The path of the controller's socket.
    pub(super) socket: String,
    /// The secret of twin routes.
    pub(super) secret: String,
}

/// All additions, in the order of the configuration within each list.
pub(super) fn insertions<'v>(
    root: &Part<'v>,
    coverage: &Coverage<'v>,
    installation: &Installation,
) -> Vec<Insertion> {
    let (mut twins, mut originals, mut changed) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let routing = &coverage.routing;
    let managers = routing.managers.iter().filter(|it| !it.has_ombre);
    for manager in managers.clone() {
        for route in manager.tables.iter().flat_map(|table| &table.routes) {
            if let (Some(service), Action::Forward(to)) = (coverage.claimed(route), &route.action) {
                twins.push(Insertion::before(
                    &route.part,
                    of_route(service, to, &installation.secret),
                ));
                originals.extend(to.iter().filter(|it| it.weight > 0).map(|it| it.cluster));
                changed.insert(&manager.route_config.pointer);
            }
        }
    }
    let (mut found, mut stripped) = (Vec::new(), BTreeSet::new());
    for manager in managers.filter(|it| changed.contains(&it.route_config.pointer)) {
        found.extend(filter(manager, installation, &originals));
        if stripped.insert(&manager.route_config.pointer) {
            found.push(Insertion::first(
                &manager.route_config,
                "request_headers_to_remove",
                json!(ROUTE_HEADER),
            ));
        }
    }
    let resources = root
        .get("static_resources")
        .filter(|_| !routing.clusters.contains(CONTROLLER));
    found.extend(
        resources.map(|it| Insertion::first(&it, "clusters", controller(&installation.socket))),
    );
    found.extend(twins);
    found
}

fn of_route(service: &Service<'_>, destinations: &[Destination<'_>], secret: &str) -> Vec<Value> {
    let find = |cluster: &str| destinations.iter().find(|it| it.cluster == cluster);
    let twins = service.versions().filter_map(|version| {
        let model = find(version.cluster).or_else(|| find(service.stable.cluster))?;
        twin(
            model,
            version.cluster,
            route_value(secret, &service.name, version.cluster).concat(),
        )
    });
    twins.collect()
}

fn twin(model: &Destination<'_>, cluster: &str, value: String) -> Option<Value> {
    let route = Part::root(model.route);
    let without = |part: Part<'_>, names: &[&str]| -> Map<String, Value> {
        let kept = part
            .fields()
            .filter(|(key, _)| !names.iter().any(|name| is_field(key, name)));
        kept.map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    };
    let mut matched = without(route.get("match")?, &["runtime_fraction", "headers"]);
    let own = json!({ "name": ROUTE_HEADER, "string_match": { "exact": value } });
    let headers = route
        .items("match.headers")
        .into_iter()
        .map(|it| it.value.clone());
    matched.insert("headers".to_owned(), headers.chain([own]).collect());
    let mut action = without(route.get("route")?, &["cluster", "weighted_clusters"]);
    match model.settings {
        None => action.insert("cluster".to_owned(), json!(cluster)),
        Some(settings) => {
            let mut only = without(Part::root(settings), &[]);
            only.insert("name".to_owned(), json!(cluster));
            only.insert("weight".to_owned(), json!(1));
            action.insert(
                "weighted_clusters".to_owned(),
                json!({ "clusters": [only] }),
            )
        }
    };
    let mut twin = without(route, &[]);
    twin.insert("match".to_owned(), matched.into());
    twin.insert("route".to_owned(), action.into());
    Some(twin.into())
}

fn filter(
    manager: &Manager<'_>,
    installation: &Installation,
    originals: &BTreeSet<&str>,
) -> Option<Insertion> {
    let edits = |filter: &Part<'_>| {
        let kind = filter.text("typed_config.@type").unwrap_or_default();
        !READ_ONLY.iter().any(|name| kind.ends_with(name))
    };
    let next = manager.part.items("http_filters").into_iter().find(edits)?;
    let configuration =
        json!({ "cluster": CONTROLLER, "secret": installation.secret, "originals": originals });
    let entry = json!({ "name": "ombre", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.wasm.v3.Wasm",
        "config": {
            "failure_policy": "FAIL_OPEN",
            "configuration": { "@type": "type.googleapis.com/google.protobuf.StringValue", "value": configuration.to_string() },
            "vm_config": { "vm_id": "ombre", "code": { "local": { "filename": installation.filter } } },
        },
    } });
    // Envoy selects the route when a filter next asks for it. RBAC without rules asks, and does nothing else.
    let select = json!({ "name": "select_route", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC",
    } });
    let is_last = next
        .text("typed_config.@type")
        .is_none_or(|it| it.ends_with(".Router"));
    let select = (!is_last).then_some(select);
    Some(Insertion::before(
        &next,
        [entry].into_iter().chain(select).collect(),
    ))
}

fn controller(socket: &str) -> Value {
    let endpoint = json!({ "endpoint": { "address": { "pipe": { "path": socket } } } });
    json!({
        "name": CONTROLLER,
        "load_assignment": { "cluster_name": CONTROLLER, "endpoints": [{ "lb_endpoints": [endpoint] }] },
    })
}
