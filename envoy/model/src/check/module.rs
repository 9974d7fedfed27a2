//! What the configuration of the dynamic module claims about the rest of Envoy's. The module cannot check that itself.

use ombre_plan::filter_kind::FilterKind;
use serde_json::Value;

use super::Findings;
use crate::CLUSTER_HEADER;
use crate::model::Model;

pub(super) fn check(model: &Model<'_>, found: &mut Findings) {
    let poller = model.poller.as_ref().map(|poller| &poller.ombre);
    let poller = poller.filter(|poller| poller.kind == FilterKind::Module);
    if let Some(named) = poller.and_then(|poller| poller.settings.get("node")?.as_str())
        && model.bootstrap.text("node.id") != Some(named)
    {
        found.fault(format!(
            "its poller has the `node` `{named}`, and so has no statistics: write its `node.id` there"
        ));
    }
    for manager in &model.managers {
        let option = manager
            .ombre()
            .and_then(|ombre| ombre.settings.get("routes_by_cluster_only"));
        let table = model
            .table_of(manager)
            .filter(|_| option == Some(&Value::Bool(true)));
        let parts = table.into_iter().flat_map(|table| table.part.descendants());
        let headers = parts.flat_map(|route| route.items("match.headers"));
        if let Some(name) = headers
            .filter_map(|header| header.text("name"))
            .find(|name| is_written(name))
        {
            found.fault(format!(
                "a route matches `{name}`, and misses requests of the default cluster: remove `routes_by_cluster_only` from the module's `filter_config`"
            ));
        }
    }
}

/// Whether the filter writes this header beside the cluster, with the names that a policy has by default.
fn is_written(name: &str) -> bool {
    matches!(name, "x-envoy-traffic-color" | "baggage")
        || name.starts_with("x-ombre-") && name != CLUSTER_HEADER
}
