//! The cluster specifier of a rule. Istio's proxy has the matcher only from 1.30, and rejects a whole route configuration
//! with an extension that it lacks. So every rule gets a patch for each kind, and a proxy's version selects one.

use std::collections::BTreeMap;

use ombre_envoy::specifier::keyed_plugin;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::{Value, json};

const LUA_CONFIG: &str =
    "type.googleapis.com/envoy.extensions.router.cluster_specifiers.lua.v3.LuaConfig";

#[derive(Clone, Copy)]
pub(super) enum SpecifierKind {
    Matcher,
    /// It costs more CPU, and a Lua state for each rule and worker.
    Lua,
}

impl SpecifierKind {
    pub(super) const ALL: [Self; 2] = [Self::Matcher, Self::Lua];

    /// The regex for `proxyVersion`.
    pub(super) const fn proxy_versions(self) -> &'static str {
        match self {
            Self::Matcher => r"^(1\.[3-9]\d|[2-9]\.)",
            Self::Lua => r"^1\.2[2-9]",
        }
    }

    /// `clusters` has the cluster for each value of [`ROUTE_HEADER`].
    pub(super) fn plugin(
        self,
        name: &str,
        clusters: BTreeMap<String, String>,
        fallback: &str,
    ) -> Value {
        match self {
            Self::Matcher => keyed_plugin(name, clusters.into_iter(), fallback),
            Self::Lua => json!({ "extension": { "name": name, "typed_config": {
                "@type": LUA_CONFIG,
                "default_cluster": fallback,
                "source_code": { "inline_string": script(&clusters, fallback) },
            } } }),
        }
    }
}

/// For visible ASCII, Lua's string literals are those of JSON.
fn script(clusters: &BTreeMap<String, String>, fallback: &str) -> String {
    let entry = |(key, cluster)| format!("  [{}] = {},\n", json!(key), json!(cluster));
    let entries = String::from_iter(clusters.iter().map(entry));
    let fallback = json!(fallback);
    format!(
        "local clusters = {{
{entries}}}
function envoy_on_route(route)
  return clusters[route:headers():get('{ROUTE_HEADER}')] or {fallback}
end
"
    )
}
