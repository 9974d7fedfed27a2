//! A user's directory with an Envoy configuration, and the Envoy, the controller and the upstreams around it.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Ask, Connection};
use ombre_tests::controller::{Controller, Settings};
use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::poll::eventually;
use ombre_tests::process::Group;
use ombre_tests::promoter::Promoter;
use ombre_tests::release::LONG;
use ombre_tests::settle::settle;
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};
use tempfile::TempDir;

pub(super) const USERS: usize = 60;
const TYPES: &str = "type.googleapis.com/envoy.extensions.filters";

pub(super) struct Site {
    envoy: Option<Envoy>,
    controller: Option<Controller>,
    listeners: Option<Listeners>,
    pub(super) traffic: SocketAddr,
    pub(super) admin: SocketAddr,
    pub(super) upstreams: Vec<Upstream>,
    dir: TempDir,
}

pub(super) fn address(address: SocketAddr) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": address.port() } })
}

pub(super) fn filter(name: &str, kind: &str, mut config: Value) -> Value {
    config["@type"] = json!(format!("{TYPES}.http.{name}.v3.{kind}"));
    json!({ "name": name, "typed_config": config })
}

/// `manager` has the routes, and the filters before the router.
pub(super) fn listener(at: SocketAddr, mut manager: Value) -> Value {
    let mut filters = manager["http_filters"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    filters.push(filter("router", "Router", json!({})));
    manager["http_filters"] = filters.into();
    manager["stat_prefix"] = json!("traffic");
    manager["@type"] = json!(format!(
        "{TYPES}.network.http_connection_manager.v3.HttpConnectionManager"
    ));
    json!({ "name": format!("on-{}", at.port()), "address": address(at), "filter_chains": [{ "filters": [{ "name": "http", "typed_config": manager }] }] })
}

pub(super) fn table(routes: &Value) -> Value {
    json!({ "name": "all", "virtual_hosts": [{ "name": "all", "domains": ["*"], "routes": routes }] })
}

pub(super) fn route(prefix: &str, cluster: &str) -> Value {
    json!({ "match": { "prefix": prefix }, "route": { "cluster": cluster } })
}

impl Site {
    /// With an upstream for each cluster, which answers with that name.
    pub(super) async fn new(clusters: &[&str]) -> Result<Self> {
        let (listeners, mut upstreams) = (Listeners::free()?, Vec::new());
        for name in clusters {
            upstreams.push(Upstream::start(name, ([127, 0, 0, 1], 0).into()).await?);
        }
        let site = Self {
            envoy: None,
            controller: None,
            traffic: listeners.traffic.address(),
            admin: listeners.admin.address(),
            listeners: Some(listeners),
            upstreams,
            dir: tempfile::tempdir()?,
        };
        fs::create_dir(site.path(""))?;
        Ok(site)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("site").join(name)
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.dir.path().join("run/delivery.sock")
    }

    pub(super) fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.path(name)).context(name.to_owned())
    }

    pub(super) fn write(&self, name: &str, value: &Value) -> Result<()> {
        Ok(fs::write(self.path(name), serde_saphyr::to_string(value)?)?)
    }

    /// By a rename, so that the controller never reads half a policy.
    pub(super) fn edit(&self, name: &str, old: &str, new: &str) -> Result<()> {
        let text = self.read(name)?;
        ensure!(text.contains(old), "no {old:?} in {text}");
        fs::write(self.path("next"), text.replacen(old, new, 1))?;
        Ok(fs::rename(self.path("next"), self.path(name))?)
    }

    pub(super) fn clusters(&self) -> Vec<Value> {
        let cluster = |upstream: &Upstream| {
            let (name, endpoint) = (
                upstream.version(),
                json!({ "endpoint": { "address": address(upstream.address()) } }),
            );
            json!({ "name": name, "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": [endpoint] }] } })
        };
        self.upstreams.iter().map(cluster).collect()
    }

    /// Writes `envoy.yaml`.
    pub(super) fn configure(&self, listeners: &[Value]) -> Result<()> {
        let resources = json!({ "listeners": listeners, "clusters": self.clusters() });
        self.write(
            "envoy.yaml",
            &json!({ "admin": { "address": address(self.admin) }, "static_resources": resources }),
        )
    }

    /// The error has what `ombre` has printed.
    pub(super) fn init(&self, file: &str, options: &[&str]) -> Result<Value> {
        let mut init = Command::new(binaries::ombre()?);
        init.current_dir(self.path(""))
            .args(["init", "-o", "json", "--envoy-config", file]);
        let output = init
            .args(options)
            .arg("--local-socket")
            .arg(self.socket())
            .output()?;
        ensure!(
            output.status.success(),
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Writes an `envoy.yaml` with these routes.
    pub(super) fn route(&self, routes: &Value) -> Result<()> {
        self.configure(&[listener(
            self.traffic,
            json!({ "route_config": table(routes) }),
        )])
    }

    /// Checks that `init` fails with this text, and writes nothing.
    pub(super) fn refuses(&self, options: &[&str], expected: &str) -> Result<()> {
        let files = || {
            let paths = fs::read_dir(self.path(""))?
                .flatten()
                .map(|entry| entry.path());
            anyhow::Ok(BTreeMap::from_iter(
                paths.map(|path| (path.clone(), fs::read(path).ok())),
            ))
        };
        let before = files()?;
        let error = self
            .init("envoy.yaml", options)
            .err()
            .context(expected.to_owned())?;
        ensure!(error.to_string().contains(expected), "{error}");
        ensure!(files()? == before, "files have changed: {error}");
        Ok(())
    }

    pub(super) fn controller(&self) -> Result<&Controller> {
        self.controller.as_ref().context("no controller")
    }

    /// Envoy's resident memory, in bytes.
    pub(super) fn envoy_memory(&mut self) -> Result<u64> {
        self.envoy.as_mut().context("no Envoy")?.process().memory()
    }

    pub(super) fn promoter(&self, service: &str) -> Result<Promoter> {
        Promoter::start(self.controller()?, service)
    }

    pub(super) async fn settle(&self) -> Result<()> {
        let envoy = self.envoy.as_ref().context("no Envoy")?;
        settle(self.controller()?, &[envoy]).await
    }

    /// Runs a command that ends with this code, and prints this text.
    pub(super) fn prints(&self, line: &str, code: i32, expected: &str) -> Result<()> {
        let output = self
            .controller()?
            .cli(&Vec::from_iter(line.split(' ')))?
            .output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(
            output.status.code() == Some(code) && text.contains(expected),
            "{line}: {text}"
        );
        Ok(())
    }

    pub(super) async fn doctor(&self, code: i32, expected: &str) -> Result<()> {
        let line = format!("doctor --envoy-admin {}", self.admin);
        eventually(LONG, expected, async || self.prints(&line, code, expected)).await
    }

    /// Starts Envoy, or starts it again.
    pub(super) async fn run_envoy(&mut self, file: impl AsRef<Path>) -> Result<()> {
        let text = fs::read_to_string(self.path("").join(file))?;
        match self.listeners.take() {
            Some(listeners) => {
                self.envoy = Some(Envoy::with_config(text, listeners, self.dir.path())?)
            }
            None => self
                .envoy
                .as_mut()
                .context("no Envoy")?
                .restart_with(&text)?,
        }
        self.envoy.as_mut().context("no Envoy")?.ready().await
    }

    pub(super) async fn restart_envoy_with(&mut self, variable: &str, value: &str) -> Result<()> {
        self.envoy
            .as_mut()
            .context("no Envoy")?
            .set_variable(variable, value);
        self.run_envoy("ombre-envoy.yaml").await
    }

    /// Ends Envoy as a service manager does.
    pub(super) async fn terminate_envoy(&mut self) -> Result<()> {
        let process = self.envoy.as_mut().context("no Envoy")?.process();
        let status = process.terminate(LONG).await?;
        ensure!(status.success(), "{status}: {}", process.log_tail());
        Ok(())
    }

    pub(super) async fn serve(&mut self) -> Result<()> {
        self.serve_with(Vec::new()).await
    }

    pub(super) async fn serve_with(&mut self, arguments: Vec<String>) -> Result<()> {
        self.start_controller(None, arguments).await
    }

    pub(super) async fn serve_program(&mut self, program: PathBuf) -> Result<()> {
        self.start_controller(Some(program), Vec::new()).await
    }

    async fn start_controller(
        &mut self,
        program: Option<PathBuf>,
        arguments: Vec<String>,
    ) -> Result<()> {
        let controller = Controller::start(Settings {
            program,
            policy: self.path("policy.yaml"),
            dir: self.dir.path().to_owned(),
            envoy_admin: String::new(),
            arguments,
            environment: Vec::new(),
            group: Group::Shared,
        })?;
        self.controller.insert(controller).healthy().await
    }

    pub(super) fn stop_controller(&mut self) -> Result<()> {
        self.controller.take().context("no controller")?.kill()
    }

    pub(super) fn ombre(&self, arguments: &[&str]) -> Result<()> {
        let output = self
            .controller
            .as_ref()
            .context("no controller")?
            .cli(arguments)?
            .output()?;
        ensure!(output.status.success(), "{arguments:?}: {output:?}");
        Ok(())
    }

    /// Waits until exactly these clusters serve the users, and returns that of each.
    pub(super) async fn is_served_by(&self, ask: &Ask, clusters: &[&str]) -> Result<Vec<String>> {
        served_by(self.traffic, ask, clusters).await
    }
}

async fn served_by(listener: SocketAddr, ask: &Ask, clusters: &[&str]) -> Result<Vec<String>> {
    eventually(LONG, "the clusters serve", async || {
        let served = served(listener, ask).await?;
        let mut counts = BTreeMap::<&str, usize>::new();
        served
            .iter()
            .for_each(|cluster| *counts.entry(cluster).or_default() += 1);
        ensure!(
            counts.keys().eq(clusters),
            "{ask:?}: {counts:?}, not {clusters:?}"
        );
        Ok(served)
    })
    .await
}

/// The cluster of each user, or the status of a refusal.
pub(super) async fn served(listener: SocketAddr, ask: &Ask) -> Result<Vec<String>> {
    let (mut connection, mut served) = (Connection::open(listener).await?, Vec::new());
    for user in 0..USERS {
        let answer = connection
            .ask(&ask.clone().header("x-user-id", user.to_string()))
            .await?;
        served.push(
            answer
                .echo()
                .map_or_else(|_| answer.status.to_string(), |echo| echo.version),
        );
    }
    Ok(served)
}
