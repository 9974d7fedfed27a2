//! What reaches a slot's cluster without a decision of the filter.

use serde_json::Value;

use crate::configuration::Configuration;
use crate::document::{Part, is_field};
use crate::model::Model;
use crate::rescue;
use crate::target::Target;

/// A sentence for each filter, logger or tracer that names a slot.
pub(crate) fn to_slots(
    configuration: &Configuration,
    model: &Model<'_>,
    target: &Target,
) -> Vec<String> {
    let Some(spare) = &target.spare else {
        return Vec::new();
    };
    let parts = Part::root(&configuration.documents).descendants();
    let mut found = Vec::new();
    for part in &parts {
        let Some((_, config)) = part.get("typed_config").as_ref().map(Part::typed) else {
            continue;
        };
        let is_routing = model
            .tables
            .iter()
            .any(|table| part.pointer.starts_with(&table.part.pointer));
        let is_rescue = model.clusters.iter().any(|(name, cluster)| {
            rescue::is_own(name)
                && part.pointer.strip_suffix("/cluster_type") == Some(&cluster.pointer)
        });
        let name = part
            .text("name")
            .filter(|name| !is_routing && !is_rescue && *name != model.filter_name);
        for cluster in [&target.stable, spare]
            .into_iter()
            .filter(|cluster| names(config.value, cluster))
        {
            found.extend(name.map(|name| format!(
                "`{name}` uses `{cluster}`, a slot of {}, and sees it restart with each deployment there. Only a slot that is `rollout.home` never has a failed or retired build",
                target.name
            )));
        }
    }
    found.sort_unstable();
    found.dedup();
    found
}

/// Whether the settings of an extension name a cluster. Nested extensions and routes are not part of them.
fn names(settings: &Value, cluster: &str) -> bool {
    if let Value::Array(items) = settings {
        return items.iter().any(|item| names(item, cluster));
    }
    settings
        .as_object()
        .into_iter()
        .flatten()
        .any(|(key, value)| {
            let is_nested = ["typed_config", "route_config"]
                .iter()
                .any(|name| is_field(key, name));
            let mut items = value.as_array().into_iter().flatten();
            let is_named = value == cluster
                || value.get(cluster).is_some()
                || items.any(|it| it.get("name").is_some_and(|name| name == cluster));
            !is_nested
                && (is_named && key.to_ascii_lowercase().contains("cluster")
                    || names(value, cluster))
        })
}
