//! Istio: which proxies serve a route, and what it cannot adopt. [`plugin`] loads the filter into those proxies, and
//! [`patch`] lets their rules follow it.

pub(crate) mod patch;
pub(crate) mod plugin;
mod references;
mod scope;
mod specifier;

use serde_json::Value;

use crate::catalog::{GATEWAY, NAMESPACE, SERVICE};
use crate::manifest::{items, text};
use crate::route::{Route, RouteKind};
use crate::setup::{Port, Setup, is_external};
use crate::target::Backend;
pub(crate) use scope::Scope;

const WAYPOINT: &str = "a waypoint serves it, and ombre supports only sidecars and gateways";

/// Why a rule with these backends cannot follow the filter, and what to change.
pub(crate) fn obstacle(
    route: &Route,
    index: usize,
    backends: &[Backend],
    setup: &Setup<'_>,
) -> Option<&'static str> {
    let scopes = Scope::of(route, setup);
    let has_gateway = scopes.iter().any(|scope| !scope.is_sidecars());
    let listed = route
        .rules()
        .get(index)
        .map(|rule| items(rule, &format!("/{}", route.kind.backends_field())));
    let has_edits = |backend: &Value| backend.get("headers").or(backend.get("filters")).is_some();
    let is_alias = |backend: &Backend| {
        setup
            .catalog
            .find(SERVICE, &route.namespace, &backend.name)
            .is_some_and(is_external)
    };
    let has_several_ports = |backend: &Backend| matches!(backend.port, Port::OfRequest(_));
    if route.kind == RouteKind::VirtualService && items(&route.object, "/spec/hosts").is_empty() {
        Some(
            "it belongs to a delegate, whose rules Istio renames: move it into the root VirtualService",
        )
    } else if scopes.is_empty() {
        Some("spec.parentRefs names no Gateway and no Service: add the one that serves the route")
    } else if has_waypoint(route, &scopes, backends, setup) {
        Some(WAYPOINT)
    } else if backends.iter().any(is_alias) {
        Some("Istio has no cluster for an ExternalName Service: route to the Service that it names")
    } else if has_gateway && backends.iter().any(has_several_ports) {
        Some("its Service has several ports: add `port: { number: .. }` to the destination")
    } else if backends.len() > 1 && listed.is_some_and(|listed| listed.iter().any(has_edits)) {
        Some(
            "its backends edit headers of their own, which would be lost: move these edits to the rule",
        )
    } else {
        None
    }
}

fn has_waypoint(route: &Route, scopes: &[Scope], backends: &[Backend], setup: &Setup<'_>) -> bool {
    let (catalog, namespace) = (setup.catalog, &route.namespace);
    let is_ambient = |object: &Value| {
        let label = |name| object.pointer("/metadata/labels")?.get(name)?.as_str();
        label("istio.io/use-waypoint").is_some_and(|name| name != "none")
            || label("istio.io/dataplane-mode") == Some("ambient")
    };
    let services = backends
        .iter()
        .filter_map(|backend| catalog.find(SERVICE, namespace, &backend.name));
    let is_waypoint = |gateway: &Value| {
        text(gateway, "/spec/gatewayClassName").is_some_and(|class| class.contains("waypoint"))
    };
    scopes.iter().any(|scope| match scope {
        Scope::Sidecars(_) => services
            .clone()
            .chain(catalog.find(NAMESPACE, "", namespace))
            .any(is_ambient),
        Scope::Gateway { namespace, name } => catalog
            .find(GATEWAY, namespace, name)
            .is_some_and(is_waypoint),
        Scope::Selected(_) => false,
    })
}

/// Whether a route takes the place of the sidecars' default route to a Service.
pub(crate) fn replaces_default(route: &Route, service: &Route, setup: &Setup<'_>) -> bool {
    let hosts = items(&route.object, "/spec/hosts")
        .iter()
        .filter_map(Value::as_str);
    let parents = items(&route.object, "/spec/parentRefs")
        .iter()
        .filter(|parent| text(parent, "/kind") == Some(SERVICE.name));
    let mut names = hosts
        .filter_map(|host| route.service_of(host, setup.domain))
        .chain(parents.filter_map(|parent| text(parent, "/name")));
    route.namespace == service.namespace
        && names.any(|name| name == service.name)
        && Scope::of(route, setup).iter().any(Scope::is_sidecars)
}
