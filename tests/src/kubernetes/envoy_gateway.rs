//! The real Envoy Gateway, and an Envoy that is started as its Deployment says. Envoy Gateway listens on fixed ports of
//! every address, so this needs a network of its own.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::api::{Kind, items, text};
use super::cluster::Cluster;
use super::mesh::variable;
use super::tools::run;
use crate::binaries;
use crate::poll::eventually;
use crate::process::{Group, Process};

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
const HOSTS: &str = "127.0.0.1 localhost envoy-gateway.envoy-gateway-system.svc.cluster.local\n10.0.0.100 ombre.ombre.svc.cluster.local\n";

/// Envoy Gateway and one proxy.
#[derive(Debug)]
pub struct EnvoyGateway {
    envoy: Option<Process>,
    control_plane: Process,
}

impl EnvoyGateway {
    /// The CRDs that it needs: those in `ENVOY_GATEWAY_CRDS`, and of the Gateway API in `GATEWAY_API_CRDS`.
    ///
    /// # Errors
    /// When a variable is missing.
    pub fn crds() -> Result<[String; 2]> {
        Ok([
            variable("ENVOY_GATEWAY_CRDS")?,
            variable("GATEWAY_API_CRDS")?,
        ])
    }

    /// Starts the program `ENVOY_GATEWAY_PATH`.
    ///
    /// # Errors
    /// When the variable is missing, or the program does not start.
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        cluster.api.namespace(NAMESPACE).await?;

        let root = cluster.dir().join("gateway");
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
        run(in_root(
            cluster,
            &["certgen", "--disable-topology-injector"],
        )?)
        .await?;
        write_secret(cluster, "envoy-gateway", &root.join("certs")).await?;
        Ok(Self {
            envoy: None,
            control_plane: server(cluster)?,
        })
    }

    /// Kills Envoy Gateway, and starts it again without the filter's code, as in a new pod.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self, cluster: &Cluster) -> Result<()> {
        self.control_plane.kill()?;
        let _ = fs::remove_dir_all(cluster.dir().join("gateway/var/lib/eg"));
        self.control_plane = server(cluster)?;
        Ok(())
    }

    /// Waits until the Deployment or Service that Envoy Gateway writes for the only Gateway passes `check`.
    ///
    /// # Errors
    /// The last error of `check`, when that takes too long.
    pub async fn written(
        cluster: &Cluster,
        kind: Kind<'_>,
        check: impl Fn(&Value) -> Result<()>,
    ) -> Result<Value> {
        eventually(
            PATIENCE,
            "Envoy Gateway writes the proxy's objects",
            async || {
                let mut all = cluster.api.list(kind, NAMESPACE, "").await?;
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
    pub async fn run_proxy(
        &mut self,
        cluster: &Cluster,
        deployment: &Value,
        token: &str,
    ) -> Result<()> {
        let (container, pod) = (
            "/spec/template/spec/containers/0",
            cluster.dir().join("pod"),
        );
        write_secret(cluster, "envoy", &pod.join("certs")).await?;
        let maps = cluster.api.list(Kind::CONFIG_MAP, NAMESPACE, "").await?;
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
        let mut command = contained(&binaries::envoy()?, &pod, cluster.dir());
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

fn in_root(cluster: &Cluster, arguments: &[&str]) -> Result<Command> {
    let (program, dir) = (variable("ENVOY_GATEWAY_PATH")?, cluster.dir());
    let mut command = contained(program.as_ref(), &dir.join("gateway"), dir);
    command
        .args(arguments)
        .env("KUBECONFIG", dir.join("kubeconfig"));
    Ok(command)
}

fn server(cluster: &Cluster) -> Result<Process> {
    let command = in_root(cluster, &["server", "--config-path", "/settings.yaml"])?;
    Process::start(
        "Envoy Gateway",
        command,
        &cluster.dir().join("gateway.log"),
        Group::Shared,
    )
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
