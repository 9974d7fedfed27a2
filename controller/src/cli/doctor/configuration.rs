//! The places of an Envoy's configuration that ombre needs, with the numbers that `envoy/eight-places.yaml` gives them.

use ombre_api::messages::Service;
use serde_json::Value;

use super::{audiences, entry, module, statistics};
use crate::cli::table::items;
use crate::envoys::config_dump::{
    CLUSTER_HEADER, CONTROLLER, ConfigSummary, any, counts_grpc, default_cluster, is_ombre,
    managers, visit,
};

/// What the controller says, as far as it matters for Envoys.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// The clusters that serve versions of the policy.
    pub(super) serving: Vec<String>,
    /// Whether no release is judged by statistics.
    pub(super) is_unguarded: bool,
    /// Whether a release is in the shadow.
    pub(super) has_shadow: bool,
    /// The `node.id` of each Envoy whose statistics the controller has, by whatever way.
    pub(super) read: Vec<String>,
    /// The services of the policy.
    pub(super) services: Vec<Service>,
}

/// What is missing in `/config_dump`.
pub(super) fn check(dump: &Value, known: &Known) -> Vec<String> {
    let bootstrap = items(dump, "configs").find_map(|config| config.get("bootstrap"));
    let bootstrap = bootstrap.unwrap_or(&Value::Null);
    let node = bootstrap.pointer("/node/id").and_then(Value::as_str);
    let mut own = managers(dump);
    own.retain(|manager| any(manager.get("http_filters"), &is_ombre));
    let (entries, others): (Vec<&Value>, Vec<&Value>) =
        own.iter().partition(|it| entry::settings(it).is_some());
    let mut found = match others.is_empty() && !entries.is_empty() {
        true => Vec::new(),
        false => check_places(dump, bootstrap, &others, known),
    };
    for manager in entries {
        found.extend(entry::check(manager, dump, &known.services));
    }
    for manager in &own {
        found.extend(audiences::check(manager, &known.services));
    }
    if known.has_shadow {
        found.extend(statistics::check_mirror(dump));
    }
    found.extend(module::check(dump, node));
    found.extend(ConfigSummary::of(dump).unknown_defaults(&known.serving));
    found.extend(own.iter().filter_map(|it| check_default(it, known)));
    found
}

/// Whether requests reach the default version of their service while Envoy has no policy.
fn check_default(manager: &Value, known: &Known) -> Option<String> {
    let cluster = default_cluster(manager)?;
    let serves = |service: &&Service| service.clusters.iter().any(|it| it == cluster);
    let service = known.services.iter().find(serves)?;
    let is_default = |service: &Service| service.default_cluster == cluster;
    let mut routes = 0;
    visit(manager, &mut |it| {
        routes += usize::from(it["cluster_header"] == CLUSTER_HEADER)
    });
    if !known.services.iter().any(is_default) {
        let (name, default) = (&service.name, &service.default_cluster);
        return Some(format!(
            "its default cluster `{cluster}` gets all requests when Envoy starts without the controller, and the default version of {name} has `{default}`: name that (place [4] in `ombre example eight-places`)"
        ));
    }
    let other = known
        .services
        .iter()
        .find(|it| routes > 1 && !is_default(it))?;
    Some(format!(
        "its default cluster `{cluster}` also gets the requests of {} when Envoy starts without the controller: use twin routes, which `ombre init --envoy-config` writes",
        other.name
    ))
}

/// What an Envoy lacks whose listeners `own` have the filter beside a bootstrap poller.
fn check_places(dump: &Value, bootstrap: &Value, own: &[&Value], known: &Known) -> Vec<String> {
    let mut found = Vec::new();
    let mut need = |is_there: bool, place: u8, text: &str| {
        if !is_there {
            found.push(format!(
                "{text} (place [{place}] in `ombre example eight-places`)"
            ));
        }
    };
    let node = bootstrap.pointer("/node/id").and_then(Value::as_str);
    let has_node = node.is_some_and(|id| !id.is_empty());
    need(
        has_node,
        1,
        "`node.id` is missing: no release waits for this Envoy",
    );
    let has_poller = any(bootstrap.get("bootstrap_extensions"), &|value| {
        value["root_id"] == "poller" || value["extension_name"] == "ombre_poller"
    });
    // Over xDS the controller sends the listeners and the filter itself.
    let is_discovered = any(Some(dump), &|value| {
        value.get("dynamic_listeners").is_some()
    });
    need(
        has_poller || is_discovered,
        2,
        "the poller is missing: the filter gets no policy",
    );
    need(
        !own.is_empty() || is_discovered,
        5,
        "no listener has the filter `ombre.wasm` with the `root_id` worker, or the module with the `filter_name` ombre_worker",
    );
    for manager in own {
        check_manager(manager, dump, &mut need);
    }
    let has_controller = any(Some(dump), &|value| {
        value["name"] == CONTROLLER && value.get("connect_timeout").is_some()
    });
    need(
        has_controller,
        7,
        "the cluster `ombre_controller` is missing",
    );
    let sinks = statistics::sinks(bootstrap, CONTROLLER);
    let is_read = node.is_some_and(|node| known.read.iter().any(|read| read == node));
    need(
        !sinks.is_empty() || is_read || known.is_unguarded,
        8,
        "its statistics are not pushed: without them, or `ombre serve --envoy-admin`, no release is judged",
    );
    if !known.is_unguarded {
        found.extend(statistics::check(&sinks, own));
    }
    found
}

/// What a listener with the filter lacks.
fn check_manager(manager: &Value, dump: &Value, need: &mut impl FnMut(bool, u8, &str)) {
    let normalizes = manager["normalize_path"] == true;
    let underscores =
        manager.pointer("/common_http_protocol_options/headers_with_underscores_action");
    let drops =
        underscores.is_some_and(|action| action == "DROP_HEADER" || action == "REJECT_REQUEST");
    need(
        normalizes && drops,
        3,
        "`normalize_path: true` or `headers_with_underscores_action: DROP_HEADER` is missing: clients can bypass routes by another spelling",
    );
    need(
        entry::removes_forged(manager),
        4,
        "headers of clients that begin with `x-ombre-` are not removed: clients can choose a version",
    );
    let routes = any(Some(dump), &|it| it["cluster_header"] == CLUSTER_HEADER);
    need(
        routes,
        6,
        "no route has `cluster_header: x-ombre-cluster`: Envoy ignores the filter's routing decisions",
    );
    need(
        counts_grpc(manager),
        5,
        "the filter `envoy.filters.http.grpc_stats` is missing behind ombre: its statistics count failed gRPC calls as good ones",
    );
}
