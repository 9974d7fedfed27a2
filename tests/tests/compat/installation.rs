//! A controller, an Envoy and upstreams. The controller gets only flags that every release has, and only relative paths,
//! so that its directory can be archived.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::ports::Port;
use ombre_tests::postgres::Postgres;
use ombre_tests::process::{Group, Process};
use ombre_tests::upstream::{Faults, Upstream};
use ombre_tests::{access, binaries, http, previous};
use serde_json::Value;
use tempfile::TempDir;

use super::fixtures::{self, DUMP, output};

/// The filter in a release's configurations.
pub(super) const WASM: &str = "target/ombre.wasm";
/// Only the upstream of `demo_v1` fails this path.
pub(super) const BROKEN_AT_HOME: &str = "/held/broken";

pub(super) struct Installation {
    /// The controller, and commands that run beside the steps.
    pub(super) processes: Vec<Process>,
    pub(super) envoy: Envoy,
    pub(super) postgres: Option<Postgres>,
    /// An event stream, and what it has sent so far.
    pub(super) events: Option<(reqwest::Response, String)>,
    /// Files that are older come from an archive.
    pub(super) began: SystemTime,
    api: Port,
    upstreams: [Upstream; 3],
    pub(super) dir: TempDir,
}

impl Installation {
    /// Starts with the policy, state directory or dump in `dir`.
    pub(super) async fn start(dir: TempDir) -> Result<Self> {
        let config = fs::read_to_string(fixtures::root().join("envoy.yaml"))?;
        Self::start_with(dir, config, &binaries::wasm()?, "shop").await
    }

    /// Starts an Envoy that reads the `last-known` in `dir`, and no controller.
    pub(super) async fn from_last_known(dir: TempDir) -> Result<Self> {
        let config = fs::read_to_string(previous::folder().join("envoy/minimal.yaml"))?;
        Self::without_controller(dir, config, &binaries::wasm()?).await
    }

    /// Starts with this configuration of Envoy and this filter. `service` is that of `/shop/a`.
    pub(super) async fn start_with(
        dir: TempDir,
        config: String,
        filter: &Path,
        service: &str,
    ) -> Result<Self> {
        let mut started = Self::without_controller(dir, config, filter).await?;
        started.serve(service).await?;
        Ok(started)
    }

    /// Starts everything but the controller.
    async fn without_controller(dir: TempDir, config: String, filter: &Path) -> Result<Self> {
        let upstream = |version| Upstream::start(version, ([127, 0, 0, 1], 0).into());
        let upstreams = [
            upstream("v1").await?,
            upstream("v2").await?,
            upstream("v2").await?,
        ];
        upstreams[0].set_failing(BROKEN_AT_HOME);
        upstreams[2].set_faults(Faults {
            fail: 1.0,
            status: 500,
            ..Faults::default()
        });
        let (api, listeners) = (Port::free()?, Listeners::free()?);
        let mut config = completed(config);
        for (example, address) in [
            (8080, listeners.traffic.address()),
            (9901, listeners.admin.address()),
            (9001, upstreams[0].address()),
            (9002, upstreams[1].address()),
            (9003, upstreams[0].address()),
            (9004, upstreams[2].address()),
        ] {
            for end in [' ', '\n'] {
                let [from, to] =
                    [example, address.port()].map(|port| format!("port_value: {port}{end}"));
                config = config.replace(&from, &to);
            }
        }
        let config = config
            .replace(WASM, &filter.to_string_lossy())
            .replace("ombre-run", &dir.path().join("ombre-run").to_string_lossy());
        let mut started = Self {
            processes: Vec::new(),
            postgres: restored(dir.path())?,
            envoy: Envoy::with_config(config, listeners, &dir.path().join("logs"))?,
            events: None,
            began: SystemTime::now(),
            api,
            upstreams,
            dir,
        };
        started.envoy.ready().await?;
        Ok(started)
    }

    /// Starts the controller, and waits until Envoy runs its policy.
    async fn serve(&mut self, service: &str) -> Result<()> {
        let (api, admin) = (self.api.address(), self.envoy.admin());
        let mut serve = format!(
            "serve --policy policy.yaml --state-dir state --listen {api} --envoy-admin http://{admin}"
        );
        if let Some(url) = self.postgres.as_ref().map(Postgres::url) {
            output(&mut self.ombre(&format!("migrate --store {url}"))?)?;
            fs::write(self.dir.path().join("access.yaml"), access::file(&[]))?;
            serve += &format!(" --store {url} --access access.yaml");
        }
        self.spawn(&serve)?;
        eventually(SOON, "Envoy runs the policy", async || {
            self.processes.iter_mut().try_for_each(Process::check)?;
            let release = self
                .request(&format!("GET /v1/services/{service}"))?
                .send()
                .await?;
            release.error_for_status()?;
            let answer = self.ask("GET /shop/a").await?;
            ensure!(
                answer.get("version").is_some_and(Value::is_string),
                "{answer}"
            );
            Ok(())
        })
        .await
    }

    /// The upstream of the cluster `demo_v1`.
    pub(super) const fn v1(&self) -> &Upstream {
        &self.upstreams[0]
    }

    /// The upstream of the cluster `demo_v2`.
    pub(super) const fn v2(&self) -> &Upstream {
        &self.upstreams[1]
    }

    /// The upstream of the cluster `failing`.
    pub(super) const fn failing(&self) -> &Upstream {
        &self.upstreams[2]
    }

    /// Runs `ombre` in the background.
    pub(super) fn spawn(&mut self, arguments: &str) -> Result<()> {
        let log = self.dir.path().join("logs/ombre.log");
        let process = Process::start("ombre", self.ombre(arguments)?, &log, Group::Shared)?;
        self.processes.push(process);
        Ok(())
    }

    pub(super) fn ombre(&self, arguments: &str) -> Result<Command> {
        let mut command = Command::new(binaries::ombre()?);
        command.args(arguments.split_whitespace());
        command.current_dir(&self.dir).env_clear();
        command.env("OMBRE_CONTROLLER", format!("http://{}", self.api.address()));
        command.env("OMBRE_TOKEN", self.token());
        Ok(command)
    }

    /// `METHOD PATH [BODY]` as a request to the API.
    pub(super) fn request(&self, line: &str) -> Result<reqwest::RequestBuilder> {
        let mut parts = line.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let url = format!("http://{}{path}", self.api.address());
        let request = http::client()?.request(method.parse()?, url);
        let request = request.header("content-type", "application/json");
        Ok(request.bearer_auth(self.token()).body(body.to_owned()))
    }

    fn token(&self) -> String {
        access::token(&self.dir.path().join("state"))
    }
}

/// Whether `ombre serve` has this flag.
pub(super) fn serve_takes(flag: &str) -> Result<bool> {
    Ok(output(Command::new(binaries::ombre()?).args(["serve", "-h"]))?.contains(flag))
}

/// A configuration of Envoy with an admin address and all clusters of the policy.
fn completed(mut config: String) -> String {
    let address = |port| {
        format!("address: {{ socket_address: {{ address: 127.0.0.1, port_value: {port} }} }}")
    };
    for (name, port) in [
        ("demo_v1", 9001),
        ("demo_v2", 9002),
        ("healthy", 9001),
        ("failing", 9004),
    ] {
        if !config.contains(&format!("\n    - name: {name}\n")) {
            let hosts = format!(
                "[{{ lb_endpoints: [{{ endpoint: {{ {} }} }}] }}]",
                address(port)
            );
            let cluster = format!(
                "{{ name: {name}, load_assignment: {{ cluster_name: {name}, endpoints: {hosts} }} }}"
            );
            config = config.replace(
                "\n  clusters:\n",
                &format!("\n  clusters:\n    - {cluster}\n"),
            );
        }
    }
    if !config.contains("\nadmin:") {
        config += &format!("admin: {{ {} }}\n", address(9901));
    }
    config
}

/// A PostgreSQL with the dump in `dir`, if there is one.
fn restored(dir: &Path) -> Result<Option<Postgres>> {
    if !dir.join(DUMP).exists() {
        return Ok(None);
    }
    let postgres = Postgres::start()?;
    let mut psql = Command::new(binaries::postgres()?.with_file_name("psql"));
    psql.args(["-v", "ON_ERROR_STOP=1", "-f", DUMP, &postgres.url()]);
    output(psql.current_dir(dir))?;
    Ok(Some(postgres))
}
