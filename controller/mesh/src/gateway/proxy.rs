//! The EnvoyProxy: the controller's cluster, its token, and the filter's place.

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use ombre_envoy::CONTROLLER;
use serde_json::{Value, json};

use super::bootstrap::{self, Delivery, add_cluster, controller};
use super::filter_order;
use super::policies::Gateway;
use crate::catalog::{Catalog, ENVOY_PROXY, GATEWAY, GATEWAY_CLASS};
use crate::legacy;
use crate::manifest::{described, field, list_field, new_object, remove, remove_items, text};
use crate::outcome::{File, Outcome};
use crate::setup::{NAME, TOKEN_SECRET, TOKEN_VARIABLE};

const PARAMETERS: [&str; 3] = ["spec", "infrastructure", "parametersRef"];
/// The fields that a Gateway's EnvoyProxy replaces, although it merges with that of its class.
const REPLACED: [&str; 2] = ["bootstrap", "filterOrder"];

/// The EnvoyProxies of a Gateway, as far as the input has them.
#[derive(Clone, Copy, Default)]
struct Settings<'a> {
    own: Option<&'a Value>,
    of_class: Option<&'a Value>,
}

impl<'a> Settings<'a> {
    /// The one whose value of a field of the spec is in effect.
    fn deciding(self, name: &str) -> Option<&'a Value> {
        let inherits = self
            .own
            .is_none_or(|own| own.get("spec").is_some_and(merges));
        let mut proxies = self
            .own
            .into_iter()
            .chain(self.of_class.filter(|_| inherits));
        proxies.find(|proxy| {
            proxy
                .get("spec")
                .is_some_and(|spec| spec.get(name).is_some())
        })
    }

    fn check_route_order(self) -> anyhow::Result<()> {
        match self.deciding("preserveRouteOrder") {
            Some(proxy) if proxy.pointer("/spec/preserveRouteOrder") == Some(&json!(true)) => {
                bail!(
                    "{} has `preserveRouteOrder`, with which no twin can match before its rule: turn it off",
                    described(proxy)
                )
            }
            _ => Ok(()),
        }
    }
}

fn merges(spec: &Value) -> bool {
    text(spec, "/mergeType").is_some_and(|kind| kind != "Replace")
}

/// Fails unless twins work on a Gateway, and its policies see the original rule.
pub(crate) fn check_proxy(gateway: &Gateway, catalog: &Catalog<'_>) -> anyhow::Result<()> {
    let settings = settings(gateway, catalog)?;
    let ordering = settings.deciding("filterOrder");
    ensure!(
        ordering.is_some_and(|proxy| filter_order::check(proxy).is_ok()),
        "the Gateway `{gateway}` runs wasm before authorization or rate limits, so twins bypass the policies of their rules"
    );
    settings.check_route_order()
}

/// Edits the EnvoyProxy that decides for each Gateway, or adds one that merges with that of the class.
pub(crate) fn add_proxies(
    gateways: &BTreeSet<Gateway>,
    delivery: &Delivery<'_>,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    for gateway in gateways {
        let settings = settings(gateway, catalog)?;
        settings.check_route_order()?;
        let Settings { own, of_class } = settings;
        if let Some(proxy) = own.or(of_class) {
            outcome.edit(File::Proxy, proxy, |proxy| {
                inherit(proxy, own.and(of_class))?;
                extend(proxy, delivery)
            })?;
        } else {
            add_proxy(gateway, delivery, catalog, outcome)?;
        }
    }
    if outcome.has(&File::Proxy) {
        outcome.note(
            "all wasm filters of these proxies now run after authorization and rate limits, so that a policy with a `sectionName` also covers a rule's twins: none of those policies may depend on another wasm filter".to_owned(),
        );
    }
    Ok(())
}

fn add_proxy(
    gateway: &Gateway,
    delivery: &Delivery<'_>,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let known = catalog.find(ENVOY_PROXY, &gateway.namespace, NAME);
    let mut proxy = known
        .cloned()
        .unwrap_or_else(|| new_object(ENVOY_PROXY, &gateway.namespace, NAME));
    inherit(&mut proxy, None)?;
    extend(&mut proxy, delivery)?;
    let name = described(&proxy);
    outcome.write(File::Proxy, known, proxy);
    let Some(object) = catalog.find(GATEWAY, &gateway.namespace, &gateway.name) else {
        outcome.note(format!(
            "name {name} in `spec.infrastructure.parametersRef` of the Gateway `{}`. It keeps the settings of the GatewayClass, except `bootstrap` and `filterOrder`, and is ignored with `mergeGateways`: if the class has one of these, or the Gateway has an EnvoyProxy, add that to the input and run `ombre init` again",
            gateway.name
        ));
        return Ok(());
    };
    outcome.edit(File::Proxy, object, |object| {
        *field(object, &PARAMETERS).context("spec.infrastructure: write a map")? =
            json!({ "group": ENVOY_PROXY.group, "kind": ENVOY_PROXY.name, "name": NAME });
        Ok(())
    })
}

/// Takes ombre's entries out of the platform's EnvoyProxies, and deletes its own.
pub(crate) fn remove_proxies(catalog: &Catalog<'_>, outcome: &mut Outcome) -> anyhow::Result<()> {
    for gateway in catalog
        .all(GATEWAY)
        .filter(|gateway| text(gateway, "/spec/infrastructure/parametersRef/name") == Some(NAME))
    {
        outcome.edit(File::Proxy, gateway, |gateway| {
            remove(gateway, "/spec/infrastructure", "parametersRef");
            if gateway.pointer("/spec/infrastructure") == Some(&json!({})) {
                remove(gateway, "/spec", "infrastructure");
            }
            Ok(())
        })?;
    }
    for proxy in catalog.all(ENVOY_PROXY) {
        if text(proxy, "/metadata/name") == Some(NAME) {
            outcome.note(format!(
                "no Gateway may name {} when you delete it",
                described(proxy)
            ));
            outcome.deleted.push(proxy.clone());
        } else if proxy.to_string().contains(CONTROLLER) {
            outcome.edit(File::Proxy, proxy, shrink)?;
        }
    }
    Ok(())
}

/// Undoes [`extend`].
fn shrink(proxy: &mut Value) -> anyhow::Result<()> {
    bootstrap::remove_controller(proxy)?;
    for workload in ["envoyDeployment", "envoyDaemonSet"] {
        let path = [
            "spec",
            "provider",
            "kubernetes",
            workload,
            "container",
            "env",
        ];
        remove_items(proxy, &path, &|variable| {
            text(variable, "/name") == Some(TOKEN_VARIABLE)
        });
    }
    filter_order::remove(proxy);
    Ok(())
}

/// Follows the references of the Gateway and its class. Without those objects, a single EnvoyProxy is the class's.
fn settings<'a>(key: &Gateway, catalog: &Catalog<'a>) -> anyhow::Result<Settings<'a>> {
    let gateway = catalog.find(GATEWAY, &key.namespace, &key.name);
    let class = match gateway.and_then(|gateway| text(gateway, "/spec/gatewayClassName")) {
        // Kustomize gives a namespace also to this kind, which has none.
        Some(class) => catalog.named(GATEWAY_CLASS, class).pop(),
        None => only(catalog.all(GATEWAY_CLASS)),
    };
    let own = gateway.and_then(|gateway| text(gateway, "/spec/infrastructure/parametersRef/name"));
    let of_class = class.and_then(|class| class.pointer("/spec/parametersRef"));
    let mut settings = Settings {
        own: own.and_then(|name| catalog.find(ENVOY_PROXY, &key.namespace, name)),
        of_class: of_class.and_then(|reference| {
            catalog.find(
                ENVOY_PROXY,
                text(reference, "/namespace")?,
                text(reference, "/name")?,
            )
        }),
    };
    if let (Some(wanted), None) = (own.filter(|wanted| *wanted != NAME), settings.own) {
        bail!("the Gateway `{key}` has the EnvoyProxy `{wanted}`: add that to the input");
    }
    if gateway.is_none() {
        settings.own = catalog.find(ENVOY_PROXY, &key.namespace, NAME);
    }
    if class.is_none() {
        let others = || {
            catalog.all(ENVOY_PROXY).filter(|proxy| {
                Some(*proxy) != settings.own && text(proxy, "/metadata/name") != Some(NAME)
            })
        };
        ensure!(
            settings.own.is_some() || others().count() <= 1,
            "it has several EnvoyProxies: add the Gateway `{key}` and its GatewayClass, which say which one applies"
        );
        settings.of_class = only(others());
    }
    let is_merged = |proxy: &Value| proxy.pointer("/spec/mergeGateways") == Some(&json!(true));
    settings.own = settings
        .own
        .filter(|_| !settings.of_class.is_some_and(is_merged));
    Ok(settings)
}

fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    all.next().filter(|_| all.next().is_none())
}

/// Lets ombre's own EnvoyProxy merge with that of the class. One that merges gets the class's fields that it would replace.
fn inherit(proxy: &mut Value, of_class: Option<&Value>) -> anyhow::Result<()> {
    let is_own = text(proxy, "/metadata/name") == Some(NAME);
    if is_own {
        legacy::check_own_proxy(proxy)?;
    }
    let spec = field(proxy, &["spec"]).context("write a map")?;
    if is_own && spec.get("mergeType").is_none() {
        *field(spec, &["mergeType"]).context("spec: write a map")? = json!("StrategicMerge");
    }
    if merges(spec) {
        for name in REPLACED {
            let inherited = of_class.and_then(|class| class.get("spec")?.get(name));
            if let (Some(inherited), Some(spec)) = (inherited, spec.as_object_mut()) {
                spec.entry(name).or_insert_with(|| inherited.clone());
            }
        }
    }
    Ok(())
}

fn extend(proxy: &mut Value, delivery: &Delivery<'_>) -> anyhow::Result<()> {
    let bootstrap = field(proxy, &["spec", "bootstrap"]).context("spec: write a map")?;
    if bootstrap.is_null() {
        *bootstrap = json!({ "type": "Merge" });
    }
    add_cluster(bootstrap, controller(delivery))?;
    add_token(proxy).context(
        "spec.provider: it has the wrong form; `kubectl apply --dry-run=server` names the field",
    )?;
    filter_order::add(proxy)
}

fn add_token(proxy: &mut Value) -> Option<()> {
    let provider = field(proxy, &["spec", "provider"])?;
    let kind = field(provider, &["type"])?;
    if kind.is_null() {
        *kind = json!("Kubernetes");
    }
    let is_daemon_set = provider.pointer("/kubernetes/envoyDaemonSet").is_some();
    let workload = if is_daemon_set {
        "envoyDaemonSet"
    } else {
        "envoyDeployment"
    };
    let variables = list_field(provider, &["kubernetes", workload, "container", "env"])?;
    if !variables
        .iter()
        .any(|variable| text(variable, "/name") == Some(TOKEN_VARIABLE))
    {
        // Optional, so that a proxy starts without it.
        let token =
            json!({ "secretKeyRef": { "name": TOKEN_SECRET, "key": "token", "optional": true } });
        variables.push(json!({ "name": TOKEN_VARIABLE, "valueFrom": token }));
    }
    Some(())
}
