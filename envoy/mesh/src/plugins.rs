//! The objects that load the filter into a mesh's proxies and let it reach the controller.

use std::collections::BTreeSet;

use anyhow::ensure;
use ombre_plan::routing::SHORTEST_SECRET;
use serde_json::{Value, json};

use crate::args::{Mesh, MeshArgs};
use crate::catalog::{CLIENT_TRAFFIC, Catalog, ENVOY_PROXY, EXTENSION, GATEWAY_CLASS, WASM_PLUGIN};
use crate::gateway::{self, Delivery};
use crate::istio::{Scope, plugin};
use crate::manifest::{described, identity, is, remove, text};
use crate::outcome::{File, Outcome};
use crate::route::Route;
use crate::setup::{DELIVERY_PORT, NAME, Setup, TOKEN_SECRET, TOKEN_VARIABLE};

const REPAIR: &str = "with the objects of ombre 43b4065, twins bypass policies with a `sectionName`. To check and repair them, run `kubectl get gatewayclass,gateway,envoyproxy,clienttrafficpolicy,envoyextensionpolicy -A -o yaml | ombre init --for envoy-gateway - --out DIRECTORY`";

/// What new plugins are made from.
pub(crate) struct Blueprint<'a> {
    pub(crate) args: &'a MeshArgs,
    /// The secret, unless a plugin exists.
    pub(crate) secret: &'a str,
    /// The certificates of `--delivery-ca`.
    pub(crate) authority: Option<&'a str>,
    /// A policy with ombre's entry, which may be a copy that the catalog does not show.
    pub(crate) model: Option<&'a Value>,
}

pub(crate) fn is_plugin(object: &Value) -> bool {
    is(WASM_PLUGIN, object) && plugin::is_ombre(object) || gateway::entry_of(object).is_some()
}

pub(crate) fn existing(mesh: Mesh, catalog: &Catalog<'_>) -> Vec<Value> {
    let kind = match mesh {
        Mesh::Istio => WASM_PLUGIN,
        Mesh::EnvoyGateway => EXTENSION,
    };
    catalog
        .all(kind)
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
    match setup.mesh {
        Mesh::Istio => for_istio(&mut plugins, routes, blueprint, setup, outcome)?,
        Mesh::EnvoyGateway => {
            for_gateways(&plugins, routes, blueprint, setup.catalog, outcome)?;
            let changed = Vec::from_iter(
                outcome
                    .changes
                    .iter()
                    .map(|change| &change.object)
                    .filter(|object| is_plugin(object)),
            );
            plugins.retain(|plugin| {
                changed
                    .iter()
                    .all(|other| identity(other) != identity(plugin))
            });
            plugins.extend(changed.into_iter().cloned());
        }
    }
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

fn for_istio(
    plugins: &mut Vec<Value>,
    routes: &[&Route],
    blueprint: &Blueprint<'_>,
    setup: &Setup<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    for plugin in plugins.iter_mut() {
        let url = blueprint.args.filter_url.as_ref().map(|url| url.as_str());
        if let Some(url) = url.filter(|url| text(plugin, "/spec/url") != Some(url)) {
            let original = plugin.clone();
            plugin
                .pointer_mut("/spec/url")
                .into_iter()
                .for_each(|own| *own = json!(url));
            remove(plugin, "/spec", "sha256");
            outcome.write(File::Plugin, Some(&original), plugin.clone());
        }
    }
    let mut scopes = Vec::from_iter(routes.iter().flat_map(|route| Scope::of(route, setup)));
    // A plugin that selects by fewer labels may serve the later scopes too.
    scopes.sort_by_key(|scope| match scope {
        Scope::Sidecars(_) => 0,
        Scope::Selected(Some(Value::Object(labels))) => labels.len(),
        Scope::Selected(_) | Scope::Gateway { .. } => 1,
    });
    scopes.iter().try_for_each(|scope| {
        plugin::cover(plugins, scope, blueprint.secret, blueprint.args, outcome)
    })
}

/// Without routes, it brings the objects of the Gateways that run the filter up to date.
fn for_gateways(
    plugins: &[Value],
    routes: &[&Route],
    blueprint: &Blueprint<'_>,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let args = blueprint.args;
    ensure!(
        args.filter_url
            .as_ref()
            .is_none_or(|url| url.scheme() != "file"),
        "Envoy Gateway cannot load a `file://` URL: publish the filter, and name it with `oci://`, `https://` or `http://`"
    );
    let gateways = match routes {
        [] => gateway::served(catalog),
        routes => BTreeSet::from_iter(routes.iter().flat_map(|route| gateway::gateways_of(route))),
    };
    let is_served = gateways
        .iter()
        .all(|key| !gateway::covering(key, catalog).is_empty());
    if !is_served {
        gateway::check_version(catalog, outcome)?;
    }
    let has_platform = catalog
        .all(ENVOY_PROXY)
        .chain(catalog.all(GATEWAY_CLASS))
        .next()
        .is_some();
    // Another team may keep the objects of a plugin that is given alone.
    if !is_served || routes.is_empty() || has_platform {
        let service = format!("{NAME}.{}.svc", args.controller_namespace);
        let delivery = Delivery {
            host: format!("{service}.{}", args.cluster_domain),
            service,
            port: DELIVERY_PORT,
            authority: blueprint.authority,
        };
        gateway::add_proxies(&gateways, &delivery, catalog, outcome)?;
        gateway::add_client_traffic(&gateways, catalog, outcome)?;
    } else if catalog.all(CLIENT_TRAFFIC).next().is_none() {
        outcome.note(REPAIR.to_owned());
    }
    let mut model = plugins.first().or(blueprint.model).cloned();
    if let Some(url) = &args.filter_url {
        model
            .iter_mut()
            .for_each(|model| gateway::set_code(model, url));
        for plugin in plugins {
            outcome.edit(File::Plugin, plugin, |plugin| {
                gateway::set_code(plugin, url);
                Ok(())
            })?;
        }
    }
    let entry = match model.as_ref().and_then(gateway::entry_of) {
        Some(entry) => entry.clone(),
        None => gateway::new_entry(args.required_filter_url()?, blueprint.secret),
    };
    gateway::add_plugins(&gateways, &entry, catalog, outcome)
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
