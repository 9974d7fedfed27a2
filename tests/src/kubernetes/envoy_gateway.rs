//! The real Envoy Gateway, and an Envoy that is started as its Deployment says. Envoy Gateway listens on fixed ports of
//! every address, so this needs a network of its own.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::api::{Kind, items, text};
use super::cluster::{Cluster, Options};
use super::tools::run;
use crate::binaries;
use crate::poll::eventually;
use crate::process::{Group, Process};
use crate::upstream::Upstream;

const NAMESPACE: &str = "envoy-gateway-system";
const PATIENCE: Duration = Duration::from_secs(120);
/// Runs the program `$3` in the root directory `$1`, with this machine's libraries, devices and directory `$2`.
const IN_ROOT: &str = r#"root=$1
for dir in "$2" /usr /lib /lib64 /dev /proc /sys; do
    [ ! -e "$dir" ] || { mkdir -p "$root$dir" && mount --rbind "$dir" "$root$dir"; }
done
touch "$root/program" && mount --bind "$3" "$root/program"
shift 3
exec chroot "$root" /program "$@""#;
const HOSTS: &str = "127.0.0.1 localhost envoy-gateway.envoy-gateway-system.svc.cluster.local ombre.ombre.svc.cluster.local\n";

/// A cluster in which Envoy Gateway runs.
#[derive(Debug)]
pub struct EnvoyGateway {
    envoy: Option<Process>,
    control_plane: Process,
    /// Its API server.
    pub cluster: Cluster,
}

impl EnvoyGateway {
    /// Where the proxy serves a listener with port 80.
    pub const TRAFFIC: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 10080));

    /// Starts the program `ENVOY_GATEWAY_PATH` with the CRDs below the directory `ENVOY_GATEWAY_CRDS`.
    ///
    /// # Errors
    /// When a variable is missing, or a program does not start.
    pub async fn start() -> Result<Self> {
        let variable = |name| std::env::var(name).with_context(|| format!("set {name}"));
        let (program, crds) = (
            variable("ENVOY_GATEWAY_PATH")?,
            variable("ENVOY_GATEWAY_CRDS")?,
        );
        // EndpointSlices refuse loopback addresses.
        let mut pods = Command::new("ip");
        pods.args("route add local 10.0.0.0/8 dev lo".split(' '));
        run(pods).await?;
        let cluster = Cluster::start(Options::default()).await?;
        cluster
            .kubectl(&["create", "--recursive", "-f", &crds])
            .await?;
        cluster
            .kubectl(&[
                "wait",
                "--for=condition=Established",
                "--timeout=90s",
                "crd",
                "--all",
            ])
            .await?;
        cluster.api.namespace(NAMESPACE).await?;

        let (dir, root) = (cluster.dir(), cluster.dir().join("gateway"));
        let settings = json!({
            "apiVersion": "gateway.envoyproxy.io/v1alpha1", "kind": "EnvoyGateway",
            "gateway": { "controllerName": "gateway.envoyproxy.io/gatewayclass-controller" },
            "provider": { "type": "Kubernetes", "kubernetes": {
                "leaderElection": { "disable": true }, "proxyTopologyInjector": { "disabled": true },
            } },
            "extensionApis": { "enableLua": true },
            // Envoy has the default ports.
            "admin": { "address": { "host": "127.0.0.1", "port": 29000 } },
            "telemetry": { "metrics": { "prometheus": { "disable": true } } },
        });
        fs::create_dir(&root)?;
        fs::write(root.join("settings.yaml"), settings.to_string())?;
        let in_root = |arguments: &[&str]| {
            let mut command = contained(program.as_ref(), &root, dir);
            command
                .args(arguments)
                .env("KUBECONFIG", dir.join("kubeconfig"));
            command
        };
        run(in_root(&["certgen", "--disable-topology-injector"])).await?;
        write_secret(&cluster, "envoy-gateway", &root.join("certs")).await?;
        let server = in_root(&["server", "--config-path", "/settings.yaml"]);
        Ok(Self {
            envoy: None,
            control_plane: Process::start(
                "Envoy Gateway",
                server,
                &dir.join("gateway.log"),
                Group::Shared,
            )?,
            cluster,
        })
    }

    /// Creates a Service with port 80, and starts an upstream of its name as its only endpoint, at `10.0.0.HOST`.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn serve(&self, namespace: &str, name: &str, host: u8) -> Result<Upstream> {
        let (api, address) = (&self.cluster.api, Ipv4Addr::new(10, 0, 0, host));
        let upstream = Upstream::start(name, (address, 0).into()).await?;
        let metadata = json!({ "name": name, "namespace": namespace, "labels": { "kubernetes.io/service-name": name } });
        api.namespace(namespace).await?;
        api.apply(&json!({
            "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "ports": [{ "name": "http", "port": 80 }] },
        }))
        .await?;
        api.apply(&json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "ports": [{ "name": "http", "port": upstream.address().port() }],
            "endpoints": [{ "addresses": [address], "conditions": { "ready": true } }],
        }))
        .await?;
        Ok(upstream)
    }

    /// Waits until the Deployment or Service that Envoy Gateway writes for the only Gateway passes `check`.
    ///
    /// # Errors
    /// The last error of `check`, when that takes too long.
    pub async fn written(
        &self,
        kind: Kind<'_>,
        check: impl Fn(&Value) -> Result<()>,
    ) -> Result<Value> {
        eventually(
            PATIENCE,
            "Envoy Gateway writes the proxy's objects",
            async || {
                let mut all = self.cluster.api.list(kind, NAMESPACE, "").await?;
                let object = all.pop().context("there is none")?;
                check(&object).map(|()| object)
            },
        )
        .await
    }

    /// Starts or replaces the proxy. `token` stands for the Secret that its variable `OMBRE_ENVOY_TOKEN` refers to.
    ///
    /// # Errors
    /// When the Deployment has another shape than expected.
    pub async fn run_proxy(&mut self, deployment: &Value, token: &str) -> Result<()> {
        let (container, pod) = (
            "/spec/template/spec/containers/0",
            self.cluster.dir().join("pod"),
        );
        write_secret(&self.cluster, "envoy", &pod.join("certs")).await?;
        let maps = self
            .cluster
            .api
            .list(Kind::CONFIG_MAP, NAMESPACE, "")
            .await?;
        for volume in ["sds", "etc"] {
            fs::create_dir_all(pod.join(volume))?;
        }
        fs::write(pod.join("etc/hosts"), HOSTS)?;
        for (name, content) in maps
            .iter()
            .filter_map(|map| map.get("data")?.as_object())
            .flatten()
        {
            fs::write(
                pod.join("sds").join(name),
                content.as_str().unwrap_or_default(),
            )?;
        }
        let arguments = items(deployment, &format!("{container}/args")).iter();
        let mut command = contained(&binaries::envoy()?, &pod, self.cluster.dir());
        command.args(arguments.filter_map(Value::as_str).map(expanded));
        command.args(["--disable-hot-restart", "--concurrency", "2"]);
        let mut variables = items(deployment, &format!("{container}/env")).iter();
        if variables
            .any(|variable| text(variable, "/name").is_ok_and(|name| name == "OMBRE_ENVOY_TOKEN"))
        {
            command.env("OMBRE_ENVOY_TOKEN", token);
        }
        self.envoy = None;
        self.envoy = Some(Process::start(
            "Envoy",
            command,
            &pod.join("envoy.log"),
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

/// A program in a root directory of its own, because both have their certificates at fixed paths. It also sees `shared`.
fn contained(program: &Path, root: &Path, shared: &Path) -> Command {
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-ec", IN_ROOT, "sh"])
        .args([root, shared, program]);
    command
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("HOME", "/");
    command
}

/// Replaces a pod's variables in an argument. A hosts file has no names with a final dot.
fn expanded(argument: &str) -> String {
    argument
        .replace("$(ENVOY_POD_NAME)", "envoy-0")
        .replace("$(ENVOY_SERVICE_ZONE)", "local")
        .replace("cluster.local.", "cluster.local")
}

async fn write_secret(cluster: &Cluster, name: &str, dir: &Path) -> Result<()> {
    let secret = cluster.api.get(Kind::SECRET, NAMESPACE, name).await?;
    fs::create_dir_all(dir)?;
    for file in ["ca.crt", "tls.crt", "tls.key"] {
        fs::write(
            dir.join(file),
            BASE64_STANDARD.decode(text(&secret, &format!("/data/{file}"))?)?,
        )?;
    }
    Ok(())
}
