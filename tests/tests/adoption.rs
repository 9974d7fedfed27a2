//! Adopting ombre moves no request: real Envoys before and after `ombre init`, with random route tables.

#![expect(
    clippy::indexing_slicing,
    reason = "a test that cannot go on must stop"
)]

mod tables;

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ombre_tests::binaries;
use ombre_tests::client::{Ask, Connection};
use ombre_tests::controller::{Controller, Settings};
use ombre_tests::envoy::{Envoy, Listeners};
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::process::Group;
use ombre_tests::release::LONG;
use ombre_tests::upstream::Upstream;
use serde_json::{Value, json};
use tables::{CLUSTERS, ROUTE, Split, Tables, address};

const HOSTS: [&str; 4] = ["a.example.com", "b.example.com", "shop.test", "other.test"];
const PATHS: [&str; 13] = [
    "/",
    "/api",
    "/api/",
    "/api/v2",
    "/api/v2/a",
    "/api/v1/b?debug",
    "/apis",
    "/apix/a",
    "/hello.Greeter/Say",
    "/shop",
    "/shops?debug",
    "/shop/a.png",
    "/api/a.png",
];
/// For the share of one route.
const USERS: u32 = 300;

/// What a client sees, and who has served it.
#[derive(Clone, Debug, PartialEq)]
struct Outcome {
    status: u16,
    route: String,
    cluster: String,
}

/// The clients of both listeners.
struct Clients {
    connections: Vec<Connection>,
    users: u32,
}

impl Clients {
    async fn of(envoy: &Envoy, second: &Port) -> Result<Self> {
        let connections = vec![
            Connection::open(envoy.address()).await?,
            Connection::open(second.address()).await?,
        ];
        Ok(Self {
            connections,
            users: 0,
        })
    }

    /// Each request is by another user.
    async fn ask(&mut self, (listener, request): &(usize, Ask)) -> Result<Outcome> {
        self.users += 1;
        let request = request.clone().header("x-user-id", self.users.to_string());
        let answer = self.connections[*listener].ask(&request).await?;
        let echo = answer.echo().ok();
        Ok(Outcome {
            status: answer.status,
            route: echo
                .as_ref()
                .and_then(|it| it.header(ROUTE))
                .unwrap_or_default()
                .to_owned(),
            cluster: echo.map(|it| it.version).unwrap_or_default(),
        })
    }

    /// Same denials, same routes, and the same cluster or the same shares.
    async fn see_the_same(
        &mut self,
        before: &[((usize, Ask), Outcome)],
        splits: &BTreeMap<String, Split>,
    ) -> Result<()> {
        let mut sampled = BTreeMap::new();
        for (request, was) in before {
            let mut now = self.ask(request).await?;
            if let Some(split) = splits.get(&was.route) {
                ensure!(
                    split.iter().any(|(cluster, _)| *cluster == now.cluster),
                    "{request:?}: {was:?}, now {now:?}"
                );
                now.cluster.clone_from(&was.cluster);
                sampled.insert(&was.route, (request, *split));
            }
            ensure!(now == *was, "{request:?}: {was:?}, now {now:?}");
        }
        for (route, (request, split)) in sampled {
            let mut served = Vec::new();
            for _ in 0..USERS {
                served.push(self.ask(request).await?.cluster);
            }
            for (cluster, weight) in split {
                let share = *weight as f64 / split.iter().map(|it| it.1).sum::<u64>() as f64;
                let count = served.iter().filter(|it| it == cluster).count() as f64;
                let (mean, variance) = (
                    f64::from(USERS) * share,
                    f64::from(USERS) * share * (1.0 - share),
                );
                ensure!(
                    (count - mean).abs() < 5.5 * variance.sqrt(),
                    "{route}: {cluster} has {count}, not {mean}"
                );
            }
        }
        Ok(())
    }
}

fn requests() -> Vec<(usize, Ask)> {
    let asks = HOSTS
        .iter()
        .flat_map(|host| PATHS.map(|path| Ask::get(path).host(host)));
    let asks = asks.flat_map(|ask| {
        // Asking for a version or a color moves nobody either.
        let staff = ask
            .clone()
            .header("x-staff", "1")
            .header("x-api-version", "v2");
        [
            ask,
            staff
                .clone()
                .header("x-beta", "1")
                .header("x-envoy-traffic-color", "canary"),
            staff,
        ]
    });
    asks.flat_map(|ask| [(0, ask.clone()), (1, ask)]).collect()
}

fn init(dir: &Path, source: &[&str]) -> Result<Value> {
    let mut init = Command::new(binaries::ombre()?);
    init.current_dir(dir)
        .args(["init", "-o", "json", "--local-socket", "run/delivery.sock"]);
    let output = init.args(source).output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(serde_json::from_slice(&output.stdout)?)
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

/// Returns the number of requests whose candidate a rollback has taken away.
async fn adopt(seed: u64, clusters: &[Value]) -> Result<usize> {
    let (dir, listeners, second) = (tempfile::tempdir()?, Listeners::free()?, Port::free()?);
    let mut tables = Tables::new(seed);
    let config = json!({
        "admin": { "address": address(listeners.admin.number()) },
        "static_resources": {
            "listeners": [tables.listener("first", listeners.traffic.number()), tables.listener("second", second.number())],
            "clusters": clusters,
        },
    });
    let text = if seed.is_multiple_of(3) {
        format!("{config:#}")
    } else {
        serde_saphyr::to_string(&config)?
    };
    let mut envoy = Envoy::with_config(text, listeners, dir.path())?;
    envoy.ready().await?;
    let (mut clients, mut before) = (Clients::of(&envoy, &second).await?, Vec::new());
    for request in requests() {
        let outcome = clients.ask(&request).await?;
        before.push((request, outcome));
    }

    let admin = envoy.admin().to_string();
    let source = if seed % 3 == 1 {
        ["--envoy-admin", &admin]
    } else {
        ["--envoy-config", "envoy.yaml"]
    };
    let written = init(dir.path(), &source)?;
    ensure!(written["notes"] == json!([]), "{}", written["notes"]);
    envoy.restart_with(&fs::read_to_string(dir.path().join("ombre-envoy.yaml"))?)?;
    envoy.ready().await?;
    let mut clients = Clients::of(&envoy, &second).await?;
    clients
        .see_the_same(&before, &tables.splits)
        .await
        .context("without a controller")?;

    let mut controller = Controller::start(Settings {
        program: None,
        policy: dir.path().join("policy.yaml"),
        dir: dir.path().to_owned(),
        envoy_admin: String::new(),
        arguments: Vec::new(),
        environment: Vec::new(),
        group: Group::Shared,
    })?;
    controller.healthy().await?;
    follows(&controller).await?;
    clients
        .see_the_same(&before, &tables.splits)
        .await
        .context("with a controller")?;
    let doctor = controller
        .cli(&["doctor", "--envoy-admin", &admin])?
        .output()?;
    ensure!(
        doctor.status.success(),
        "{}",
        String::from_utf8_lossy(&doctor.stdout)
    );

    controller
        .cli(&["rollback", "*", "--reason", "test"])?
        .output()?;
    follows(&controller).await?;
    let (left, mut checked) = (written["left_to_envoy"].as_array().context("no list")?, 0);
    for (request, was) in &before {
        let is_left = left
            .iter()
            .any(|it| it.as_str().is_some_and(|it| it.starts_with(&was.route)));
        if let Some([.., (candidate, _)]) = tables.splits.get(&was.route).filter(|_| !is_left) {
            for _ in 0..4 {
                let now = clients.ask(request).await?;
                ensure!(
                    now.status == 200 && now.cluster != *candidate,
                    "after a rollback: {request:?}: {now:?}"
                );
            }
            checked += 1;
        }
    }
    Ok(checked)
}

async fn adopt_all(seeds: Range<u64>) -> Result<()> {
    let (mut upstreams, mut clusters) = (Vec::new(), Vec::new());
    for name in CLUSTERS {
        let upstream = Upstream::start(name, ([127, 0, 0, 1], 0).into()).await?;
        let endpoint = json!({ "endpoint": { "address": address(upstream.address().port()) } });
        clusters.push(json!({ "name": name, "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": [endpoint] }] } }));
        upstreams.push(upstream);
    }
    let mut rolled_back = 0;
    for seed in seeds {
        rolled_back += adopt(seed, &clusters)
            .await
            .with_context(|| format!("seed {seed}"))?;
    }
    ensure!(rolled_back > 0, "no route with weights was taken over");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn init_moves_no_request() -> Result<()> {
    adopt_all(0..1).await
}

mod long {
    #[tokio::test(flavor = "multi_thread")]
    async fn init_moves_no_request_of_many_tables() -> anyhow::Result<()> {
        super::adopt_all(1..40).await
    }
}
