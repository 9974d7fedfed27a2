//! The WasmPlugins that load the filter. They serve all routes of their proxies, and fail open: without the filter,
//! requests go where their rules lead.

use anyhow::{Context, ensure};
use ombre_kubernetes::names::{Proxy, ServiceRef};
use serde_json::{Value, json};

use super::Scope;
use crate::args::MeshArgs;
use crate::catalog::WASM_PLUGIN;
use crate::manifest::{field, has_labels, identity, items, new_object, remove, text};
use crate::outcome::{File, Outcome};
use crate::setup::{DELIVERY_PORT, NAME, TOKEN_VARIABLE};

/// The default namespace of Istio's ingress gateway, and of objects for the whole mesh.
pub(crate) const ROOT: &str = "istio-system";
const GATEWAY_LABEL: &str = "gateway.networking.k8s.io/gateway-name";
const SELECTOR: &str = "/spec/selector/matchLabels";

/// The plugin that these proxies run.
pub(crate) fn covering<'p>(plugins: &'p [Value], scope: &Scope) -> Option<&'p Value> {
    plugins.iter().find(|plugin| covers(plugin, scope))
}

/// Lets these proxies run the filter. A new plugin copies an existing one, or else has `secret`.
pub(crate) fn cover(
    plugins: &mut Vec<Value>,
    scope: &Scope,
    secret: &str,
    args: &MeshArgs,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    if covering(plugins, scope).is_some() {
        return Ok(());
    }
    let (namespace, labels) = match scope {
        Scope::Sidecars(namespace) => (namespace.as_str(), None),
        Scope::Gateway { namespace, name } => {
            (namespace.as_str(), Some(json!({ GATEWAY_LABEL: name })))
        }
        Scope::Selected(labels) => (
            ROOT,
            Some(
                labels
                    .clone()
                    .unwrap_or(json!({ "istio": "ingressgateway" })),
            ),
        ),
    };
    if widen(plugins, namespace, labels.as_ref(), outcome) {
        outcome.note(format!(
            "the plugin in `{namespace}` now also selects {}",
            scope.described()
        ));
        return Ok(());
    }
    let is_free = |name: &String| {
        plugins
            .iter()
            .all(|plugin| identity(plugin).last_chunk() != Some(&[namespace, name]))
    };
    let mut names = [NAME.to_owned()]
        .into_iter()
        .chain((2..).map(|number| format!("{NAME}-{number}")));
    let mut plugin = new_object(
        WASM_PLUGIN,
        namespace,
        &names.find(is_free).unwrap_or_default(),
    );
    let spec = field(&mut plugin, &["spec"]).context("spec")?;
    *spec = match plugins.first().and_then(|model| model.get("spec")) {
        Some(model) => model.clone(),
        None => new_spec(secret, args)?,
    };
    select(&mut plugin, labels.as_ref());
    outcome.note(match scope {
            Scope::Sidecars(_) => format!("the plugin selects {}: for clients in another namespace, copy it and the EnvoyFilters there", scope.described()),
            Scope::Selected(None) => "the plugin selects the pods with `istio: ingressgateway`: for others, add their Gateway to the input".to_owned(),
            _ => format!("the plugin selects {}", scope.described()),
        });
    outcome.write(File::Plugin, None, plugin.clone());
    plugins.push(plugin);
    Ok(())
}

/// No proxy may run the filter twice. So one of the plugins that select a part of these pods takes all, and the others go.
fn widen(
    plugins: &mut Vec<Value>,
    namespace: &str,
    labels: Option<&Value>,
    outcome: &mut Outcome,
) -> bool {
    let is_narrower = |plugin: &mut Value| {
        namespace_of(plugin) == namespace && has_labels(plugin.pointer(SELECTOR), labels)
    };
    let narrower = Vec::from_iter(plugins.extract_if(.., is_narrower));
    let Some((original, others)) = narrower.split_first() else {
        return false;
    };
    let mut plugin = original.clone();
    select(&mut plugin, labels);
    outcome.write(File::Plugin, Some(original), plugin.clone());
    outcome.deleted.extend_from_slice(others);
    plugins.push(plugin);
    true
}

fn select(plugin: &mut Value, labels: Option<&Value>) {
    for name in ["selector", "targetRef", "targetRefs"] {
        remove(plugin, "/spec", name);
    }
    if let Some(labels) = labels
        && let Some(selector) = field(plugin, &["spec", "selector"])
    {
        *selector = json!({ "matchLabels": labels });
    }
}

pub(crate) fn is_ombre(plugin: &Value) -> bool {
    let has_token = |variable: &Value| text(variable, "/name") == Some(TOKEN_VARIABLE);
    let is_named = text(plugin, "/metadata/name") == Some(NAME);
    secret_of(plugin).is_some()
        && (is_named
            || items(plugin, "/spec/vmConfig/env").iter().any(has_token)
            || controller_of(plugin).is_some_and(|cluster| cluster.contains(NAME)))
}

pub(crate) fn namespace_of(plugin: &Value) -> &str {
    text(plugin, "/metadata/namespace").unwrap_or(ROOT)
}

pub(crate) fn secret_of(plugin: &Value) -> Option<&str> {
    text(plugin, "/spec/pluginConfig/secret")
}

/// The cluster through which it reaches the controller.
pub(crate) fn controller_of(plugin: &Value) -> Option<&str> {
    text(plugin, "/spec/pluginConfig/cluster")
}

fn covers(plugin: &Value, scope: &Scope) -> bool {
    let (own, selector) = (namespace_of(plugin), plugin.pointer(SELECTOR));
    let selects = |label| selector.is_some_and(|labels| labels.get(label).is_some());
    let targets = Vec::from_iter(
        items(plugin, "/spec/targetRefs")
            .iter()
            .chain(plugin.pointer("/spec/targetRef")),
    );
    match scope {
        Scope::Gateway { namespace, name } if !targets.is_empty() => {
            own == namespace
                && targets
                    .iter()
                    .any(|target| text(target, "/name") == Some(name))
        }
        _ if !targets.is_empty() => false,
        _ if own == ROOT && selector.is_none() => true,
        Scope::Sidecars(namespace) => {
            own == namespace && !selects("istio") && !selects(GATEWAY_LABEL)
        }
        Scope::Gateway { namespace, name } => {
            [namespace, ROOT].contains(&own)
                && has_labels(Some(&json!({ GATEWAY_LABEL: name })), selector)
        }
        Scope::Selected(Some(labels)) => selector.is_some() && has_labels(Some(labels), selector),
        Scope::Selected(None) => !selects(GATEWAY_LABEL) && (own == ROOT || selects("istio")),
    }
}

/// It needs no cluster for the controller, because Istio has one for every Service.
fn new_spec(secret: &str, args: &MeshArgs) -> anyhow::Result<Value> {
    ensure!(
        args.delivery_ca.is_none(),
        "--delivery-ca is for Envoy Gateway: in Istio, give the controller a sidecar for mutual TLS, or a DestinationRule with `tls`"
    );
    let service = ServiceRef {
        name: NAME.to_owned(),
        port: DELIVERY_PORT,
        subset: None,
    };
    let cluster = Proxy::Istio.cluster(&service, &args.controller_namespace, &args.cluster_domain);
    Ok(json!({
        "url": args.required_filter_url()?.as_str(),
        // With any other strategy a failed download denies all requests.
        "failStrategy": "FAIL_OPEN",
        // Gateways are clients too. The inbound side of a sidecar chooses no version.
        "match": [{ "mode": "CLIENT" }],
        "pluginConfig": { "cluster": cluster, "secret": secret },
        "vmConfig": { "env": [{ "name": TOKEN_VARIABLE, "valueFrom": "HOST" }] },
    }))
}
