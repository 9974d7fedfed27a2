//! What a listener needs whose routes take their cluster from `x-ombre-cluster`.

use super::{Findings, Known, Service, eight_places};
use crate::filters::Delivery;
use crate::model::{Manager, Model, Table};
use crate::routes::{Action, Route};

pub(super) const EARLY: &str =
    "add the early header mutation (place [4] in `ombre example eight-places`)";

pub(super) fn check(model: &Model<'_>, manager: &Manager<'_>, known: &Known, found: &mut Findings) {
    let table = model.table_of(manager);
    let is_entry = manager
        .ombre()
        .is_some_and(|ombre| ombre.delivery == Delivery::Entry);
    let lacks_route = table.is_some_and(|table| routes_by_header(table) == 0);
    if is_entry && lacks_route {
        found.fault("the filter has no `secret`, and no route has `cluster_header: x-ombre-cluster`: Envoy ignores the filter's routing decisions");
    } else if !is_entry {
        check_guards(manager, found);
        if lacks_route {
            found.fault(eight_places(
                6,
                "no route has `cluster_header: x-ombre-cluster`: Envoy ignores the filter's routing decisions",
            ));
        }
    }
    check_default(manager, table.map_or(0, routes_by_header), known, found);
    for cluster in known
        .serving
        .iter()
        .filter(|cluster| !model.may_have(cluster))
    {
        found.fault(format!(
            "the cluster `{cluster}` serves a version and is missing: add it"
        ));
    }
}

/// The number of routes that read `x-ombre-cluster`, or have a twin that does.
pub(super) fn routes_by_header(table: &Table<'_>) -> usize {
    let reads = |route: &Route<'_>| {
        let mut actions = route
            .twins
            .iter()
            .map(|twin| &twin.action)
            .chain([&route.action]);
        actions.any(|action| matches!(action, Action::ClusterHeader))
    };
    table.routes().filter(|(_, route)| reads(route)).count()
}

/// Whether an early header mutation removes the headers of ombre's that clients send.
pub(super) fn removes_forged(manager: &Manager<'_>) -> bool {
    let mutations = manager.early_mutations();
    let mut prefixes = mutations
        .iter()
        .map(|mutation| mutation.text("remove_on_match.key_matcher.prefix"));
    prefixes.any(|prefix| prefix == Some("x-ombre-"))
}

fn check_guards(manager: &Manager<'_>, found: &mut Findings) {
    let underscores = manager
        .part
        .text("common_http_protocol_options.headers_with_underscores_action");
    if manager.part.flag("normalize_path") != Some(true)
        || !matches!(underscores, Some("DROP_HEADER" | "REJECT_REQUEST"))
    {
        found.fault(eight_places(
            3,
            "`normalize_path: true` or `headers_with_underscores_action: DROP_HEADER` is missing: clients can bypass routes by another spelling",
        ));
    }
    if !removes_forged(manager) {
        found.fault(eight_places(
            4,
            "headers of clients that begin with `x-ombre-` are not removed: clients can choose a version",
        ));
    }
}

/// Checks that requests reach the default version of their service while Envoy has no policy.
fn check_default(manager: &Manager<'_>, routes: usize, known: &Known, found: &mut Findings) {
    let Some(cluster) = manager.default_cluster() else {
        return;
    };
    let Some(service) = known
        .services
        .iter()
        .find(|service| service.target.has(cluster))
    else {
        return;
    };
    let is_default = |service: &Service| service.target.stable == cluster;
    if !known.services.iter().any(is_default) {
        let (name, default) = (&service.target.name, &service.target.stable);
        found.fault(eight_places(4, &format!(
            "its default cluster `{cluster}` gets all requests when Envoy starts without the controller, and the default version of {name} has `{default}`: name that"
        )));
    } else if let Some(other) = known
        .services
        .iter()
        .find(|other| routes > 1 && !is_default(other))
    {
        found.fault(format!(
            "its default cluster `{cluster}` also gets the requests of {} when Envoy starts without the controller: use cluster specifiers, which `ombre init --convert` writes",
            other.target.name
        ));
    }
}
