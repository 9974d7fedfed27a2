//! Reads the clusters of an Envoy, and which requests its routes send to them, from `/config_dump`.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::cli::table::items;
use crate::envoys::config_dump::visit;

/// A route to one cluster or several.
#[derive(Debug)]
pub(super) struct FoundRoute {
    /// The hosts in the policy's language. `None` is any host.
    pub(super) hosts: Vec<Option<String>>,
    /// The paths in the policy's language.
    pub(super) paths: Vec<String>,
    /// The clusters, each with its part of the requests in percent, the largest first.
    pub(super) clusters: Vec<(String, u64)>,
    /// Whether a request needs more than its host and path, such as a header, to take this route.
    pub(super) is_conditional: bool,
}

/// The names of all clusters. Envoy leaves out fields with their default, and so only the place or the type tells one.
pub(super) fn clusters(dump: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    visit(dump, &mut |value| {
        let kind = value.get("@type").and_then(Value::as_str);
        let is_one = kind.is_some_and(|kind| kind.ends_with("cluster.v3.Cluster"));
        let typed = is_one.then_some(value).into_iter();
        let configured = value.get("static_resources").into_iter();
        let configured = configured.flat_map(|resources| items(resources, "clusters"));
        let shown = items(value, "static_clusters").filter_map(|shown| shown.get("cluster"));
        let names = typed.chain(configured).chain(shown);
        let names = names.filter_map(|cluster| cluster.get("name").and_then(Value::as_str));
        found.extend(names.map(str::to_owned));
    });
    found
}

/// The routes of all virtual hosts, in the order in which Envoy tries them.
pub(super) fn routes(dump: &Value) -> Vec<FoundRoute> {
    let mut found = Vec::new();
    visit(dump, &mut |value| {
        let hosts = hosts(value);
        found.extend(items(value, "routes").filter_map(|route| {
            let matched = route.get("match")?;
            let conditions = ["headers", "query_parameters", "runtime_fraction"];
            Some(FoundRoute {
                hosts: hosts.clone(),
                paths: paths(matched),
                clusters: destinations(route.get("route")?),
                is_conditional: conditions.iter().any(|name| matched.get(name).is_some()),
            })
        }));
    });
    found
}

/// The clusters of a route's action.
fn destinations(action: &Value) -> Vec<(String, u64)> {
    if let Some(cluster) = action.get("cluster").and_then(Value::as_str) {
        return vec![(cluster.to_owned(), 100)];
    }
    let weighted = action.get("weighted_clusters").into_iter();
    let weighted = weighted.flat_map(|weighted| items(weighted, "clusters"));
    let weighted = weighted.filter_map(|cluster| {
        let weight = cluster.get("weight").and_then(Value::as_u64);
        Some((cluster.get("name")?.as_str()?, weight.unwrap_or(0)))
    });
    let weighted: Vec<(&str, u64)> = weighted.collect();
    let total = weighted
        .iter()
        .map(|(_, weight)| weight)
        .sum::<u64>()
        .max(1);
    let parts = weighted.into_iter().map(|(name, weight)| {
        let percent = weight.saturating_mul(100).div_ceil(total);
        // Nearly all is not all.
        let most = if weight < total { 99 } else { 100 };
        (name.to_owned(), percent.min(most))
    });
    let mut parts: Vec<(String, u64)> = parts.collect();
    parts.sort_by_key(|(_, percent)| std::cmp::Reverse(*percent));
    parts
}

/// The `domains` of a virtual host. The policy has no `shop.*`, no `*-shop.example.com` and no IPv6 addresses: these become any
/// host.
fn hosts(virtual_host: &Value) -> Vec<Option<String>> {
    let domains = items(virtual_host, "domains").filter_map(Value::as_str);
    let hosts = domains.map(|domain| {
        let name = match domain.rsplit_once(':') {
            Some((name, port)) if port == "*" || port.bytes().all(|it| it.is_ascii_digit()) => name,
            _ => domain,
        };
        let fixed = name.strip_prefix("*.").unwrap_or(name);
        (!fixed.contains(['*', '['])).then(|| name.to_ascii_lowercase())
    });
    let mut hosts: Vec<Option<String>> = hosts.collect();
    if hosts.is_empty() || hosts.contains(&None) {
        hosts = vec![None];
    }
    hosts
}

/// The paths of a route's `match` in the policy's language.
fn paths(matched: &Value) -> Vec<String> {
    let text = |name: &str| matched.get(name).and_then(Value::as_str);
    if let Some(path) = text("path") {
        return vec![path.to_owned()];
    }
    let Some(prefix) = text("prefix").or_else(|| text("path_separated_prefix")) else {
        return Vec::new();
    };
    let below = format!("{}/{{*rest}}", prefix.trim_end_matches('/'));
    match prefix.ends_with('/') {
        true => vec![below],
        false => vec![prefix.to_owned(), below],
    }
}
