//! The built `ombre serve` on a port that it keeps over a restart.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ombre_plan::routing::LAST_KNOWN_FILE;
use serde_json::{Value, json};

use crate::poll::{SOON, eventually};
use crate::ports::Port;
use crate::process::{Group, Process};
use crate::{access, binaries, http};

/// A controller. Dropping it kills it.
#[derive(Debug)]
pub struct Controller {
    process: Process,
    port: Port,
    settings: Settings,
    http: reqwest::Client,
}

/// The options of a controller.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Another `ombre` than that of this build.
    pub program: Option<PathBuf>,
    /// The policy file that it watches.
    pub policy: PathBuf,
    /// The directory of its log and its state.
    pub dir: PathBuf,
    /// The admin address of an Envoy whose clusters it checks; empty for none.
    pub envoy_admin: String,
    /// Arguments beside these.
    pub arguments: Vec<String>,
    /// Variables of its environment, beside those of the test's own.
    pub environment: Vec<(String, String)>,
    /// The process group it runs in.
    pub group: Group,
}

impl Controller {
    /// Starts one, and does not wait for it.
    ///
    /// # Errors
    /// When the program is missing or cannot be started.
    pub fn start(settings: Settings) -> Result<Self> {
        let port = Port::free()?;
        let process = settings.spawn(&port)?;
        Ok(Self {
            process,
            port,
            settings,
            http: http::client()?,
        })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.port.address()
    }

    /// The process, for its log and its end.
    pub const fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Waits until `/healthz` succeeds.
    ///
    /// # Errors
    /// When it ends or does not answer in time.
    pub async fn healthy(&mut self) -> Result<()> {
        self.healthy_within(SOON).await
    }

    pub(crate) async fn healthy_within(&mut self, deadline: Duration) -> Result<()> {
        let url = format!("http://{}/healthz", self.address());
        let Self { process, http, .. } = self;
        let asked = eventually(deadline, "the controller is healthy", async || {
            let answer = http.get(&url).timeout(Duration::from_secs(1)).send().await;
            if process.ended()?.is_some() {
                return Ok(());
            }
            ensure!(answer?.status().is_success(), "it is not healthy");
            Ok(())
        })
        .await;
        process.check()?;
        asked
    }

    /// What `path` answers as JSON.
    ///
    /// # Errors
    /// When it does not answer with 200 and JSON.
    pub async fn json(&self, path: &str) -> Result<Value> {
        let answer = self
            .http
            .get(self.url(path))
            .bearer_auth(self.token())
            .send()
            .await?;
        if let Err(error) = answer.error_for_status_ref() {
            return Err(error).context(answer.text().await?);
        }
        Ok(answer.json().await?)
    }

    /// The socket that delivers documents to Envoys on this machine.
    pub fn local_socket(&self) -> PathBuf {
        self.settings.socket("delivery.sock")
    }

    /// The socket that serves xDS to Envoys on this machine.
    pub fn xds_socket(&self) -> PathBuf {
        self.settings.socket("xds.sock")
    }

    /// The sealed document, as Envoy gets it.
    ///
    /// # Errors
    /// When it does not answer with one.
    pub async fn document(&self, kind: &str) -> Result<Vec<u8>> {
        let http = http::local_client(&self.local_socket())?;
        let url = format!("http://controller/v1/delivery/{kind}");
        let request = http.post(url).json(&json!({ "after": 0 }));
        let answer = request.send().await?.error_for_status()?;
        Ok(answer.bytes().await?.to_vec())
    }

    /// The policy files whose newest version is not active, each with its problems, as `/v1/status` has them.
    ///
    /// # Errors
    /// When the status does not answer or has no such field.
    pub async fn refused_files(&self) -> Result<Vec<Value>> {
        let mut status = self.json("/v1/status").await?;
        let files = status.get_mut("refused_files").map(Value::take);
        let files = files.context("the status has no `refused_files`")?;
        serde_json::from_value(files).context("`refused_files` is no list")
    }

    /// What `path` answers, as status and text.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn text(&self, path: &str) -> Result<(u16, String)> {
        let answer = self
            .http
            .get(self.url(path))
            .bearer_auth(self.token())
            .send()
            .await?;
        Ok((answer.status().as_u16(), answer.text().await?))
    }

    /// Patches `path` with `body`, and returns status and text.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn patch(&self, path: &str, body: &Value) -> Result<(u16, String)> {
        let answer = self
            .http
            .patch(self.url(path))
            .bearer_auth(self.token())
            .json(body)
            .send()
            .await?;
        Ok((answer.status().as_u16(), answer.text().await?))
    }

    /// Posts `body` to `path`, and returns status and text.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn post(&self, path: &str, body: &Value) -> Result<(u16, String)> {
        let answer = self
            .http
            .post(self.url(path))
            .bearer_auth(self.token())
            .json(body)
            .send()
            .await?;
        Ok((answer.status().as_u16(), answer.text().await?))
    }

    /// Gives a command to the release of a service, and returns status and text.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn command(&self, service: &str, command: Value) -> Result<(u16, String)> {
        let body = json!({ "command": command, "actor": "test", "reason": "the test says so" });
        let path = format!("/v1/services/{service}/commands");
        self.post(&path, &body).await
    }

    /// Changes overrides of services, and returns status and text.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn patch_overrides(&self, services: Value) -> Result<(u16, String)> {
        let body = json!({ "actor": "test", "reason": "the test says so", "services": services });
        self.patch("/v1/overrides", &body).await
    }

    /// `ombre` with these arguments, as the administrator of this controller.
    ///
    /// # Errors
    /// When the program is missing.
    pub fn cli(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(binaries::ombre()?);
        // What follows `--` belongs to a deploy command.
        let end = arguments.iter().position(|it| *it == "--");
        let (own, rest) = arguments.split_at(end.unwrap_or(arguments.len()));
        command
            .args(own)
            .arg("--controller")
            .arg(self.url(""))
            .args(rest);
        command.env("OMBRE_TOKEN", self.token());
        Ok(command)
    }

    /// The token with which it lets the test do everything.
    pub fn token(&self) -> String {
        access::token(&self.state_dir())
    }

    /// The directory of its database.
    pub fn state_dir(&self) -> PathBuf {
        self.settings.dir.join("state")
    }

    /// From the next start on, another value for one of its arguments.
    ///
    /// # Errors
    /// When it has no such argument.
    pub fn change_argument(&mut self, name: &str, value: &str) -> Result<()> {
        let arguments = &mut self.settings.arguments;
        let at = arguments.iter().position(|argument| argument == name);
        let place = at.and_then(|at| arguments.get_mut(at + 1));
        value.clone_into(place.with_context(|| format!("there is no {name}"))?);
        Ok(())
    }

    /// Deletes the file from which an Envoy starts without it.
    ///
    /// # Errors
    /// When that is there and cannot be deleted.
    pub fn forget_last_known(&self) -> Result<()> {
        let file = self.local_socket().with_file_name(LAST_KNOWN_FILE);
        if file.exists() {
            std::fs::remove_file(file)?;
        }
        Ok(())
    }

    /// SIGKILL.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// Starts it again after its end, on the same port and state.
    ///
    /// # Errors
    /// As [`Controller::start`].
    pub fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process = self.settings.spawn(&self.port)?;
        Ok(())
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address())
    }
}

impl Settings {
    /// The path of a socket. A path that is too long for one is shortened, if it lies below the current directory.
    fn socket(&self, name: &str) -> PathBuf {
        const LONGEST: usize = 107;
        let path = self.dir.join("run").join(name);
        let current = std::env::current_dir().unwrap_or_default();
        match path.strip_prefix(current) {
            Ok(short) if path.as_os_str().len() > LONGEST => short.to_owned(),
            _ => path,
        }
    }

    fn spawn(&self, port: &Port) -> Result<Process> {
        let mut command = Command::new(self.program.clone().map_or_else(binaries::ombre, Ok)?);
        command.arg("serve").arg("--policy").arg(&self.policy);
        command.args(["--listen", &port.address().to_string()]);
        if !self.envoy_admin.is_empty() {
            command.args(["--envoy-admin", &self.envoy_admin]);
        }
        command.args(&self.arguments);
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.arg("--state-dir").arg(self.dir.join("state"));
        command
            .arg("--local-socket")
            .arg(self.socket("delivery.sock"));
        Process::start("ombre", command, &self.dir.join("ombre.log"), self.group)
    }
}
