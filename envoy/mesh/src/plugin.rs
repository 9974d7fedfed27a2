//! The resources that load the filter into a mesh's proxies and let it reach the controller. They serve all routes of
//! these proxies, and fail open: without the filter, requests take the original rules.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use ombre_kubernetes::names::{Proxy, ServiceRef};
use ombre_plan::routing::SHORTEST_SECRET;
use serde::Deserialize;
use serde_json::{Value, json};
use url::Url;

use crate::args::{Mesh, MeshArgs};
use crate::manifest::{self, field, items, text};
use crate::route::MeshRoute;
use ombre_envoy::CONTROLLER;

/// The name of the controller's Service, and of the plugin.
const NAME: &str = "ombre";
const DELIVERY_PORT: u16 = 8601;
pub(crate) const TOKEN_VARIABLE: &str = "OMBRE_ENVOY_TOKEN";
/// The Secret of the Helm chart.
pub(crate) const TOKEN_SECRET: &str = "ombre-envoy";
/// The default namespace of Istio's ingress gateway, and of plugins for the whole mesh.
const ISTIO_NAMESPACE: &str = "istio-system";

/// The proxies that serve a route.
pub(crate) enum Proxies {
    /// Istio's sidecars in this namespace.
    Sidecars(String),
    IngressGateway,
    /// The names of Gateways, by their namespace.
    Gateways(BTreeMap<String, BTreeSet<String>>),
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
        let mut gateways = BTreeMap::<_, BTreeSet<_>>::new();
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

    pub(crate) fn plugins(&self, filter: &Url, secret: &str, args: &MeshArgs) -> Vec<Value> {
        match self {
            Self::Sidecars(namespace) => vec![wasm_plugin(namespace, filter, secret, args)],
            Self::IngressGateway => {
                let mut plugin = wasm_plugin(ISTIO_NAMESPACE, filter, secret, args);
                if let Some(labels) = field(&mut plugin, &["spec", "selector", "matchLabels"]) {
                    *labels = json!({ "istio": "ingressgateway" });
                }
                vec![plugin]
            }
            Self::Gateways(all) => {
                let policy = |(namespace, names): (&String, _)| {
                    extension_policy(namespace, names, filter, secret)
                };
                all.iter().map(policy).collect()
            }
        }
    }

    /// Istio has a cluster for every Service. Envoy Gateway gets one in the bootstrap of an EnvoyProxy.
    pub(crate) fn envoy_proxies(
        &self,
        authority: Option<&str>,
        args: &MeshArgs,
    ) -> anyhow::Result<Vec<Value>> {
        let Self::Gateways(all) = self else {
            return Ok(Vec::new());
        };
        let bootstrap =
            json!({ "static_resources": { "clusters": [controller(authority, args)] } });
        let bootstrap = serde_saphyr::to_string(&bootstrap)?;
        // Optional, so that a proxy starts without it.
        let token =
            json!({ "secretKeyRef": { "name": TOKEN_SECRET, "key": "token", "optional": true } });
        let container = json!({ "env": [{ "name": TOKEN_VARIABLE, "valueFrom": token }] });
        let proxy = |namespace| {
            json!({
                "apiVersion": "gateway.envoyproxy.io/v1alpha1",
                "kind": "EnvoyProxy",
                "metadata": { "name": NAME, "namespace": namespace },
                "spec": {
                    "bootstrap": { "type": "Merge", "value": bootstrap },
                    "provider": { "type": "Kubernetes", "kubernetes": { "envoyDeployment": { "container": container } } },
                },
            })
        };
        Ok(all.keys().map(proxy).collect())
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
    let secrets = plugins.iter().flat_map(|plugin| {
        let listed = items(plugin, "/spec/wasm")
            .iter()
            .map(|it| text(it, "/config/secret"));
        listed
            .chain([text(plugin, "/spec/pluginConfig/secret")])
            .flatten()
    });
    let mut secrets = BTreeSet::from_iter(secrets);
    let secret = secrets
        .pop_first()
        .context("its plugin has no `secret`: name ombre's plugin")?;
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

fn extension_policy(
    namespace: &str,
    gateways: &BTreeSet<String>,
    filter: &Url,
    secret: &str,
) -> Value {
    let target =
        |name| json!({ "group": "gateway.networking.k8s.io", "kind": "Gateway", "name": name });
    let code = match filter.as_str().strip_prefix("oci://") {
        Some(image) => json!({ "type": "Image", "image": { "url": image } }),
        None => json!({ "type": "HTTP", "http": { "url": filter.as_str() } }),
    };
    json!({
        "apiVersion": "gateway.envoyproxy.io/v1alpha1",
        "kind": "EnvoyExtensionPolicy",
        "metadata": { "name": NAME, "namespace": namespace },
        "spec": {
            "targetRefs": Vec::from_iter(gateways.iter().map(target)),
            "wasm": [{
                "name": NAME,
                "code": code,
                "failOpen": true,
                "config": { "cluster": CONTROLLER, "secret": secret, "backend_header": true },
                "env": { "hostKeys": [TOKEN_VARIABLE] },
            }],
        },
    })
}

/// `authority` has the certificates that TLS trusts, as PEM.
fn controller(authority: Option<&str>, args: &MeshArgs) -> Value {
    let service = format!("{NAME}.{}.svc", args.controller_namespace);
    let host = format!("{service}.{}", args.cluster_domain);
    let endpoint = json!({ "endpoint": { "address": { "socket_address": { "address": host, "port_value": DELIVERY_PORT } } } });
    let mut cluster = json!({
        "name": CONTROLLER,
        "type": "STRICT_DNS",
        "connect_timeout": "1s",
        "upstream_connection_options": { "tcp_keepalive": { "keepalive_probes": 3, "keepalive_time": 10, "keepalive_interval": 5 } },
        "load_assignment": { "cluster_name": CONTROLLER, "endpoints": [{ "lb_endpoints": [endpoint] }] },
    });
    if let Some(pem) = authority
        && let Some(socket) = field(&mut cluster, &["transport_socket"])
    {
        let names =
            [&service, &host].map(|it| json!({ "san_type": "DNS", "matcher": { "exact": it } }));
        *socket = json!({ "name": "envoy.transport_sockets.tls", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
            "sni": service,
            "common_tls_context": {
                "validation_context": { "trusted_ca": { "inline_string": pem }, "match_typed_subject_alt_names": names },
            },
        } });
    }
    cluster
}
