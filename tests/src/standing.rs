//! Services whose second API version stands beside the stable one, behind one Envoy. Each has its own host name and
//! upstreams, so several stories can run side by side.

mod clients;
mod config;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::client::{Answer, Ask, ask};
use crate::controller::{self, Controller};
use crate::envoy::{self, Config, Envoy, Launcher, Listeners};
use crate::feed::{self, Feed};
use crate::poll::eventually;
use crate::process::Group;
use crate::release::{IGNORING_LATENCY, LONG};
use crate::settle::settle;
use crate::upstream::Upstream;
use crate::{binaries, module};
pub use clients::{Clients, Exchange};

/// A path that asks for v2.
pub const V2_PATH: &str = "/api/v2/cart";

/// A service with the policy of `ombre init --canary` and a v2, which clients ask for by `Accept` or the path.
#[derive(Clone, Debug)]
pub struct ServiceSettings {
    name: String,
    has_slots: bool,
    has_degrade_to: bool,
    fields: Vec<String>,
}

/// What a gateway starts with.
#[derive(Clone, Debug)]
pub struct GatewaySettings {
    /// Its services.
    pub services: Vec<ServiceSettings>,
    /// The source of Envoy's configuration.
    pub feed: Feed,
    /// The build of the filter.
    pub filter: FilterKind,
    /// Another release's `ombre.wasm` or `libombre.so`, for an Envoy with a configuration file.
    pub filter_file: Option<PathBuf>,
    /// Another release's controller.
    pub program: Option<PathBuf>,
    /// Further arguments of the controller.
    pub arguments: Vec<String>,
    /// Envoy's worker threads.
    pub workers: u32,
}

/// The upstreams of a service.
#[derive(Debug)]
pub struct Service {
    /// Its name, which is also its host name.
    pub name: String,
    /// The slot `home`, or `v1` in a service without slots.
    pub stable: Upstream,
    /// The slot `canary`.
    pub canary: Upstream,
    /// The second API version.
    pub v2: Upstream,
}

/// A running Envoy with its controller and services. Dropping it kills its programs.
#[derive(Debug)]
pub struct Gateway {
    /// Envoy.
    pub envoy: Envoy,
    /// The controller.
    pub controller: Controller,
    services: Vec<Service>,
    dir: TempDir,
}

impl ServiceSettings {
    /// With the slots `home` and `canary`, and without `degrade_to`.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            has_slots: true,
            has_degrade_to: false,
            fields: Vec::new(),
        }
    }

    /// Only `v1`, `v2` and `degrade: {}`.
    #[must_use]
    pub const fn without_slots(mut self) -> Self {
        self.has_slots = false;
        self
    }

    /// Gives v2 `degrade_to: stable`.
    #[must_use]
    pub const fn with_degrade_to(mut self) -> Self {
        self.has_degrade_to = true;
        self
    }

    /// For a story that is not about latency, which a busy machine adds to any version at random.
    #[must_use]
    pub fn ignoring_latency(self) -> Self {
        self.with(&format!("degrade: {{ {IGNORING_LATENCY} }}"))
    }

    /// Merges YAML into the service. `null` removes a field.
    #[must_use]
    pub fn with(mut self, fields: &str) -> Self {
        self.fields.push(fields.to_owned());
        self
    }
}

impl GatewaySettings {
    /// With the filter under test, which polls, on two workers.
    pub fn new(services: impl IntoIterator<Item = ServiceSettings>) -> Self {
        Self {
            services: services.into_iter().collect(),
            feed: Feed::File,
            filter: module::default_filter(),
            filter_file: None,
            program: None,
            arguments: Vec::new(),
            workers: 2,
        }
    }

    /// Starts a gateway and hands it to `body`. When that fails, prints the logs.
    ///
    /// # Errors
    /// The error of `body`, or that a part does not start.
    pub async fn run<T>(self, body: impl AsyncFnOnce(&mut Gateway) -> Result<T>) -> Result<T> {
        let mut gateway = Gateway::start(self).await?;
        let result = body(&mut gateway).await;
        if result.is_err() {
            eprintln!("{}", gateway.controller.process().log_tail());
            eprintln!("{}", gateway.envoy.process().log_tail());
        }
        result
    }

    fn start_envoy(&self, config: String, listeners: Listeners, dir: &Path) -> Result<Envoy> {
        let mut environment = Vec::new();
        match (&self.filter_file, self.filter) {
            (None, _) => {}
            (Some(file), FilterKind::Wasm) => drop(std::fs::copy(file, dir.join("ombre.wasm"))?),
            (Some(file), FilterKind::Module) => {
                std::fs::copy(file, dir.join("libombre.so"))?;
                environment.push((module::SEARCH_PATH.to_owned(), dir.display().to_string()));
            }
        }
        let settings = envoy::Settings {
            config: Config::Bootstrap(config),
            concurrency: self.workers,
            launcher: Launcher::Program(binaries::envoy()?),
            environment,
        };
        Envoy::start(settings, listeners, dir)
    }
}

impl Service {
    /// `GET path` at its host name.
    pub fn get(&self, path: &str) -> Ask {
        Ask::get(path).host(&self.name)
    }

    async fn start(settings: &ServiceSettings) -> Result<Self> {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let stable = if settings.has_slots { "home" } else { "v1" };
        Ok(Self {
            name: settings.name.clone(),
            stable: Upstream::start(stable, any).await?,
            canary: Upstream::start("canary", any).await?,
            v2: Upstream::start("v2", any).await?,
        })
    }
}

impl Gateway {
    /// Starts one, and waits until every worker has the policy.
    ///
    /// # Errors
    /// When a part does not start.
    pub async fn start(settings: GatewaySettings) -> Result<Self> {
        let (dir, listeners) = (tempfile::tempdir()?, Listeners::free()?);
        let mut services = Vec::new();
        for service in &settings.services {
            services.push(Service::start(service).await?);
        }
        let files = config::Files {
            settings: &settings,
            services: &services,
            listeners: &listeners,
            dir: dir.path(),
        };
        files.write_policy()?;
        let mut arguments = settings.arguments.clone();
        if settings.feed != Feed::File {
            arguments.extend(feed::serving()?);
        }
        let mut controller = Controller::start(controller::Settings {
            program: settings.program.clone(),
            policy: dir.path().join(config::POLICY),
            dir: dir.path().to_owned(),
            envoy_admin: String::new(),
            arguments,
            environment: Vec::new(),
            group: Group::Shared,
        })?;
        let config = files.envoy(&controller)?;
        controller.healthy().await?;
        let mut envoy = settings.start_envoy(config, listeners, dir.path())?;
        envoy.ready().await?;
        let gateway = Self {
            envoy,
            controller,
            services,
            dir,
        };
        let first = gateway.services.first().context("there is no service")?;
        gateway.is_served_by(&first.get(V2_PATH), "v2").await?;
        Ok(gateway)
    }

    /// The service with this name.
    ///
    /// # Errors
    /// When there is none.
    pub fn service(&self, name: &str) -> Result<&Service> {
        let found = self.services.iter().find(|it| it.name == name);
        found.with_context(|| format!("there is no service {name}"))
    }

    /// The policy file.
    pub fn policy_path(&self) -> PathBuf {
        self.dir.path().join(config::POLICY)
    }

    /// [`settle`] for its Envoy.
    ///
    /// # Errors
    /// As there.
    pub async fn settle(&self) -> Result<()> {
        settle(&self.controller, &[&self.envoy]).await
    }

    /// Asks once through Envoy.
    ///
    /// # Errors
    /// When no answer comes.
    pub async fn ask(&self, request: &Ask) -> Result<Answer> {
        ask(self.envoy.address(), request).await
    }

    /// Waits until this upstream answers twenty users in a row, each on a new connection, and returns its last answer.
    ///
    /// # Errors
    /// When it does not in time.
    pub async fn is_served_by(&self, request: &Ask, upstream: &str) -> Result<Answer> {
        let answer_to = async |user: u32| {
            let request = request.clone().header("x-user-id", format!("guest-{user}"));
            let answer = self.ask(&request).await?;
            ensure!(answer.echo()?.version == upstream, answer.seen());
            Ok(answer)
        };
        eventually(LONG, &format!("{upstream} serves"), async || {
            for user in 1..20 {
                answer_to(user).await?;
            }
            answer_to(0).await
        })
        .await
    }

    /// Runs a command against its controller, and returns what it prints on both outputs.
    ///
    /// # Errors
    /// When it does not exit with 0.
    pub async fn ombre(&self, line: &str) -> Result<String> {
        let mut command = self.controller.cli(&Vec::from_iter(line.split(' ')))?;
        let output = spawn_blocking(move || command.output()).await??;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), "ombre {line}: {text}");
        Ok(text)
    }
}
