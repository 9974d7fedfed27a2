//! Istio behind the interface of a mesh.

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::ServiceRef;
use serde_json::{Value, json};

use super::interface::{Blueprint, ControlPlane, Draft, Profile};
use crate::catalog::{
    Catalog, DESTINATION_RULE, ENDPOINT_SLICE, ENVOY_FILTER, GATEWAY, GATEWAY_CLASS, GRPC_ROUTE,
    HTTP_ROUTE, ISTIO_GATEWAY, POD, SERVICE, VIRTUAL_SERVICE, WASM_PLUGIN,
};
use crate::claim::Claim;
use crate::istio::patch::{self, Filters};
use crate::istio::{self, Scope, plugin};
use crate::manifest::{remove, text};
use crate::outcome::{File, Outcome};
use crate::route::{Route, RouteKind};
use crate::setup::Setup;
use crate::target::Target;

pub(super) struct Istiod;

impl ControlPlane for Istiod {
    fn profile(&self) -> Profile {
        Profile {
            routes: &RouteKind::WITH_RULES,
            routing: &[
                VIRTUAL_SERVICE,
                HTTP_ROUTE,
                GRPC_ROUTE,
                ISTIO_GATEWAY,
                GATEWAY_CLASS,
                GATEWAY,
                ENVOY_FILTER,
                WASM_PLUGIN,
                SERVICE,
            ],
            endpoints: &[ENDPOINT_SLICE, DESTINATION_RULE, POD],
            plugin: WASM_PLUGIN,
            class_words: &["istio", "openshift"],
            has_twins: false,
            has_sidecars: true,
            inputs: "`kind: VirtualService`, HTTPRoute, GRPCRoute or Service",
        }
    }

    fn obstacle(
        &self,
        route: &Route,
        index: usize,
        target: &Target,
        setup: &Setup<'_>,
    ) -> Option<&'static str> {
        istio::obstacle(route, index, target.backends(), setup)
    }

    fn is_marked(&self, route: &Route, rule: &str, mark: &ServiceRef, setup: &Setup<'_>) -> bool {
        Filters::of(route, setup).has(rule, &setup.cluster(&route.namespace, mark))
    }

    fn note(&self, route: &Route, index: usize, name: &str) -> String {
        format!(
            "{} is renamed to `{name}{}`, so that no other route's rule has its name: update what refers to `{name}`",
            route.place(index),
            patch::suffix(route)
        )
    }

    fn adopt(
        &self,
        draft: &mut Draft<'_>,
        release: &Binding,
        claims: &[Claim<'_>],
        _: &mut Outcome,
    ) -> anyhow::Result<()> {
        let Draft { route, filters, .. } = draft;
        filters.adopt(route, release, claims, draft.plugins, draft.setup)
    }

    fn provide(
        &self,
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

    fn remove(&self, catalog: &Catalog<'_>, outcome: &mut Outcome) -> anyhow::Result<()> {
        let own = catalog.all(WASM_PLUGIN).filter(|it| plugin::is_ombre(it));
        outcome.deleted.extend(own.cloned());
        Ok(())
    }
}
