//! What the configuration of the dynamic module claims about the rest of Envoy's. The module cannot check that itself.

use serde_json::Value;

use crate::cli::table::{field, items};
use crate::envoys::config_dump::visit;

/// The claims in `/config_dump` that are wrong. `node` is Envoy's `node.id`.
pub(super) fn check(dump: &Value, node: Option<&str>) -> Vec<String> {
    let mut found = Vec::new();
    let (mut keeps_routes, mut matched) = (false, None);
    visit(dump, &mut |value| {
        let option = |config: &str, name: &str| {
            let options: Value = serde_json::from_str(&field(value, config)).ok()?;
            options.get(name).cloned()
        };
        if value["extension_name"] == "ombre_poller"
            && let Some(Value::String(named)) = option("/extension_config/value", "node")
            && node != Some(&named)
        {
            found.push(format!("its poller has the `node` `{named}`, and so has no statistics: write its `node.id` there"));
        }
        if value["filter_name"] == "ombre_worker" {
            keeps_routes |=
                option("/filter_config/value", "routes_by_cluster_only") == Some(true.into());
        }
        let mut names = items(&value["match"], "headers").map(|it| field(it, "/name"));
        matched = names.find(|name| is_written(name)).or(matched.take());
    });
    found.extend(matched.filter(|_| keeps_routes).map(|name| {
        format!("a route matches `{name}`, and misses requests of the default cluster: remove `routes_by_cluster_only` from the module's `filter_config`")
    }));
    found
}

/// Whether the filter writes this header beside the cluster, with the names that a policy has by default.
fn is_written(name: &str) -> bool {
    matches!(name, "x-envoy-traffic-color" | "baggage")
        || name.starts_with("x-ombre-") && name != "x-ombre-cluster"
}
