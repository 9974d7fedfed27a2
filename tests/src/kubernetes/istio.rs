//! The real istiod, and a stock Envoy as its gateway or sidecar. There is no agent, so plugins need `file://` URLs, and
//! there is no mutual TLS.

use std::fs;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::mesh::variable;
use crate::binaries;
use crate::process::{Group, Process};

const NAMESPACE: &str = "istio-system";
const ARGUMENTS: &str = "discovery --grpcAddr=127.0.0.1:15010 --httpAddr=127.0.0.1:15080 --httpsAddr= --secureGRPCAddr= \
    --monitoringAddr= --ctrlz_port=0 --meshConfig=mesh.yaml --kubeconfig=../kubeconfig";
/// A stock Envoy lacks the filters of Istio's own build, and no webhook could reach istiod.
const VARIABLES: [(&str, &str); 6] = [
    ("POD_NAMESPACE", NAMESPACE),
    ("PILOT_ENABLE_METADATA_EXCHANGE", "false"),
    ("PILOT_ENABLE_ALPN_FILTER", "false"),
    ("VALIDATION_WEBHOOK_CONFIG_NAME", ""),
    ("INJECTION_WEBHOOK_CONFIG_NAME", ""),
    // Gateways get only the clusters that their routes and EnvoyFilters name.
    ("PILOT_FILTER_GATEWAY_CLUSTER_CONFIG", "true"),
];

/// istiod and one proxy.
#[derive(Debug)]
pub struct Istio {
    /// The version that the next proxy claims to have.
    pub proxy_version: &'static str,
    envoy: Option<Process>,
    control_plane: Process,
}

/// The pod that a proxy stands for.
#[derive(Clone, Copy, Debug)]
pub enum IstioProxy<'a> {
    /// A gateway in this namespace, with this label.
    Gateway(&'a str, [&'a str; 2]),
    /// A sidecar in this namespace. It listens on the loopback, on the ports of all Services.
    Sidecar(&'a str),
}

impl Istio {
    /// The CRDs that it needs: those in `ISTIO_CRDS`, and of the Gateway API in `GATEWAY_API_CRDS`.
    ///
    /// # Errors
    /// When a variable is missing.
    pub fn crds() -> Result<[String; 2]> {
        Ok([variable("ISTIO_CRDS")?, variable("GATEWAY_API_CRDS")?])
    }

    /// Starts the program `ISTIOD_PATH`.
    ///
    /// # Errors
    /// When the variable is missing, or the program does not start.
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        cluster.api.namespace(NAMESPACE).await?;
        let dir = cluster.dir().join("istio");
        fs::create_dir(&dir)?;
        fs::write(
            dir.join("mesh.yaml"),
            "{ enableAutoMtls: false, defaultProviders: {} }",
        )?;
        Ok(Self {
            proxy_version: "1.32.0",
            envoy: None,
            control_plane: istiod(cluster)?,
        })
    }

    /// Kills istiod, and starts it again.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self, cluster: &Cluster) -> Result<()> {
        self.control_plane.kill()?;
        self.control_plane = istiod(cluster)?;
        Ok(())
    }

    /// Starts or replaces the proxy, with this value of `OMBRE_ENVOY_TOKEN`.
    ///
    /// # Errors
    /// When it does not start.
    pub fn run_proxy(
        &mut self,
        cluster: &Cluster,
        proxy: IstioProxy<'_>,
        token: &str,
    ) -> Result<()> {
        let dir = cluster.dir().join("istio");
        fs::write(
            dir.join("envoy.json"),
            bootstrap(proxy, self.proxy_version).to_string(),
        )?;
        let mut command = Command::new(binaries::envoy()?);
        command.args([
            "-c",
            "envoy.json",
            "--disable-hot-restart",
            "--concurrency",
            "2",
        ]);
        command.current_dir(&dir).env("OMBRE_ENVOY_TOKEN", token);
        self.envoy = None;
        self.envoy = Some(Process::start(
            "Envoy",
            command,
            &dir.join("envoy.log"),
            Group::Shared,
        )?);
        Ok(())
    }

    /// The ends of both logs.
    pub fn logs(&self) -> String {
        let processes = std::iter::once(&self.control_plane).chain(&self.envoy);
        processes.map(Process::log_tail).collect()
    }
}

fn istiod(cluster: &Cluster) -> Result<Process> {
    let (mut command, dir) = (
        Command::new(variable("ISTIOD_PATH")?),
        cluster.dir().join("istio"),
    );
    command
        .args(ARGUMENTS.split_whitespace())
        .current_dir(&dir)
        .env_clear()
        .envs(VARIABLES);
    Process::start("istiod", command, &dir.join("istiod.log"), Group::Shared)
}

fn bootstrap(proxy: IstioProxy<'_>, version: &str) -> Value {
    let (kind, namespace, [label, value]) = match proxy {
        IstioProxy::Gateway(namespace, label) => ("router", namespace, label),
        IstioProxy::Sidecar(namespace) => ("sidecar", namespace, ["app", "client"]),
    };
    let address =
        |port| json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } });
    // `ISTIO_DELTA_XDS=false`, which the manual asks of these gateways when their clusters are filtered.
    let api_type = if label.ends_with("/gateway-name") {
        "GRPC"
    } else {
        "DELTA_GRPC"
    };
    let from_ads = json!({ "ads": {}, "resource_api_version": "V3" });
    json!({
        "admin": { "address": address(19000) },
        "node": {
            "id": format!("{kind}~10.0.1.1~proxy.{namespace}~{namespace}.svc.cluster.local"),
            "cluster": "proxy",
            "metadata": {
                "NAMESPACE": namespace, "CLUSTER_ID": "Kubernetes", "ISTIO_VERSION": version, "LABELS": { label: value },
                "INTERCEPTION_MODE": "NONE",
            },
        },
        "dynamic_resources": {
            "ads_config": { "api_type": api_type, "transport_api_version": "V3", "grpc_services": [{ "envoy_grpc": { "cluster_name": "xds" } }] },
            "lds_config": from_ads,
            "cds_config": from_ads,
        },
        "static_resources": { "clusters": [{
            "name": "xds",
            "typed_extension_protocol_options": { "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
                "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
                "explicit_http_config": { "http2_protocol_options": {} },
            } },
            "load_assignment": { "cluster_name": "xds", "endpoints": [{ "lb_endpoints": [{ "endpoint": { "address": address(15010) } }] }] },
        }] },
    })
}
