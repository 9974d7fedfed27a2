//! Envoy Gateway behind the interface of a mesh.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::ServiceRef;
use serde_json::Value;

use super::interface::{Blueprint, ControlPlane, Draft, Profile};
use crate::catalog::{
    CLIENT_TRAFFIC, Catalog, ENDPOINT_SLICE, ENVOY_PROXY, EXTENSION, GATEWAY, GATEWAY_CLASS,
    GRPC_ROUTE, HTTP_ROUTE, SERVICE,
};
use crate::claim::Claim;
use crate::gateway::{self, Delivery, twins};
use crate::manifest::{described, identity};
use crate::outcome::{File, Outcome};
use crate::route::{Route, RouteKind};
use crate::setup::{DELIVERY_PORT, NAME, Setup};
use crate::target::Target;

pub(super) struct EnvoyGateway;

impl ControlPlane for EnvoyGateway {
    fn profile(&self) -> Profile {
        Profile {
            routes: &[RouteKind::Http, RouteKind::Grpc],
            routing: &[
                HTTP_ROUTE,
                GRPC_ROUTE,
                GATEWAY_CLASS,
                GATEWAY,
                ENVOY_PROXY,
                CLIENT_TRAFFIC,
                EXTENSION,
            ],
            endpoints: &[ENDPOINT_SLICE, SERVICE],
            plugin: EXTENSION,
            class_words: &["envoy"],
            has_twins: true,
            has_sidecars: false,
            inputs: "`kind: HTTPRoute` or GRPCRoute",
        }
    }

    fn obstacle(&self, route: &Route, _: usize, _: &Target, _: &Setup<'_>) -> Option<&'static str> {
        gateway::gateways_of(route)
            .is_empty()
            .then_some("spec.parentRefs names no Gateway: add the one that serves the route")
    }

    fn is_marked(&self, route: &Route, rule: &str, mark: &ServiceRef, _: &Setup<'_>) -> bool {
        twins::is_marked(route, rule, mark)
    }

    fn note(&self, route: &Route, index: usize, name: &str) -> String {
        format!(
            "{}: the retries, timeouts and other upstream settings of a BackendTrafficPolicy with `sectionName: {name}` miss its twin, so add that to the `targetRefs`",
            route.place(index)
        )
    }

    fn adopt(
        &self,
        draft: &mut Draft<'_>,
        release: &Binding,
        claims: &[Claim<'_>],
        outcome: &mut Outcome,
    ) -> anyhow::Result<()> {
        let Draft { route, setup, .. } = draft;
        if claims.is_empty() {
            return twins::adopt(route, release, &[], "", setup);
        }
        let secret = gateway_secret(route, draft.plugins, setup)?;
        twins::adopt(route, release, claims, secret, setup)?;
        gateway::merge_route_policies(route, setup.catalog, outcome)
    }

    /// Without routes, it brings the objects of the Gateways that run the filter up to date.
    fn provide(
        &self,
        plugins: &mut Vec<Value>,
        routes: &[&Route],
        blueprint: &Blueprint<'_>,
        setup: &Setup<'_>,
        outcome: &mut Outcome,
    ) -> anyhow::Result<()> {
        let catalog = setup.catalog;
        let args = blueprint.args;
        ensure!(
            args.filter_url
                .as_ref()
                .is_none_or(|url| url.scheme() != "file"),
            "Envoy Gateway cannot load a `file://` URL: publish the filter, and name it with `oci://`, `https://` or `http://`"
        );
        let gateways = match routes {
            [] => gateway::served(catalog),
            routes => {
                BTreeSet::from_iter(routes.iter().flat_map(|route| gateway::gateways_of(route)))
            }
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
        }
        let mut model = plugins.first().or(blueprint.model).cloned();
        if let Some(url) = &args.filter_url {
            model
                .iter_mut()
                .for_each(|model| gateway::set_code(model, url));
            for plugin in plugins.iter() {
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
        gateway::add_plugins(&gateways, &entry, catalog, outcome)?;
        let changed = outcome.changes.iter().map(|change| &change.object);
        for new in changed.filter(|object| gateway::entry_of(object).is_some()) {
            plugins.retain(|old| identity(old) != identity(new));
            plugins.push(new.clone());
        }
        Ok(())
    }

    fn remove(&self, catalog: &Catalog<'_>, outcome: &mut Outcome) -> anyhow::Result<()> {
        gateway::remove_policies(catalog, outcome)?;
        gateway::remove_proxies(catalog, outcome)
    }
}

/// The one secret of the plugins of a route's Gateways.
fn gateway_secret<'p>(
    route: &Route,
    plugins: &'p [Value],
    setup: &Setup<'_>,
) -> anyhow::Result<&'p str> {
    let gateways = setup.catalog.all(GATEWAY);
    let (mut secrets, catalog) = (BTreeSet::new(), plugins.iter().chain(gateways).collect());
    for key in gateway::gateways_of(route) {
        let covering = gateway::covering(&key, &catalog);
        ensure!(
            !covering.is_empty(),
            "no EnvoyExtensionPolicy loads the filter into the Gateway `{key}`"
        );
        let own = plugins.iter().filter(|plugin| covering.contains(plugin));
        secrets.extend(own.map(|plugin| gateway::secret_of(plugin).unwrap_or_default()));
    }
    ensure!(
        secrets.len() == 1,
        "the plugins of {} have different secrets: give all of them one",
        described(&route.object)
    );
    secrets.pop_first().context("no secret")
}
