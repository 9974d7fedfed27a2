//! The configuration of a running Envoy as one document: its bootstrap, and what it got from a control plane.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::document::{Document, Part};

/// The field with the `listeners`, `route_configs` and `clusters` of a control plane.
pub(super) const DYNAMIC: &str = "dynamic";

pub(super) fn document(dump: &Value) -> Document {
    let configs = Part::root(dump).items("configs");
    let all = |list: &str, field: &str| -> Vec<&Value> {
        let items = configs.iter().flat_map(|config| config.items(list));
        items
            .filter_map(|item| Some(item.get(field)?.value))
            .collect()
    };
    let bootstrap = configs
        .iter()
        .find_map(|config| config.get("bootstrap")?.value.as_object());
    let mut value = bootstrap.cloned().unwrap_or_default();
    // Envoy adds these itself.
    if let Some(node) = value.get_mut("node").and_then(Value::as_object_mut) {
        node.retain(|key, _| key != "extensions" && !key.starts_with("user_agent"));
    }
    value.entry("static_resources").or_insert(json!({}));
    let dynamic = json!({
        "listeners": all("dynamic_listeners", "active_state.listener"),
        "route_configs": all("dynamic_route_configs", "route_config"),
        "clusters": all("dynamic_active_clusters", "cluster"),
    });
    value.insert(DYNAMIC.to_owned(), dynamic);
    Document {
        value: value.into(),
        text: None,
        starts: HashMap::new(),
    }
}
