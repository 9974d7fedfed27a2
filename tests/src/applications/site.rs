//! An application in two slots behind Envoy, with its clients, the controller and the steps of a pipeline.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde::Serialize;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;

use super::application::{Application, Traffic};
use super::config::{self, POLICY, SERVICE};
use super::losses::Losses;
use crate::cache::Cache;
use crate::controller::Controller;
use crate::envoy::{Envoy, Listeners};
use crate::poll::{SOON, START, eventually};
use crate::ports::Port;
use crate::process::{Group, Process};
use crate::promoter::Promoter;

/// Losses count for this long after the verdict, because open tabs and streams may still break.
const AFTERMATH: Duration = Duration::from_secs(4);

/// The site owns its servers, so the deploy command only orders the deployment. It returns before the new server listens.
const DEPLOY: &str =
    "echo $OMBRE_SLOT $OMBRE_BUILD > order; while [ -e order ]; do sleep 0.1; done";

/// What a site starts with.
#[derive(Clone, Copy, Debug)]
pub struct SiteSettings<'a> {
    /// The application.
    pub application: Application,
    /// The build in the stable slot.
    pub stable: &'a str,
    /// What its clients send.
    pub traffic: Traffic,
    /// The policy's `rollout.within`.
    pub within: Option<&'a str>,
    /// Whether the policy keeps `rollout.home`.
    pub has_home: bool,
}

/// A running site. Dropping it kills its programs.
#[derive(Debug)]
pub struct Site {
    application: Application,
    client: Option<Process>,
    cdn: Option<Cache>,
    envoy: Envoy,
    controller: Controller,
    servers: BTreeMap<String, Process>,
    ports: BTreeMap<&'static str, Port>,
    dir: TempDir,
}

/// How `ombre release --wait` ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Exit code 0.
    Promoted,
    /// Exit code 2.
    RolledBack,
    /// Exit code 2, for a build that was withdrawn at the deadline.
    Inconclusive,
    /// A timeout, while a finding holds the ramp.
    Held,
    /// Any other timeout.
    Undecided,
}

/// The result of releasing one build.
#[derive(Debug, Serialize)]
pub struct Shipment {
    /// How the command ended.
    pub verdict: Verdict,
    /// How long the command ran, without its deployments.
    pub seconds: f64,
    /// Its standard output.
    pub explanation: String,
    /// Its standard error.
    pub progress: String,
    /// What clients lost meanwhile.
    pub losses: Losses,
}

impl SiteSettings<'_> {
    /// Changes the policy that `init` has written.
    fn edit_policy(&self, dir: &Path) -> Result<()> {
        match self.within {
            Some(within) => config::edit_policy("within: 5m", &format!("within: {within}"), dir)?,
            None => config::edit_policy(
                ", within: 5m, pin_pages: true, on_no_traffic: withdraw",
                "",
                dir,
            )?,
        }
        if !self.has_home {
            config::edit_policy(", home: home", "", dir)?;
        }
        if self.application == Application::SocketIoByAddress {
            config::edit_policy("mint]", r#"{ header: ":address" }]"#, dir)?;
        }
        Ok(())
    }
}

impl Site {
    /// Starts a site, and waits until the stable build serves its clients.
    ///
    /// # Errors
    /// When a program does not start, or the clients do not succeed.
    pub async fn start(settings: SiteSettings<'_>) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let listeners = Listeners::free()?;
        let home = Port::free()?;
        let canary = Port::free()?;
        let plain = config::plain_envoy(settings.application, &listeners, &[&home], dir.path())?;
        let adopted = config::adopt(&plain, &canary, &[], dir.path())?;
        settings.edit_policy(dir.path())?;
        let controller = config::start_controller(dir.path()).await?;
        let mut site = Self {
            application: settings.application,
            client: None,
            cdn: None,
            envoy: Envoy::with_config(adopted, listeners, dir.path())?,
            controller,
            servers: BTreeMap::new(),
            ports: BTreeMap::from([("home", home), ("canary", canary)]),
            dir,
        };
        if settings.application == Application::ViteCdn {
            site.cdn = Some(Cache::nginx(site.address(), site.dir.path())?);
        }
        site.start_server("home", settings.stable).await?;
        site.envoy.ready().await?;
        if let Some(cdn) = &mut site.cdn {
            cdn.ready().await?;
        }
        site.start_client(settings.traffic).await?;
        Ok(site)
    }

    /// Sets the policy's `rollout.within`, and waits until the controller has loaded it.
    ///
    /// # Errors
    /// When the controller refuses the policy.
    pub async fn set_deadline(&self, within: &str) -> Result<()> {
        let text = fs::read_to_string(self.dir.path().join(POLICY))?;
        let key = text.split(", ").find(|it| it.starts_with("within: "));
        self.edit_policy(
            key.context("the policy has no deadline")?,
            &format!("within: {within}"),
        )
        .await
    }

    /// Replaces a piece of the policy, and waits until the controller has loaded it.
    ///
    /// # Errors
    /// When the policy lacks the piece, or the controller refuses the result.
    pub async fn edit_policy(&self, piece: &str, other: &str) -> Result<()> {
        config::edit_policy(piece, other, self.dir.path())?;
        let policy = self.dir.path().join(POLICY);
        eventually(SOON, "the policy is active", async || {
            let output = self.ombre(&["plan", &policy.to_string_lossy()]).await?;
            ensure!(output.status.success(), "{output:?}");
            Ok(())
        })
        .await
    }

    /// Reserves the idle slot, and starts a build there.
    ///
    /// # Errors
    /// When no slot becomes idle, or the build does not start.
    pub async fn deploy(&mut self, build: &str) -> Result<()> {
        let output = self
            .ombre(&[
                "release",
                SERVICE,
                "--idle",
                "--wait",
                "--force",
                "--timeout=90s",
            ])
            .await?;
        ensure!(output.status.success(), "no idle slot: {output:?}");
        self.start_server(String::from_utf8(output.stdout)?.trim(), build)
            .await
    }

    /// Releases the deployed build, and waits for its verdict for at most `timeout`, such as `2m`.
    ///
    /// # Errors
    /// When the command fails without a verdict, or a program of the site has ended.
    pub async fn release(&mut self, build: &str, timeout: &str) -> Result<Shipment> {
        self.run_release(&["--build", build, "--wait", "--timeout", timeout])
            .await
    }

    /// Runs `ombre release` with these options and a deploy command, which stops a slot's server and starts the new one.
    ///
    /// # Errors
    /// When the command fails without a verdict, or a program of the site has ended.
    pub async fn ship(&mut self, options: &[&str]) -> Result<Shipment> {
        self.run_release(&[options, &["--", "sh", "-c", DEPLOY]].concat())
            .await
    }

    /// Replaces the serving build without a release, and returns what clients lose.
    ///
    /// # Errors
    /// When the build does not start.
    pub async fn restart(&mut self, build: &str) -> Result<Losses> {
        // Sessions and tabs have to be open.
        tokio::time::sleep(AFTERMATH).await;
        let earlier = self.client_log()?.lines().count();
        self.start_server("home", build).await?;
        tokio::time::sleep(AFTERMATH).await;
        Ok(Losses::count(self.client_log()?.lines().skip(earlier)))
    }

    /// An operator who promotes its releases.
    ///
    /// # Errors
    /// As [`Promoter::start`].
    pub fn promoter(&self) -> Result<Promoter> {
        Promoter::start(&self.controller, SERVICE)
    }

    /// The address of Envoy's listener.
    pub fn address(&self) -> SocketAddr {
        self.envoy.address()
    }

    /// The directory with its logs and the controller's state.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The address of the first slot, for clients that bypass Envoy.
    pub fn home(&self) -> Option<SocketAddr> {
        self.ports.get("home").map(Port::address)
    }

    async fn run_release(&mut self, options: &[&str]) -> Result<Shipment> {
        let earlier = self.client_log()?.lines().count();
        let start = Instant::now();
        let mut deploying = Duration::ZERO;
        let mut command = self
            .controller
            .cli(&[&["release", SERVICE], options].concat())?;
        command.current_dir(&self.dir);
        let job = spawn_blocking(move || command.output());
        let order = self.dir.path().join("order");
        while !job.is_finished() {
            let text = fs::read_to_string(&order).unwrap_or_default();
            if let Some((slot, build)) = text
                .strip_suffix('\n')
                .and_then(|line| line.split_once(' '))
            {
                let begun = Instant::now();
                self.servers.remove(slot);
                fs::remove_file(&order)?;
                self.start_server(slot, build).await?;
                deploying += begun.elapsed();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let output = job.await??;
        let seconds = (start.elapsed() - deploying).as_secs_f64();
        let explanation = String::from_utf8(output.stdout)?;
        let progress = String::from_utf8(output.stderr)?;
        self.check()?;
        let verdict = match output.status.code() {
            Some(0) => Verdict::Promoted,
            Some(2) if explanation.contains("inconclusive") => Verdict::Inconclusive,
            Some(2) => Verdict::RolledBack,
            Some(3) if self.is_held().await? => Verdict::Held,
            Some(3) => Verdict::Undecided,
            _ => bail!("`ombre release` failed ({}): {progress}", output.status),
        };
        tokio::time::sleep(AFTERMATH).await;
        let losses = Losses::count(self.client_log()?.lines().skip(earlier));
        Ok(Shipment {
            verdict,
            seconds,
            explanation,
            progress,
            losses,
        })
    }

    async fn start_server(&mut self, slot: &str, build: &str) -> Result<()> {
        self.servers.remove(slot);
        let port = self
            .ports
            .get(slot)
            .with_context(|| format!("`{slot}` is not a slot"))?;
        let origin = self.application.origin(self.envoy.address());
        let dir = self.dir.path();
        let mut command = self
            .application
            .server(dir, &origin, build, port.number())?;
        if let Some(cdn) = &self.cdn {
            let port = cdn.address().port();
            command.env("STATIC_ORIGIN", format!("http://static.test:{port}"));
        }
        let log = dir.join(format!("{slot}.log"));
        let mut server = Process::start("the server", command, &log, Group::Shared)?;
        eventually(START, "the server listens", async || {
            if server.ended()?.is_none() {
                TcpStream::connect(port.address()).await?;
            }
            Ok(())
        })
        .await?;
        server.check()?;
        self.servers.insert(slot.to_owned(), server);
        Ok(())
    }

    async fn start_client(&mut self, traffic: Traffic) -> Result<()> {
        let origin = self.application.origin(self.envoy.address());
        let command = self.application.client(self.dir.path(), &origin, traffic)?;
        let log = self.dir.path().join("client.log");
        let client =
            self.client
                .insert(Process::start("the client", command, &log, Group::Shared)?);
        eventually(START, "the stable build serves a client", async || {
            let is_served = Losses::count(client.log().lines()).succeeded > 0;
            ensure!(is_served || client.ended()?.is_some(), client.log_tail());
            Ok(())
        })
        .await?;
        client.check()
    }

    /// A line for each action of a client.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn client_log(&self) -> Result<String> {
        Ok(fs::read_to_string(self.dir.path().join("client.log"))?)
    }

    fn check(&mut self) -> Result<()> {
        self.controller.process().check()?;
        self.envoy.process().check()?;
        self.servers
            .values_mut()
            .chain(&mut self.client)
            .try_for_each(Process::check)
    }

    async fn is_held(&self) -> Result<bool> {
        let release = self
            .controller
            .json(&format!("/v1/services/{SERVICE}"))
            .await?;
        let findings = release
            .pointer("/judgement/findings")
            .and_then(Value::as_array);
        let mut levels = findings
            .into_iter()
            .flatten()
            .filter_map(|finding| finding.get("level"));
        Ok(levels.any(|level| level != "clear" && level != "watch"))
    }

    /// Runs a command against its controller.
    ///
    /// # Errors
    /// When the program does not start.
    pub async fn ombre(&self, arguments: &[&str]) -> Result<Output> {
        let mut command = self.controller.cli(arguments)?;
        Ok(spawn_blocking(move || command.output()).await??)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Promoted => "promoted",
            Self::RolledBack => "rolled back",
            Self::Inconclusive => "inconclusive",
            Self::Held => "held",
            Self::Undecided => "undecided",
        })
    }
}

impl fmt::Display for Shipment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} after {:.0} s, and clients lost {}",
            self.verdict, self.seconds, self.losses
        )?;
        self.explanation
            .lines()
            .try_for_each(|line| write!(f, "\n    {line}"))
    }
}
