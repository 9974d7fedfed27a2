//! The files of a site: an Envoy configuration that `ombre init` has adopted, and the README's policy.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use serde_json::{Value, json};

use super::application::Application;
use crate::envoy::Listeners;
use crate::init;
use crate::ports::Port;
use crate::test_ca::TestCa;

pub(super) const SERVICE: &str = "checkout";
const TYPES: &str = "type.googleapis.com/envoy.extensions";

/// An Envoy without ombre, in front of the first of two slots.
pub(super) fn plain_envoy(
    application: Application,
    listeners: &Listeners,
    [v1, v2]: [&Port; 2],
    dir: &Path,
) -> Result<Value> {
    let route = json!({ "match": { "prefix": "/" }, "route": { "cluster": "checkout_v1" } });
    let router = json!({ "@type": format!("{TYPES}.filters.http.router.v3.Router") });
    let manager = json!({
        "@type": format!("{TYPES}.filters.network.http_connection_manager.v3.HttpConnectionManager"),
        "stat_prefix": "traffic",
        "upgrade_configs": [{ "upgrade_type": "websocket" }],
        "http_filters": [{ "name": "router", "typed_config": router }],
        "route_config": { "virtual_hosts": [{ "name": "all", "domains": ["*"], "routes": [route] }] },
    });
    let filters = json!([{ "name": "http", "typed_config": manager }]);
    let chain = match application {
        Application::Django => json!({ "filters": filters, "transport_socket": tls(dir)? }),
        _ => json!({ "filters": filters }),
    };
    Ok(json!({
        "node": { "id": "envoy-1", "cluster": "edge" },
        "admin": { "address": address(&listeners.admin) },
        "static_resources": {
            "listeners": [{ "name": "traffic", "address": address(&listeners.traffic), "filter_chains": [chain] }],
            "clusters": [cluster(application, "checkout_v1", v1), cluster(application, "checkout_v2", v2)],
        },
    }))
}

/// Runs `ombre init`, and returns the configuration that it writes, with the filter under test.
pub(super) fn adopt(plain: &Value, dir: &Path) -> Result<String> {
    init::adopt(
        &format!("{plain:#}"),
        dir,
        &["--policy", "policy/policy.yaml"],
    )
}

/// Replaces the policy by a rename, so that the controller never reads half of it. Returns its path.
pub(super) fn write_policy(
    application: Application,
    within: Option<&str>,
    has_home: bool,
    dir: &Path,
) -> Result<PathBuf> {
    // Earlier releases have neither a deadline nor pins.
    let within = within.map_or_else(String::new, |within| {
        format!(", within: {within}, pin_pages: true")
    });
    let unit = match application {
        Application::SocketIoByAddress => r#"{ header: ":address" }"#,
        _ => "mint",
    };
    let home = if has_home { ", home: v1" } else { "" };
    let policy = format!(
        "apiVersion: ombre/v1
services:
  - name: {SERVICE}
    bind: [checkout_v1]
    versions:
      - {{ name: v1, cluster: checkout_v1 }}
      - {{ name: v2, cluster: checkout_v2 }}
    default: v1
    unit: [{{ header: x-user-id }}, {unit}]
    rollout: {{ slots: [v1, v2]{home}, weight: 10{within} }}
    degrade: {{ rescue: {{}} }}
    local_breaker: true
"
    );
    // The controller watches the policy's folder, so the logs stay out of it.
    let path = dir.join("policy/policy.yaml");
    fs::create_dir_all(dir.join("policy"))?;
    fs::write(dir.join("next"), policy)?;
    fs::rename(dir.join("next"), &path)?;
    Ok(path)
}

fn address(port: &Port) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": port.number() } })
}

fn cluster(application: Application, name: &str, port: &Port) -> Value {
    let protocol = match application {
        Application::Grpc => "http2_protocol_options",
        _ => "http_protocol_options",
    };
    let endpoint = json!({ "endpoint": { "address": address(port) } });
    json!({
        "name": name,
        "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": [endpoint] }] },
        "typed_extension_protocol_options": {
            "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                "@type": format!("{TYPES}.upstreams.http.v3.HttpProtocolOptions"),
                "explicit_http_config": { protocol: {} },
            },
        },
    })
}

/// Clients trust `ca.pem`.
fn tls(dir: &Path) -> Result<Value> {
    let authority = TestCa::new()?;
    fs::write(dir.join("ca.pem"), authority.pem())?;
    authority.issue(dir, "site", "localhost")?;
    let certificate = json!({
        "certificate_chain": { "filename": dir.join("site.pem") },
        "private_key": { "filename": dir.join("site.key") },
    });
    Ok(json!({
        "name": "tls",
        "typed_config": {
            "@type": format!("{TYPES}.transport_sockets.tls.v3.DownstreamTlsContext"),
            "common_tls_context": { "tls_certificates": [certificate] },
        },
    }))
}
