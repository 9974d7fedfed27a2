//! One Envoy on its way from a plain configuration through `ombre init` to a release.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::controller::{Controller, Settings};
use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::process::Group;
use ombre_tests::release::LONG;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::clients::{Clients, Outcome, Request};
use super::tables::{Split, Tables, address};

/// Clusters without a route, whose names suggest no service. Each service gets one as its candidate.
pub(super) const SPARE_CLUSTERS: [&str; 7] = ["ash", "birch", "cedar", "elm", "fir", "oak", "yew"];
const LISTENERS: [&str; 2] = ["first", "second"];
const ADOPTED: &str = "ombre-envoy.yaml";

pub(super) struct World {
    seed: u64,
    envoy: Envoy,
    dir: TempDir,
    _second: Port,
    tables: Tables,
    original: String,
    clients: Clients,
    before: Vec<(Request, Outcome)>,
    /// What the first `init` printed.
    report: Value,
}

impl World {
    /// Starts the plain Envoy, and records how it routes.
    pub(super) async fn start(seed: u64, clusters: &[Value]) -> Result<Self> {
        let (dir, ports, second) = (tempfile::tempdir()?, Listeners::free()?, Port::free()?);
        let mut tables = Tables::new(seed);
        let listeners = [
            tables.listener(LISTENERS[0], ports.traffic.number()),
            tables.listener(LISTENERS[1], second.number()),
        ];
        let config = json!({
            "admin": { "address": address(ports.admin.number()) },
            "static_resources": { "listeners": listeners, "clusters": clusters },
        });
        let original = if seed.is_multiple_of(3) {
            format!("{config:#}")
        } else {
            serde_saphyr::to_string(&config)?
        };
        let mut envoy = Envoy::with_config(original.clone(), ports, dir.path())?;
        envoy.ready().await?;
        let mut clients = Clients::new([envoy.address(), second.address()])?;
        Ok(Self {
            seed,
            before: clients.round().await?,
            envoy,
            dir,
            _second: second,
            tables,
            original,
            clients,
            report: Value::Null,
        })
    }

    /// Runs `init`, and restarts Envoy on its output.
    pub(super) async fn adopt(&mut self) -> Result<()> {
        let admin = self.envoy.admin().to_string();
        let mut arguments = vec!["--local-socket", "run/delivery.sock"];
        if self.reads_admin() {
            arguments.extend(["--envoy-admin", &admin]);
        } else {
            arguments.extend(["--envoy-config", "envoy.yaml"]);
        }
        self.report = self.init(&arguments)?;
        self.restart().await
    }

    pub(super) async fn serve(&self) -> Result<Controller> {
        let mut controller = Controller::start(Settings {
            program: None,
            policy: self.dir.path().join("policy.yaml"),
            dir: self.dir.path().to_owned(),
            envoy_admin: String::new(),
            arguments: Vec::new(),
            environment: Vec::new(),
            group: Group::Shared,
        })?;
        controller.healthy().await?;
        follows(&controller).await?;
        Ok(controller)
    }

    /// The same denials, the same routes, and the same cluster or the same shares.
    pub(super) async fn routes_as_before(&mut self, controller: Option<&Controller>) -> Result<()> {
        let (mut sampled, rerouting) = (BTreeMap::new(), self.rerouting_listeners()?);
        let after = self.clients.round().await?;
        for ((request, was), (_, mut now)) in self.before.iter().zip(after) {
            let split = self.tables.splits.get(&was.route);
            if let Some(split) = split.filter(|_| !was.cluster.is_empty()) {
                // Without a policy, the routes of a service lead to its stable version only.
                let keeps_weights = controller.is_some() && !rerouting.contains(&request.listener)
                    || self.is_left(was);
                let possible = if keeps_weights || controller.is_some() {
                    split
                } else {
                    &split[..1]
                };
                ensure!(
                    possible.iter().any(|(cluster, _)| *cluster == now.cluster),
                    "{request:?}: {was:?}, now {now:?}"
                );
                now.cluster.clone_from(&was.cluster);
                if keeps_weights {
                    sampled.insert(&was.route, (*request, *split));
                }
            }
            ensure!(now == *was, "{request:?}: {was:?}, now {now:?}");
        }
        for (route, (request, split)) in sampled {
            let sample = self.clients.are_split(request, split).await;
            sample.with_context(|| route.clone())?;
        }
        Ok(())
    }

    pub(super) fn passes_doctor(&self, controller: &Controller) -> Result<()> {
        let admin = self.envoy.admin().to_string();
        let doctor = controller.cli(&["doctor", "--envoy-admin", &admin]);
        let doctor = doctor?.output()?;
        let found = String::from_utf8_lossy(&doctor.stdout);
        ensure!(doctor.status.success(), "{found}");
        Ok(())
    }

    /// Returns the number of requests whose candidate the rollback has taken away.
    pub(super) async fn roll_back(&mut self, controller: &Controller) -> Result<usize> {
        let mut rollback = controller.cli(&["rollback", "*", "--reason", "test"])?;
        rollback.output()?;
        follows(controller).await?;
        let mut checked = 0;
        for (request, was) in &self.before {
            let split = self.tables.splits.get(&was.route);
            let split = split.filter(|_| was.status == 200 && !self.is_left(was));
            if let Some([.., (candidate, _)]) = split {
                for _ in 0..4 {
                    let now = self.clients.ask(*request).await?;
                    ensure!(
                        now.status == 200 && now.cluster != *candidate,
                        "{request:?}: {now:?}"
                    );
                }
                checked += 1;
            }
        }
        Ok(checked)
    }

    /// Gives every service a new version at 100%. Returns the number of requests that follow.
    pub(super) async fn release(&mut self) -> Result<usize> {
        let mut policy = self.parsed("policy.yaml")?;
        let mut candidates = BTreeMap::new();
        let services = policy["services"].as_array_mut().context("no services")?;
        for (service, spare) in services.iter_mut().zip(SPARE_CLUSTERS) {
            let versions = service["versions"].as_array_mut().context("no versions")?;
            for version in &*versions {
                candidates.insert(version["cluster"].to_string(), spare);
            }
            versions.push(json!({ "name": "next", "cluster": spare }));
            service["rollout"] = json!({ "candidate": "next", "weight": 100 });
            service["allow"] = json!(["unreachable_version"]);
            let fields = service.as_object_mut().context("no service")?;
            fields.retain(|name, _| !name.starts_with("experiment"));
        }
        let text = serde_saphyr::to_string(&policy)?;
        fs::write(self.dir.path().join("policy.yaml"), text)?;
        self.init(&["--envoy-config", ADOPTED])?;
        fs::remove_dir_all(self.dir.path().join("state"))?;
        self.restart().await?;
        let controller = self.serve().await?;
        self.passes_doctor(&controller)?;

        let (mut followed, rerouting) = (0, self.rerouting_listeners()?);
        let after = self.clients.round().await?;
        for ((request, was), (_, now)) in self.before.iter().zip(after) {
            let mut expected = was.clone();
            if !was.cluster.is_empty() {
                let candidate = candidates.get(&json!(was.cluster).to_string());
                if candidate.is_some_and(|candidate| *candidate == now.cluster) {
                    followed += 1;
                } else {
                    ensure!(
                        self.is_left(was) || rerouting.contains(&request.listener),
                        "`init` has not said why {request:?} does not follow: {was:?}, now {now:?}"
                    );
                }
                expected.cluster.clone_from(&now.cluster);
            }
            ensure!(now == expected, "{request:?}: {was:?}, now {now:?}");
        }
        Ok(followed)
    }

    /// `--remove` gives back the original, in which only adopted weights have become the stable cluster.
    pub(super) fn removal_restores(&self) -> Result<()> {
        let report = self.init(&["--envoy-config", ADOPTED, "--remove"])?;
        let path = report["envoy"].as_str().context("no file")?;
        let removed = fs::read_to_string(self.dir.path().join(path))?;
        // A dump has Envoy's spelling of each field.
        if self.reads_admin() {
            ensure!(!removed.contains("ombre"), "{removed}");
            return Ok(());
        }
        let mut expected: Value = serde_saphyr::from_str(&self.original)?;
        if self.settle_weights(&mut expected) == 0 {
            ensure!(removed == self.original, "{removed}\nwas {}", self.original);
        }
        let removed: Value = serde_saphyr::from_str(&removed)?;
        ensure!(removed == expected, "{removed}\nexpected {expected}");
        Ok(())
    }

    /// Leads the adopted routes with weights to their stable cluster, and returns their number.
    fn settle_weights(&self, value: &mut Value) -> usize {
        if let Some(split) = self.adopted_split(value) {
            value["route"] = json!({ "cluster": split[0].0 });
            return 1;
        }
        let inner = match value {
            Value::Array(items) => {
                items.retain(|route| {
                    self.adopted_split(route).is_none()
                        || route["match"]["runtime_fraction"].is_null()
                });
                Vec::from_iter(items)
            }
            Value::Object(fields) => Vec::from_iter(fields.values_mut()),
            _ => Vec::new(),
        };
        inner
            .into_iter()
            .map(|inner| self.settle_weights(inner))
            .sum()
    }

    fn adopted_split(&self, route: &Value) -> Option<Split> {
        let name = route["response_headers_to_add"][0]["header"]["value"].as_str()?;
        self.tables
            .splits
            .get(name)
            .copied()
            .filter(|_| !self.is_named(name))
    }

    /// Whether `init` has left the route of this outcome to Envoy.
    fn is_left(&self, outcome: &Outcome) -> bool {
        self.is_named(&outcome.route)
    }

    fn is_named(&self, route: &str) -> bool {
        let mut left = texts(&self.report["left_to_envoy"]);
        left.any(|text| text.starts_with(route))
    }

    /// The listeners in which a filter can select another route after ombre has run, or was disabled. `init` must have
    /// said so.
    fn rerouting_listeners(&self) -> Result<Vec<usize>> {
        let (adopted, mut found) = (self.parsed(ADOPTED)?, Vec::new());
        for (number, chain) in self.tables.chains.iter().enumerate() {
            let start = format!("in listener `{}` some routes disable", LISTENERS[number]);
            let is_named = texts(&self.report["notes"]).any(|note| note.starts_with(&start));
            if is_named && chain.iter().any(|filter| filter.clears_route_cache) {
                found.push(number);
            }
            let listener = &adopted["static_resources"]["listeners"][number];
            let filters =
                &listener["filter_chains"][0]["filters"][0]["typed_config"]["http_filters"];
            let filters = filters.as_array().context("no filters")?.iter();
            let mut filters = filters.filter(|filter| filter["name"] != "select_route");
            let place = filters.position(|filter| filter["name"] == "ombre");
            let later = &chain[place.unwrap_or(chain.len())..];
            let Some(next) = later.first() else {
                continue;
            };
            let names = [LISTENERS[number], &next.name].map(|name| format!("`{name}`"));
            let notes = &self.report["notes"];
            ensure!(
                texts(notes).any(|note| names.iter().all(|name| note.contains(name))),
                "no note has {names:?}: {notes}"
            );
            if later.iter().any(|filter| filter.clears_route_cache) {
                found.push(number);
            }
        }
        Ok(found)
    }

    const fn reads_admin(&self) -> bool {
        self.seed % 3 == 1
    }

    fn init(&self, arguments: &[&str]) -> Result<Value> {
        let mut init = Command::new(binaries::ombre()?);
        init.current_dir(&self.dir).args(["init", "-o", "json"]);
        let output = init.args(arguments).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{errors}");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    async fn restart(&mut self) -> Result<()> {
        let adopted = fs::read_to_string(self.dir.path().join(ADOPTED))?;
        self.envoy.restart_with(&adopted)?;
        self.envoy.ready().await?;
        self.clients.reconnect()
    }

    fn parsed(&self, file: &str) -> Result<Value> {
        let text = fs::read_to_string(self.dir.path().join(file))?;
        Ok(serde_saphyr::from_str(&text)?)
    }
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

async fn follows(controller: &Controller) -> Result<()> {
    eventually(LONG, "Envoy follows", async || {
        let listed = controller.json("/v1/envoys").await?;
        ensure!(
            listed["envoys"][0]["runs"] == "what was decided last",
            "{listed:#}"
        );
        Ok(())
    })
    .await
}
