//! The controller's cluster in the `bootstrap` of an EnvoyProxy, which is a YAML text or a list of JSON patches.

use anyhow::{Context, bail};
use ombre_envoy::CONTROLLER;
use ombre_language::policy::SIGNATURE_ALGORITHMS;
use serde_json::{Value, json};

use crate::manifest::{field, items, list_field, remove, remove_items, text, to_yaml};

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

pub(super) fn add_cluster(bootstrap: &mut Value, cluster: Value) -> anyhow::Result<()> {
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

pub(super) fn controller(delivery: &Delivery<'_>) -> Value {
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
                "tls_params": { "ecdh_curves": ["P-256", "P-384"], "signature_algorithms": SIGNATURE_ALGORITHMS },
                "validation_context": { "trusted_ca": { "inline_string": pem }, "match_typed_subject_alt_names": names },
            },
        } });
    }
    cluster
}

pub(super) fn remove_controller(proxy: &mut Value) -> anyhow::Result<()> {
    let is_controller = |cluster: &Value| text(cluster, "/name") == Some(CONTROLLER);
    if let Some(bootstrap) = proxy.pointer_mut("/spec/bootstrap") {
        remove_items(bootstrap, &["jsonPatches"], &|patch| {
            patch.get("value").is_some_and(is_controller)
        });
        let mut value = parsed(bootstrap)?;
        remove_items(
            &mut value,
            &["static_resources", "clusters"],
            &is_controller,
        );
        match bootstrap.get_mut("value") {
            Some(text) if value != json!({}) => *text = to_yaml(&[value])?.into(),
            _ => remove(bootstrap, "", "value"),
        }
        if bootstrap
            .as_object()
            .is_some_and(|fields| fields.keys().all(|name| name == "type"))
        {
            remove(proxy, "/spec", "bootstrap");
        }
    }
    Ok(())
}
