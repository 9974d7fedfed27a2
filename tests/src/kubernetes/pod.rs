//! Runs a pod template as local processes: its init containers, then its container, each with the template's command,
//! environment, volumes and service account. Only paths and addresses are replaced. Images, users, limits and the
//! read-only root are not applied.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio::net::TcpStream;

use super::api::{Api, items, text};
use super::tools::run;
use super::volumes;
use crate::http;
use crate::poll::{START, eventually};
use crate::process::{Group, Process};

/// A running pod. Dropping it kills it.
#[derive(Debug)]
pub struct Pod {
    process: Process,
    pub(super) sandbox: Sandbox,
}

/// A pod, and what stands in for its node.
#[derive(Debug)]
pub(super) struct Sandbox {
    pub(super) api: Api,
    pub(super) namespace: &'static str,
    pub(super) name: String,
    pub(super) spec: Value,
    pub(super) dir: PathBuf,
    /// The programs of the images.
    pub(super) bin: PathBuf,
    /// The service account, if the pod mounts its token.
    pub(super) kubeconfig: Option<PathBuf>,
    /// The authority of the certificates that the pod serves, as PEM.
    pub(super) authority: String,
    /// The container's ports by name.
    pub(super) ports: BTreeMap<String, SocketAddr>,
    /// Addresses in the cluster, each with its address on the loopback.
    pub(super) addresses: Vec<(String, String)>,
}

impl Pod {
    /// Starts it and waits for its readiness probe.
    pub(super) async fn start(sandbox: Sandbox) -> Result<Self> {
        sandbox.mount().await?;
        for container in items(&sandbox.spec, "/initContainers") {
            run(sandbox.command(container).await?).await?;
        }
        let process = sandbox.spawn().await?;
        let mut pod = Self { process, sandbox };
        pod.ready().await?;
        Ok(pod)
    }

    /// Where the port of this name listens.
    ///
    /// # Errors
    /// When the container has no such port.
    pub fn address(&self, port: &str) -> Result<SocketAddr> {
        let found = self.sandbox.ports.get(port).copied();
        found.with_context(|| format!("{} has no port `{port}`", self.sandbox.name))
    }

    /// The process, for its log and its end.
    pub const fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// The id of the process.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Kills the container if it runs, starts it again with the same volumes, and waits until it is ready.
    ///
    /// # Errors
    /// When it does not become ready.
    pub async fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process = self.sandbox.spawn().await?;
        self.ready().await
    }

    async fn probe_readiness(&self) -> Result<()> {
        let probe = self.sandbox.container()?.get("readinessProbe");
        let probe = probe.context("there is no readinessProbe")?;
        let Some(get) = probe.get("httpGet") else {
            TcpStream::connect(self.address(text(probe, "/tcpSocket/port")?)?).await?;
            return Ok(());
        };
        let scheme = text(get, "/scheme")?.to_lowercase();
        let address = self.address(text(get, "/port")?)?;
        let url = format!("{scheme}://{address}{}", text(get, "/path")?);
        let request = http::trusting(&self.sandbox.authority)?.get(url);
        let answer = request.timeout(Duration::from_secs(1)).send().await?;
        answer.error_for_status()?;
        Ok(())
    }

    async fn ready(&mut self) -> Result<()> {
        let what = format!("{} is ready", self.sandbox.name);
        let asked = eventually(START, &what, async || match self.process.ended()? {
            Some(_) => Ok(()),
            None => self.probe_readiness().await,
        })
        .await;
        self.process.check()?;
        asked.with_context(|| self.process.log_tail())
    }
}

impl Sandbox {
    pub(super) fn container(&self) -> Result<&Value> {
        match items(&self.spec, "/containers") {
            [container] => Ok(container),
            _ => bail!("the harness runs pods with one container"),
        }
    }

    /// A text with local paths and addresses in place of those that `container` sees.
    pub(super) fn localize(&self, container: &Value, original: &str) -> Result<String> {
        let mut pairs = self.addresses.clone();
        for mount in items(container, "/volumeMounts") {
            let mut volumes = items(&self.spec, "/volumes").iter();
            let volume = volumes.find(|volume| volume.get("name") == mount.get("name"));
            let dir = volumes::directory(volume.context("a mount has no volume")?)?;
            pairs.push((text(mount, "/mountPath")?.to_owned(), dir));
        }
        // One path may begin with another.
        pairs.sort_by_key(|(from, _)| Reverse(from.len()));
        let replace = |text: String, (from, to): &(String, String)| text.replace(from, to);
        let local = pairs.iter().fold(original.to_owned(), replace);
        ensure!(
            !local.contains("0.0.0.0:"),
            "this would listen beyond the loopback: {local}"
        );
        Ok(local)
    }

    async fn mount(&self) -> Result<()> {
        for volume in items(&self.spec, "/volumes") {
            let dir = self.dir.join(volumes::directory(volume)?);
            fs::create_dir_all(&dir)?;
            let files = volumes::files(&self.api, self.namespace, volume).await?;
            for (name, content) in files.unwrap_or_default() {
                fs::write(dir.join(name), self.localize(self.container()?, &content)?)?;
            }
        }
        Ok(())
    }

    async fn spawn(&self) -> Result<Process> {
        let command = self.command(self.container()?).await?;
        Process::start("pod", command, &self.dir.join("pod.log"), Group::Shared)
    }

    async fn command(&self, container: &Value) -> Result<Command> {
        let mut variables = BTreeMap::new();
        for variable in items(container, "/env") {
            let value = self.localize(container, &self.value(variable).await?)?;
            variables.insert(text(variable, "/name")?, value);
        }
        let mut words = Vec::new();
        for word in [items(container, "/command"), items(container, "/args")].concat() {
            let word = self.localize(container, text(&word, "")?)?;
            let expand = |word: String, (name, value): (_, &String)| {
                word.replace(&format!("$({name})"), value)
            };
            words.push(variables.iter().fold(word, expand));
        }
        let (program, arguments) = words.split_first().context("there is no command")?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir(&self.dir).env_clear();
        command.env("PATH", format!("{}:/usr/bin:/bin", self.bin.display()));
        command.envs(self.kubeconfig.iter().map(|path| ("KUBECONFIG", path)));
        command.envs(variables);
        Ok(command)
    }

    async fn value(&self, variable: &Value) -> Result<String> {
        if let Some(source) = variable.pointer("/valueFrom/secretKeyRef") {
            let name = text(source, "/name")?;
            let mut secret = volumes::secret(&self.api, self.namespace, name).await?;
            let value = secret.remove(text(source, "/key")?);
            return value.with_context(|| format!("there is no {source}"));
        }
        match text(variable, "/valueFrom/fieldRef/fieldPath").ok() {
            Some("metadata.name") => Ok(self.name.clone()),
            _ => Ok(text(variable, "/value")?.to_owned()),
        }
    }
}
