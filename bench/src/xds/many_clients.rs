//! Measures one controller with many clients, which subscribe to everything over delta xDS like Envoys,
//! each on its own connection: the time until all have the first resources, and a change, and what that
//! costs the controller in memory and CPU time.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use ombre_tests::controller::{self, Controller};
use ombre_tests::envoy::{CANARY, STABLE};
use ombre_tests::feed;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::process::Group;
use ombre_xds::snapshot::Type;
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::client::{self, LISTENER, Received};
use crate::changes::policy;
use crate::table::Table;
use crate::{cpu, memory};

const MB: f64 = 1e6;
/// A thousand clients need at most this long to connect.
const DEADLINE: Duration = Duration::from_secs(120);

type Responses = UnboundedReceiver<Received>;

/// The controller and its policy.
struct Served {
    controller: Controller,
    routes: usize,
    dir: tempfile::TempDir,
}

/// The measurements.
pub(crate) struct Measured {
    pub(crate) table: Table,
    clients: usize,
    routes: usize,
    /// Memory of the controller, in MB.
    alone: f64,
    connected: f64,
    changed: f64,
    peak: f64,
    /// CPU time of the controller for one change.
    decisions_cpu: Duration,
}

/// Measures `clients` clients under a policy with `routes` routes, with `changes` changes of each kind.
pub(crate) async fn measure(clients: usize, routes: usize, changes: usize) -> Result<Measured> {
    let mut served = Served::start(routes).await?;
    let pid = served.controller.process().id();
    let alone = memory::of(pid)? / MB;
    let mut table = Table::default();

    let (sender, mut responses) = unbounded_channel();
    let mut tasks = JoinSet::new();
    let start = Instant::now();
    for number in 0..clients {
        tasks.spawn(client::run(
            served.controller.xds_socket(),
            number,
            sender.clone(),
        ));
    }
    drop(sender);
    let mut missing = clients * Type::ALL.len();
    let mut last = start;
    while missing > 0 {
        let response = receive(&mut responses, &mut tasks).await?;
        // A client can receive endpoints twice.
        missing -= usize::from(response.first);
        last = response.when;
    }
    table.add(
        format!("{clients} clients connect -> all have everything"),
        vec![last - start],
    );
    let connected = memory::of(pid)? / MB;

    let mut change = Change::default();
    let before = cpu::of(pid)?;
    for number in 1..=changes {
        let command = json!({ "set_weight": number % 100 });
        let start = Instant::now();
        let (status, text) = served.controller.command("shop", command).await?;
        ensure!(status == 200, "{status}: {text}");
        change
            .wait(start, clients, Type::Extension, &mut responses, &mut tasks)
            .await?;
    }
    let decisions_cpu = cpu::of(pid)?.saturating_sub(before) / u32::try_from(changes)?.max(1);
    change.report("share set", "ECDS", &mut table);

    let mut change = Change::default();
    for number in 1..=changes {
        let start = Instant::now();
        served.save(if number % 2 == 0 { STABLE } else { CANARY })?;
        change
            .wait(start, clients, Type::Route, &mut responses, &mut tasks)
            .await?;
    }
    change.report("file saved", "RDS", &mut table);
    Ok(Measured {
        table,
        clients,
        routes,
        alone,
        connected,
        changed: memory::of(pid)? / MB,
        peak: memory::peak(pid)? / MB,
        decisions_cpu,
    })
}

/// The times until the first and until the last client received a change.
#[derive(Default)]
struct Change {
    first: Vec<Duration>,
    all: Vec<Duration>,
    spread: Vec<Duration>,
}

impl Change {
    async fn wait(
        &mut self,
        start: Instant,
        clients: usize,
        kind: Type,
        responses: &mut Responses,
        tasks: &mut JoinSet<Result<()>>,
    ) -> Result<()> {
        let (mut first, mut last, mut missing) = (None, start, clients);
        while missing > 0 {
            let response = receive(responses, tasks).await?;
            if response.kind != kind {
                continue;
            }
            let when = response.when;
            first = Some(first.map_or(when, |first: Instant| first.min(when)));
            last = last.max(when);
            missing -= 1;
        }
        let first = first.unwrap_or(start);
        self.first.push(first.saturating_duration_since(start));
        self.all.push(last - start);
        self.spread.push(last - first);
        Ok(())
    }

    fn report(self, what: &str, kind: &str, table: &mut Table) {
        table.add(
            format!("{kind}: {what} -> the first client has it"),
            self.first,
        );
        table.add(format!("{kind}: {what} -> all have it"), self.all);
        table.add(
            format!("{kind}: from the first client to the last"),
            self.spread,
        );
    }
}

async fn receive(responses: &mut Responses, tasks: &mut JoinSet<Result<()>>) -> Result<Received> {
    tokio::select! {
        response = timeout(DEADLINE, responses.recv()) => {
            response.context("a client received nothing")?.context("all clients ended")
        }
        Some(ended) = tasks.join_next() => {
            ended??;
            bail!("a client ended")
        }
    }
}

impl Served {
    async fn start(routes: usize) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("policy.yaml");
        std::fs::write(&file, text(routes, STABLE))?;
        let mut controller = Controller::start(controller::Settings {
            policy: file,
            dir: dir.path().to_path_buf(),
            program: None,
            // No server listens there: the clients have no admin interface.
            envoy_admin: "http://127.0.0.1:1".to_owned(),
            arguments: feed::serving()?,
            environment: Vec::new(),
            group: Group::Shared,
        })?;
        controller.healthy().await?;
        eventually(SOON, "the policy is in force", async || {
            controller.document("policy").await
        })
        .await?;
        Ok(Self {
            controller,
            routes,
            dir,
        })
    }

    fn save(&self, default: &str) -> Result<()> {
        let draft = self.dir.path().join("policy.draft");
        std::fs::write(&draft, text(self.routes, default))?;
        std::fs::rename(&draft, self.dir.path().join("policy.yaml"))?;
        Ok(())
    }
}

fn text(routes: usize, default: &str) -> String {
    // No request is sent to this address.
    let unused = SocketAddr::from(([127, 0, 0, 1], 1));
    policy(routes, 0)
        + &feed::clusters(&[(STABLE, unused), (CANARY, unused)])
        + "listeners:\n"
        + &feed::listener(LISTENER, unused, default, SOON)
}

impl Measured {
    /// The results as Markdown.
    pub(crate) fn markdown(&self) -> String {
        let mut text = format!(
            "{} clients, {} routes\n\n{}\n",
            self.clients,
            self.routes,
            self.table.markdown()
        );
        writeln!(
            text,
            "Controller: {:.1} MB alone, {:.1} MB with all clients ({:.0} KB each), {:.1} MB after the changes, {:.1} MB at most; {:.1} ms of CPU time for new decisions.",
            self.alone,
            self.connected,
            self.each(),
            self.changed,
            self.peak,
            self.decisions_cpu.as_secs_f64() * 1e3,
        )
        .ok();
        text
    }

    /// The results as JSON.
    pub(crate) fn json(&self) -> Value {
        json!({
            "clients": self.clients, "routes": self.routes, "times": self.table.json(),
            "controller_mb": { "alone": self.alone, "connected": self.connected, "changed": self.changed, "most": self.peak },
            "kb_per_client": self.each(), "decisions_cpu_s": self.decisions_cpu.as_secs_f64(),
        })
    }

    fn each(&self) -> f64 {
        (self.connected - self.alone) * 1e3 / self.clients.max(1) as f64
    }
}
