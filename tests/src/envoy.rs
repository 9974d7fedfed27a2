//! A real Envoy on a configuration that users copy, one of `envoy/*.yaml`: its example ports and
//! paths are replaced, nothing else; or on what `ombre bootstrap` prints. Reads its statistics as
//! an operator does.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ombre_plan::filter_kind::FilterKind;
use ombre_plan::routing::LAST_KNOWN_FILE;

use crate::poll::{SOON, START, eventually};
use crate::ports::Port;
use crate::process::{Group, Process};
use crate::{binaries, client, http, module};

/// The cluster that takes everything by default.
pub const STABLE: &str = "demo_v1";
/// The cluster of the version being released.
pub const CANARY: &str = "demo_v2";

/// What an Envoy is started with.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Its configuration.
    pub config: Config,
    /// Worker threads.
    pub concurrency: u32,
    /// How Envoy is started.
    pub launcher: Launcher,
    /// Variables of its environment, beside those of the test's own.
    pub environment: Vec<(String, String)>,
}

/// Where its configuration comes from.
#[derive(Clone, Debug)]
pub enum Config {
    /// A file that users copy; what its example values are replaced by.
    Example {
        /// The configuration, as a text with the example values.
        template: String,
        /// Where the controller listens.
        controller: ControllerAddress,
        /// The upstream of [`STABLE`].
        stable: SocketAddr,
        /// The upstream of [`CANARY`].
        canary: SocketAddr,
    },
    /// The output of `ombre bootstrap`. The rest comes over xDS.
    Bootstrap(String),
}

/// Where a controller listens for Envoys.
#[derive(Clone, Debug)]
pub enum ControllerAddress {
    /// Its socket on this machine, as in the files that users copy.
    Local(PathBuf),
    /// An address for other machines.
    Network(SocketAddr),
}

/// A configuration that users copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Example {
    /// What `ombre init` makes of `envoy/plain.yaml` and the policy. Edits apply to that original.
    #[default]
    Adopted,
    /// `envoy/native.yaml`, which has the dynamic module, with [`SECRET`].
    Native,
    /// `envoy/lifecycle.yaml`: authentication, limits, CORS and errors around the filter.
    Lifecycle,
    /// `envoy/minimal.yaml` with a `node.id` and [`SECRET`].
    Specifier,
}

/// The ports of an Envoy. They are chosen before it starts, because the controller needs them too.
#[derive(Debug)]
pub struct Listeners {
    /// For clients.
    pub traffic: Port,
    /// For the operator.
    pub admin: Port,
}

/// How Envoy is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Launcher {
    /// The program itself.
    Program(PathBuf),
    /// `func-e run`, in a process group of its own, since func-e starts Envoy as its child.
    FuncE,
}

/// A running Envoy. Dropping it kills it.
#[derive(Debug)]
pub struct Envoy {
    process: Process,
    listeners: Listeners,
    settings: Settings,
    config: PathBuf,
    log: PathBuf,
    arguments: Vec<String>,
    http: reqwest::Client,
}

/// The controller's address in the files that users copy.
pub const CONTROLLER: &str = "pipe: { path: ombre-run/delivery.sock }";

const NODE: &str = "node: { id: envoy-1, cluster: ombre }\n";

/// The secret of cluster specifiers.
pub const SECRET: &str = "f3a1c97be2d04856a7b1";

impl Example {
    /// Its text, with the example values.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn template(self) -> Result<String> {
        let (name, around) = match self {
            Self::Adopted => ("envoy/plain.yaml", NODE),
            Self::Native => ("envoy/native.yaml", ""),
            Self::Lifecycle => ("envoy/lifecycle.yaml", ""),
            Self::Specifier => ("envoy/minimal.yaml", NODE),
        };
        let path = binaries::workspace().join(name);
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("`{}` cannot be read", path.display()))?;
        let socket = "pipe:\n                      path: ombre-run/delivery.sock";
        let text = text
            .replace(socket, CONTROLLER)
            .replace("replace-this-secret", SECRET);
        Ok(text + around)
    }
}

impl Listeners {
    /// Free ports.
    ///
    /// # Errors
    /// When there are none.
    pub fn free() -> Result<Self> {
        Ok(Self {
            traffic: Port::free()?,
            admin: Port::free()?,
        })
    }

    /// The address of the admin interface, for the controller.
    pub fn admin_url(&self) -> String {
        format!("http://{}", self.admin.address())
    }
}

impl Envoy {
    /// Starts one with its files in `dir`, and does not wait for it.
    ///
    /// # Errors
    /// When the configuration has no place for a setting or the program cannot be started.
    pub fn start(settings: Settings, listeners: Listeners, dir: &Path) -> Result<Self> {
        let config = dir.join("envoy.yaml");
        let log = dir.join("envoy.log");
        let text = settings.config.text(&listeners)?;
        std::fs::write(&config, text)
            .with_context(|| format!("`{}` cannot be written", config.display()))?;
        let process = settings.spawn(&config, &log, &[])?;
        Ok(Self {
            process,
            listeners,
            settings,
            config,
            log,
            arguments: Vec::new(),
            http: http::client()?,
        })
    }

    /// Starts one with this configuration and one worker. Its files are in `dir`, which is made.
    ///
    /// # Errors
    /// As [`Envoy::start`].
    pub fn with_config(config: String, listeners: Listeners, dir: &Path) -> Result<Self> {
        std::fs::create_dir_all(dir)?;
        let settings = Settings {
            config: Config::Bootstrap(config),
            concurrency: 1,
            launcher: Launcher::Program(binaries::envoy()?),
            environment: Vec::new(),
        };
        Self::start(settings, listeners, dir)
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.listeners.traffic.address()
    }

    /// Where the operator asks.
    pub fn admin(&self) -> SocketAddr {
        self.listeners.admin.address()
    }

    /// The process, for its log and its end.
    pub const fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Waits until `/ready` succeeds and the listener accepts connections.
    ///
    /// # Errors
    /// When Envoy ends or is not ready in time.
    pub async fn ready(&mut self) -> Result<()> {
        self.ready_within(START).await
    }

    pub(crate) async fn ready_within(&mut self, deadline: Duration) -> Result<()> {
        let url = format!("http://{}/ready", self.admin());
        let address = self.address();
        let Self { process, http, .. } = self;
        let asked = eventually(deadline, "Envoy is ready", async || {
            let answer = http.get(&url).timeout(Duration::from_secs(1)).send().await;
            // An Envoy that refuses its configuration ends, and need not be waited for.
            if process.ended()?.is_some() {
                return Ok(());
            }
            ensure!(answer?.status().is_success(), "Envoy is not ready");
            client::Connection::open(address).await?;
            Ok(())
        })
        .await;
        process.check()?;
        asked?;
        // Before a test counts the connections of each worker.
        eventually(SOON, "a worker accepted the connection", async || {
            let accepted: u64 = self.accepted().await?.values().sum();
            ensure!(accepted > 0, "no worker did");
            Ok(())
        })
        .await
    }

    /// Its configuration, as it was started.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn config(&self) -> Result<String> {
        Ok(std::fs::read_to_string(&self.config)?)
    }

    /// Starts another Envoy like this one, with this `node.id` and these edits of its configuration.
    ///
    /// # Errors
    /// When it does not start, or its configuration has nothing to edit.
    pub async fn another(&self, node: &str, edits: &[(&str, &str)], dir: &Path) -> Result<Self> {
        let listeners = Listeners::free()?;
        let mut config = self.config()?.replace("envoy-1", node);
        let ports = [
            (self.address(), listeners.traffic.address()),
            (self.admin(), listeners.admin.address()),
        ];
        let ports = ports.map(|(own, other)| {
            // A configuration may be JSON, or YAML with some JSON in it.
            let is_json = config.contains(&format!("port_value\": {}", own.port()));
            let key = if is_json {
                "port_value\""
            } else {
                "port_value"
            };
            let field = |address: SocketAddr| format!("{key}: {}", address.port());
            (field(own), field(other))
        });
        let ports = ports.iter().map(|(own, other)| (&**own, &**other));
        for (piece, other) in ports.chain(edits.iter().copied()) {
            ensure!(config.contains(piece), "there is no `{piece}` to edit");
            config = config.replace(piece, other);
        }
        let mut envoy = Self::with_config(config, listeners, dir)?;
        envoy.ready().await?;
        Ok(envoy)
    }

    /// Gives its next start these arguments more.
    pub fn set_arguments(&mut self, arguments: &[&str]) {
        self.arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
    }

    /// Adds a variable to the environment of its next start.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.settings
            .environment
            .push((name.to_owned(), value.to_owned()));
    }

    /// Ends it and starts it again with another configuration, on the same ports.
    ///
    /// # Errors
    /// As [`Envoy::start`].
    pub fn restart_with(&mut self, config: &str) -> Result<()> {
        std::fs::write(&self.config, config)?;
        self.restart()
    }

    /// SIGKILL.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// Starts it again after its end, on the same ports and configuration.
    ///
    /// # Errors
    /// As [`Envoy::start`].
    pub fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process = self
            .settings
            .spawn(&self.config, &self.log, &self.arguments)?;
        Ok(())
    }

    /// Counters and gauges whose names match the regular expression `filter`.
    ///
    /// # Errors
    /// When the admin interface does not answer.
    pub async fn stats(&self, filter: &str) -> Result<BTreeMap<String, u64>> {
        let url = format!("http://{}/stats", self.admin());
        let answer = self.http.get(url).query(&[("filter", filter)]).send();
        let text = answer.await?.error_for_status()?.text().await?;
        // Histograms and texts have values that are not whole numbers, and are left out.
        let lines = text.lines().filter_map(|line| line.rsplit_once(": "));
        Ok(lines
            .filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?)))
            .collect())
    }

    /// The line of one histogram: `name: P0(<last interval>,<since start>) P25(..) ..`.
    ///
    /// # Errors
    /// When there is none.
    pub async fn histogram(&self, name: &str) -> Result<String> {
        let url = format!("http://{}/stats", self.admin());
        let answer = self.http.get(url).query(&[("filter", name)]).send();
        let text = answer.await?.error_for_status()?.text().await?;
        let found = text.lines().find(|line| line.starts_with(name));
        Ok(found
            .with_context(|| format!("there is no {name}"))?
            .to_owned())
    }

    /// The sum of the counters and gauges whose names match `filter`; zero when there is none.
    ///
    /// # Errors
    /// As [`Envoy::stats`].
    pub async fn sum(&self, filter: &str) -> Result<u64> {
        Ok(self.stats(filter).await?.values().sum())
    }

    /// What moves when a VM of the filter dies or is made, or the module panics: Envoy's statistics, and its log.
    ///
    /// # Errors
    /// When there are no such statistics.
    pub async fn vms(&self) -> Result<BTreeMap<String, u64>> {
        let mut stats = self
            .stats(r"^wasm\..*(vm_reload|\.active|\.created|vm_count)|ombre_panics_total")
            .await?;
        ensure!(!stats.is_empty(), "Envoy has no statistics of a filter");
        let failures = self.process.log().matches("Function: proxy_on").count();
        stats.insert("failures in the log".to_owned(), failures as u64);
        Ok(stats)
    }

    /// One kept connection to each worker, in the workers' order.
    ///
    /// # Errors
    /// When a worker gets none of a few hundred connections.
    pub async fn worker_connections(&self) -> Result<Vec<client::Connection>> {
        let workers = self.settings.concurrency as usize;
        let mut found: BTreeMap<String, client::Connection> = BTreeMap::new();
        let mut before = self.accepted().await?;
        for _ in 0..400 {
            if found.len() == workers {
                return Ok(found.into_values().collect());
            }
            let connection = client::Connection::open(self.address()).await?;
            let after = eventually(SOON, "a worker accepted the connection", async || {
                let after = self.accepted().await?;
                ensure!(after != before, "no worker did");
                Ok(after)
            })
            .await?;
            let mut raised = after
                .iter()
                .filter(|(name, count)| before.get(*name) != Some(*count));
            if let (Some((name, _)), None) = (raised.next(), raised.next()) {
                found.entry(name.clone()).or_insert(connection);
            }
            before = after;
        }
        bail!("connections reached {} of {workers} workers", found.len())
    }

    /// Connections accepted so far by each worker of the traffic listener.
    async fn accepted(&self) -> Result<BTreeMap<String, u64>> {
        let port = self.listeners.traffic.number();
        self.stats(&format!(
            r"^listener\.127\.0\.0\.1_{port}\.worker_\d+\.downstream_cx_total$"
        ))
        .await
    }
}

impl Config {
    /// The template with this Envoy's own ports and paths. Every example value must be there:
    /// a configuration that lost one would use the port of another program.
    fn text(&self, listeners: &Listeners) -> Result<String> {
        let (template, controller, stable, canary) = match self {
            Self::Bootstrap(text) => return Ok(text.clone()),
            Self::Example {
                template,
                controller,
                stable,
                canary,
            } => (template, controller, stable, canary),
        };
        let port = |port: u16| format!("port_value: {port}");
        let wasm = binaries::wasm()?.display().to_string();
        let last_known = match controller {
            ControllerAddress::Local(socket) => socket.with_file_name(LAST_KNOWN_FILE),
            ControllerAddress::Network(_) => PathBuf::new(),
        };
        let template = &template.replace("ombre-run/last-known", &last_known.display().to_string());
        let controller = match controller {
            ControllerAddress::Local(path) => format!("pipe: {{ path: {} }}", path.display()),
            ControllerAddress::Network(address) => format!(
                "socket_address: {{ address: {}, port_value: {} }}",
                address.ip(),
                address.port()
            ),
        };
        let marks = [
            (port(8080), port(listeners.traffic.number())),
            (port(9901), port(listeners.admin.number())),
            (CONTROLLER.to_owned(), controller),
            (port(9001), port(stable.port())),
            (port(9002), port(canary.port())),
        ];
        let has_wasm =
            template.contains("- name: ombre\n") && template.contains("target/ombre.wasm");
        let mut text = match module::default_filter() {
            FilterKind::Module if has_wasm => module::in_place_of_wasm(template)?,
            _ => template.replace("target/ombre.wasm", &wasm),
        };
        for (number, (example, _)) in marks.iter().enumerate() {
            ensure!(
                text.contains(example.as_str()),
                "the configuration has no `{example}` to replace"
            );
            // In two passes, since a free port may be one of the examples.
            text = text.replace(example.as_str(), &placeholder(number));
        }
        for (number, (_, value)) in marks.iter().enumerate() {
            text = text.replace(&placeholder(number), value);
        }
        Ok(text)
    }
}

impl Settings {
    fn spawn(&self, config: &Path, log: &Path, more: &[String]) -> Result<Process> {
        let (mut command, group) = match &self.launcher {
            Launcher::Program(path) => (Command::new(path), Group::Shared),
            Launcher::FuncE => {
                let mut command = Command::new("func-e");
                command.arg("run");
                (command, Group::Own)
            }
        };
        command.arg("-c").arg(config).args(more);
        command.env(module::SEARCH_PATH, module::folder());
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        // Several Envoys run on one machine, and none is ever replaced hot.
        command.args(["--disable-hot-restart", "--log-level", "info"]);
        // By default, a test would wait up to 10 s for the access log.
        command.args(["--file-flush-interval-msec", "100"]);
        command.args(["--concurrency", &self.concurrency.to_string()]);
        Process::start("envoy", command, log, group)
    }
}

fn placeholder(number: usize) -> String {
    format!("<<ombre {number}>>")
}
