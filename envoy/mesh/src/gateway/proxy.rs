//! The EnvoyProxy: the controller's cluster, its token, and the filter's place.

use anyhow::{Context, bail, ensure};
use ombre_envoy::CONTROLLER;
use serde_json::{Value, json};

use super::{
    Changes, GATEWAY, GATEWAY_API, GROUP, NAME, Platform, TOKEN_SECRET, TOKEN_VARIABLE, described,
    filter_order, new_object,
};
use crate::manifest::{Kind, field, items, list_field, text, to_yaml};

const PROXY: Kind = Kind::new(GROUP, "EnvoyProxy");
const CLASS: Kind = Kind::new(GATEWAY_API, "GatewayClass");
/// The fields that a Gateway's EnvoyProxy replaces, although it merges with that of its class.
const REPLACED: [&str; 2] = ["bootstrap", "filterOrder"];
const CLUSTERS: &str = "/static_resources/clusters";

/// Where proxies reach the controller.
pub(crate) struct Delivery<'a> {
    /// The name of its Service, with and without the cluster's domain.
    pub(crate) host: String,
    pub(crate) service: String,
    pub(crate) port: u16,
    /// The certificates that TLS trusts, as PEM.
    pub(crate) authority: Option<&'a str>,
}

/// The EnvoyProxies of a Gateway, as far as the input has them.
#[derive(Clone, Copy, Default)]
struct Settings<'a> {
    own: Option<&'a Value>,
    of_class: Option<&'a Value>,
}

impl Platform<'_> {
    /// Edits the EnvoyProxy that decides for each Gateway, or adds one that merges with that of the class.
    pub(crate) fn proxies(&self, delivery: &Delivery<'_>) -> anyhow::Result<Changes> {
        let mut changes = Changes::default();
        for (namespace, gateway) in self.each_gateway() {
            let Settings { own, of_class } = self.settings(namespace, gateway)?;
            let is_merged =
                |proxy: &Value| proxy.pointer("/spec/mergeGateways") == Some(&json!(true));
            let own = own.filter(|_| !of_class.is_some_and(is_merged));
            if let Some(proxy) = own.or(of_class) {
                let inherited = own.and(of_class);
                changes.edit(proxy, |proxy| {
                    inherit(proxy, inherited)?;
                    extend(proxy, delivery)
                })?;
                continue;
            }
            let mut proxy = new_object(PROXY, namespace, NAME);
            inherit(&mut proxy, None)?;
            extend(&mut proxy, delivery)?;
            changes.notes.push(format!(
                "name {} in `spec.infrastructure.parametersRef` of the Gateway `{gateway}`. It keeps the settings of the GatewayClass, except `bootstrap` and `filterOrder`, and is ignored with `mergeGateways`: if the class has one of these, or the Gateway has an EnvoyProxy, add that to the input and run `ombre init` again",
                described(&proxy)
            ));
            if !changes.objects.contains(&proxy) {
                changes.objects.push(proxy);
            }
        }
        if !changes.objects.is_empty() {
            changes.notes.push(
                "all wasm filters of these proxies now run after authorization and rate limits, so that a policy with a `sectionName` also covers a rule's twins: none of those policies may depend on another wasm filter".to_owned(),
            );
            changes.notes.push(
                "a twin can take the requests of another route with the same host and path that matches on a header or query parameter. They pass only that route's policies, so give it the same SecurityPolicy".to_owned(),
            );
        }
        Ok(changes)
    }

    /// Follows the references of the Gateway and its class. Without those objects, a single EnvoyProxy is the class's.
    fn settings(&self, namespace: &str, name: &str) -> anyhow::Result<Settings<'_>> {
        let gateway = self.find(GATEWAY, Some(namespace), name);
        let class = match gateway.and_then(|gateway| text(gateway, "/spec/gatewayClassName")) {
            Some(class) => self.find(CLASS, None, class),
            None => only(self.of_kind(CLASS)),
        };
        let own = gateway.and_then(|gateway| gateway.pointer("/spec/infrastructure/parametersRef"));
        let of_class = class.and_then(|class| class.pointer("/spec/parametersRef"));
        let named =
            |reference: &Value, namespace| self.find(PROXY, namespace, text(reference, "/name")?);
        let mut settings = Settings {
            own: own.and_then(|reference| named(reference, Some(namespace))),
            of_class: of_class
                .and_then(|reference| named(reference, text(reference, "/namespace"))),
        };
        let wanted = own.and_then(|reference| text(reference, "/name"));
        if let (Some(wanted), None) = (wanted.filter(|wanted| *wanted != NAME), settings.own) {
            bail!(
                "the Gateway `{namespace}/{name}` has the EnvoyProxy `{wanted}`: add that to the input"
            );
        }
        if gateway.is_none() {
            settings.own = self.find(PROXY, Some(namespace), NAME);
        }
        if class.is_none() {
            let others = || {
                self.of_kind(PROXY)
                    .filter(|proxy| Some(*proxy) != settings.own)
            };
            ensure!(
                settings.own.is_some() || others().count() <= 1,
                "it has several EnvoyProxies: add the Gateway `{namespace}/{name}` and its GatewayClass, which say which one applies"
            );
            settings.of_class = only(others());
        }
        Ok(settings)
    }
}

fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    all.next().filter(|_| all.next().is_none())
}

/// Lets ombre's own EnvoyProxy merge with that of the class. One that merges gets the class's fields that it would replace.
fn inherit(proxy: &mut Value, of_class: Option<&Value>) -> anyhow::Result<()> {
    let is_own = text(proxy, "/metadata/name") == Some(NAME);
    let spec = field(proxy, &["spec"]).context("write a map")?;
    if is_own && spec.get("mergeType").is_none() {
        *field(spec, &["mergeType"]).context("spec: write a map")? = json!("StrategicMerge");
        // What an earlier release wrote hid that of the class.
        if let Some(class) = of_class.and_then(|class| class.pointer("/spec/bootstrap")) {
            let earlier = spec.get("bootstrap").map(clusters_of).transpose()?;
            let mut bootstrap = class.clone();
            for cluster in earlier.into_iter().flatten() {
                add_cluster(&mut bootstrap, cluster)?;
            }
            *field(spec, &["bootstrap"]).context("spec: write a map")? = bootstrap;
        }
    }
    if text(spec, "/mergeType").is_some_and(|kind| kind != "Replace") {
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

/// The static clusters that a `bootstrap` adds, by its text or by its patches.
pub(super) fn clusters_of(bootstrap: &Value) -> anyhow::Result<Vec<Value>> {
    let patches = items(bootstrap, "/jsonPatches").iter();
    let patches =
        patches.filter(|patch| text(patch, "/path").is_some_and(|path| path.starts_with(CLUSTERS)));
    let patched = patches.filter_map(|patch| patch.get("value"));
    Ok(items(&parsed(bootstrap)?, CLUSTERS)
        .iter()
        .chain(patched)
        .cloned()
        .collect())
}

fn parsed(bootstrap: &Value) -> anyhow::Result<Value> {
    let parse = |value| {
        serde_saphyr::from_str(value)
            .map_err(|error: serde_saphyr::Error| error.without_snippet().to_string())
    };
    match text(bootstrap, "/value").map(parse) {
        Some(Err(error)) => bail!("spec.bootstrap.value: {error}"),
        Some(Ok(value)) => Ok(value),
        None => Ok(Value::Null),
    }
}

fn add_cluster(bootstrap: &mut Value, cluster: Value) -> anyhow::Result<()> {
    if clusters_of(bootstrap)?
        .iter()
        .any(|known| known.get("name") == cluster.get("name"))
    {
        return Ok(());
    }
    if text(bootstrap, "/type") == Some("JSONPatch") {
        let patches = list_field(bootstrap, &["jsonPatches"])
            .context("spec.bootstrap.jsonPatches: write a list")?;
        patches.push(json!({ "op": "add", "path": format!("{CLUSTERS}/-"), "value": cluster }));
        return Ok(());
    }
    let mut value = parsed(bootstrap)?;
    let clusters = list_field(&mut value, &["static_resources", "clusters"]);
    clusters
        .context("spec.bootstrap.value: write an Envoy bootstrap")?
        .push(cluster);
    *field(bootstrap, &["value"]).context("spec.bootstrap: write a map")? =
        to_yaml(&[value])?.into();
    Ok(())
}

fn controller(delivery: &Delivery<'_>) -> Value {
    let Delivery {
        host,
        service,
        port,
        authority,
    } = delivery;
    let endpoint = json!({ "endpoint": { "address": { "socket_address": { "address": host, "port_value": port } } } });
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
            [service, host].map(|it| json!({ "san_type": "DNS", "matcher": { "exact": it } }));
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
