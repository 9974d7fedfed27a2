//! The objects that load the filter into a mesh's proxies and let it reach the controller.

use anyhow::ensure;
use ombre_plan::routing::SHORTEST_SECRET;
use serde_json::Value;

use crate::args::Mesh;
use crate::catalog::{Catalog, WASM_PLUGIN};
use crate::control_plane::Blueprint;
use crate::gateway;
use crate::istio::plugin;
use crate::manifest::{described, is};
use crate::outcome::Outcome;
use crate::route::Route;
use crate::setup::{Setup, TOKEN_SECRET, TOKEN_VARIABLE};

pub(crate) fn is_plugin(object: &Value) -> bool {
    is(WASM_PLUGIN, object) && plugin::is_ombre(object) || gateway::entry_of(object).is_some()
}

pub(crate) fn existing(mesh: Mesh, catalog: &Catalog<'_>) -> Vec<Value> {
    catalog
        .all(mesh.profile().plugin)
        .filter(|object| is_plugin(object))
        .cloned()
        .collect()
}

/// Lets the proxies of these routes run the filter, and returns all plugins as they will be.
pub(crate) fn provide(
    routes: &[&Route],
    blueprint: &Blueprint<'_>,
    setup: &Setup<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<Vec<Value>> {
    let mut plugins = existing(setup.mesh, setup.catalog);
    plugins.iter().try_for_each(check_secret)?;
    setup
        .mesh
        .plane()
        .provide(&mut plugins, routes, blueprint, setup, outcome)?;
    let is_new = |original: &Option<Value>| !original.as_ref().is_some_and(is_plugin);
    if outcome
        .changes
        .iter()
        .any(|change| is_plugin(&change.object) && is_new(&change.original))
    {
        outcome.note(format!(
            "copy the Secret `{TOKEN_SECRET}` from `{}` to the namespace of the proxies' pods, which need its `token` in the variable {TOKEN_VARIABLE}. The chart's `envoyToken.namespaces` makes that copy",
            blueprint.args.controller_namespace
        ));
    }
    Ok(plugins)
}

fn check_secret(object: &Value) -> anyhow::Result<()> {
    let secret = gateway::secret_of(object)
        .or(plugin::secret_of(object))
        .unwrap_or_default();
    ensure!(
        secret.len() >= SHORTEST_SECRET
            && secret
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && byte != b'/'),
        "{}: its `secret` needs {SHORTEST_SECRET} or more visible ASCII characters, and no `/`",
        described(object)
    );
    Ok(())
}
