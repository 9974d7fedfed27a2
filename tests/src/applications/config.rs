//! The files of a site: a plain Envoy configuration, and what `ombre init --canary` writes for it.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use serde_json::{Value, json};

use super::application::Application;
use crate::controller::{self, Controller};
use crate::envoy::Listeners;
use crate::ports::Port;
use crate::process::Group;
use crate::test_ca::TestCa;
use crate::{init, module};

pub(super) const SERVICE: &str = "checkout";
/// The controller watches the policy's folder, so the logs stay out of it.
pub(super) const POLICY: &str = "policy/policy.yaml";
const TYPES: &str = "type.googleapis.com/envoy.extensions";

/// An Envoy without ombre, in front of the application.
pub(super) fn plain_envoy(
    application: Application,
    listeners: &Listeners,
    home: &[&Port],
    dir: &Path,
) -> Result<Value> {
    let route = json!({ "match": { "prefix": "/" }, "route": { "cluster": SERVICE } });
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
            "clusters": [cluster(application, SERVICE, home)],
        },
    }))
}

/// Runs `ombre init --canary` with further options, and returns the configuration that it writes, with the filter under
/// test.
pub(super) fn adopt(plain: &Value, canary: &Port, options: &[&str], dir: &Path) -> Result<String> {
    fs::create_dir(dir.join("policy"))?;
    let canary = format!("{SERVICE}={}", canary.address());
    let options = [&["--canary", &canary], options].concat();
    let adopted = init::adopt(
        module::default_filter(),
        &format!("{plain:#}"),
        dir,
        &options,
    )?;
    fs::rename(dir.join("policy.yaml"), dir.join(POLICY))?;
    Ok(adopted)
}

pub(super) async fn start_controller(dir: &Path) -> Result<Controller> {
    let mut controller = Controller::start(controller::Settings {
        program: None,
        policy: dir.join(POLICY),
        dir: dir.to_owned(),
        envoy_admin: String::new(),
        arguments: Vec::new(),
        environment: Vec::new(),
        group: Group::Shared,
    })?;
    controller.healthy().await?;
    Ok(controller)
}

pub(super) fn edit_policy(piece: &str, other: &str, dir: &Path) -> Result<()> {
    let policy = dir.join(POLICY);
    let text = fs::read_to_string(&policy)?;
    ensure!(text.contains(piece), "the policy has no `{piece}`");
    crate::stack::replace(&policy, text.replace(piece, other).as_bytes())
}

fn address(port: &Port) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": port.number() } })
}

fn cluster(application: Application, name: &str, ports: &[&Port]) -> Value {
    let protocol = match application {
        Application::Grpc => "http2_protocol_options",
        _ => "http_protocol_options",
    };
    let endpoints = Vec::from_iter(
        ports
            .iter()
            .map(|it| json!({ "endpoint": { "address": address(it) } })),
    );
    json!({
        "name": name,
        "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": endpoints }] },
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
