//! The resources that load the filter into a mesh's proxies and let it reach the controller. They serve all routes of
//! these proxies, and fail open: without the filter, requests take the original rules.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use ombre_kubernetes::names::{Proxy, ServiceRef};
use ombre_plan::routing::SHORTEST_SECRET;
use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use crate::args::{Mesh, MeshArgs};
use crate::gateway::{self, Gateways, NAME, TOKEN_VARIABLE};
use crate::manifest::{self, field, items, text};
use crate::route::MeshRoute;

pub(crate) const DELIVERY_PORT: u16 = 8601;
/// The default namespace of Istio's ingress gateway, and of plugins for the whole mesh.
const ISTIO_NAMESPACE: &str = "istio-system";

/// The proxies that serve a route.
pub(crate) enum Proxies {
    /// Istio's sidecars in this namespace.
    Sidecars(String),
    IngressGateway,
    Gateways(Gateways),
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `name`")]
struct ParentRef {
    kind: Option<String>,
    namespace: Option<String>,
    name: String,
}

impl Proxies {
    pub(crate) fn of(route: &MeshRoute) -> anyhow::Result<Self> {
        if route.mesh == Mesh::Istio {
            let gateways: Vec<String> = manifest::list(&route.spec, "spec", "gateways")?;
            return Ok(match gateways.iter().all(|it| it == "mesh") {
                true => Self::Sidecars(route.namespace.clone()),
                false => Self::IngressGateway,
            });
        }
        let mut gateways = Gateways::new();
        for parent in manifest::list::<ParentRef>(&route.spec, "spec", "parentRefs")? {
            if parent.kind.is_none_or(|it| it == "Gateway") {
                let namespace = parent.namespace.unwrap_or_else(|| route.namespace.clone());
                gateways.entry(namespace).or_default().insert(parent.name);
            }
        }
        ensure!(
            !gateways.is_empty(),
            "spec.parentRefs names no Gateway: add the one that serves the route"
        );
        Ok(Self::Gateways(gateways))
    }

    /// Istio's plugin. It needs no cluster for the controller, because Istio has one for every Service.
    pub(crate) fn wasm_plugin(&self, filter: &Url, secret: &str, args: &MeshArgs) -> Value {
        if let Self::Sidecars(namespace) = self {
            return wasm_plugin(namespace, filter, secret, args);
        }
        let mut plugin = wasm_plugin(ISTIO_NAMESPACE, filter, secret, args);
        if let Some(labels) = field(&mut plugin, &["spec", "selector", "matchLabels"]) {
            *labels = json!({ "istio": "ingressgateway" });
        }
        plugin
    }

    /// What to change so that these existing plugins serve the route.
    pub(crate) fn uncovered(&self, plugins: &[Value]) -> Vec<String> {
        let within = |namespace: &str| {
            let is_within = |it: &&Value| text(it, "/metadata/namespace") == Some(namespace);
            Vec::from_iter(plugins.iter().filter(is_within))
        };
        let is_for_all = |it: &&Value| it.pointer("/spec/selector").is_none();
        let mut notes = Vec::new();
        match self {
            _ if matches!(self, Self::Sidecars(_) | Self::IngressGateway) && within(ISTIO_NAMESPACE).iter().any(is_for_all) => {}
            Self::Sidecars(namespace) if within(namespace).is_empty() => notes.push(format!(
                "the plugin does not select the sidecars of `{namespace}`: copy it to the namespaces of the clients, without a selector"
            )),
            Self::IngressGateway if plugins.iter().all(|it| is_for_all(&it)) => notes.push(
                "the plugin selects no gateway: copy it to the namespace of the gateway's pods, with their labels as its selector".to_owned(),
            ),
            Self::Sidecars(_) | Self::IngressGateway => {}
            Self::Gateways(all) => {
                for (namespace, names) in all {
                    let targets = within(namespace).into_iter().flat_map(|it| items(it, "/spec/targetRefs"));
                    let targets = BTreeSet::from_iter(targets.filter_map(|it| text(it, "/name")));
                    notes.extend(names.iter().filter(|it| !targets.contains(it.as_str())).map(|name| format!(
                        "the plugin does not target the Gateway `{namespace}/{name}`: add it to `targetRefs`, in a copy if the namespace differs"
                    )));
                }
            }
        }
        notes
    }
}

/// The secret of existing plugins.
pub(crate) fn secret_of(plugins: &[Value]) -> anyhow::Result<String> {
    let secrets = plugins
        .iter()
        .filter_map(|plugin| match gateway::entry_of(plugin) {
            Some(entry) => text(entry, "/config/secret"),
            None => text(plugin, "/spec/pluginConfig/secret"),
        });
    let mut secrets = BTreeSet::from_iter(secrets);
    let secret = secrets
        .pop_first()
        .context("its plugin has no `secret`: name ombre's plugin. To add ombre to another EnvoyExtensionPolicy, put that into the route's file")?;
    ensure!(
        secrets.is_empty(),
        "its plugins have different secrets: name a file with one of them"
    );
    ensure!(
        secret.len() >= SHORTEST_SECRET
            && secret.bytes().all(|it| it.is_ascii_graphic() && it != b'/'),
        "its `secret` needs {SHORTEST_SECRET} or more visible ASCII characters, and no `/`"
    );
    Ok(secret.to_owned())
}

fn wasm_plugin(namespace: &str, filter: &Url, secret: &str, args: &MeshArgs) -> Value {
    let service = ServiceRef {
        name: NAME.to_owned(),
        port: DELIVERY_PORT,
        subset: None,
    };
    let cluster = Proxy::Istio.cluster(&service, &args.controller_namespace, &args.cluster_domain);
    json!({
        "apiVersion": "extensions.istio.io/v1alpha1",
        "kind": "WasmPlugin",
        "metadata": { "name": NAME, "namespace": namespace },
        "spec": {
            "url": filter.as_str(),
            // With any other strategy a failed download denies all requests.
            "failStrategy": "FAIL_OPEN",
            // Gateways are clients too. The inbound side of a sidecar has no twins.
            "match": [{ "mode": "CLIENT" }],
            "pluginConfig": { "cluster": cluster, "secret": secret },
            "vmConfig": { "env": [{ "name": TOKEN_VARIABLE, "valueFrom": "HOST" }] },
        },
    })
}
