//! Measures the time from a saved policy file until every Envoy worker decides by it. Also measures the
//! part of that time after the controller has published the policy: this program has a long poll of its
//! own, which shows when that was.
//!
//! Each worker gets about one request per millisecond on its own connection. That is the resolution.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use ombre_tests::client::{Ask, Connection};
use ombre_tests::feed::Feed;
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::stack::{PROBE, Setup, Stack};
use serde_json::json;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::cpu;
use crate::table::Table;

const REQUEST_INTERVAL: Duration = Duration::from_millis(1);
/// Longer than a tick of the kernel, which counts CPU time.
const IDLE: Duration = Duration::from_millis(15);

/// What is compared.
pub(crate) enum Pair {
    /// The module with wasm.
    Filters,
    /// This build of the controller with another one.
    Controllers(PathBuf),
}

/// One Envoy with its controller, and the times that its changes took.
struct Timed<'a> {
    stack: &'a mut Stack,
    workers: Vec<Connection>,
    publications: UnboundedReceiver<Instant>,
    _poller: JoinSet<Result<()>>,
    saved: Vec<Duration>,
    sent: Vec<Duration>,
}

/// Measures `edits` changes of a policy with `routes` routes, on Envoys that get the policy by `feed`. The two of a
/// pair take turns, so that other load on the machine affects both alike.
pub(crate) async fn measure(
    pair: &Pair,
    feed: Feed,
    routes: usize,
    edits: usize,
    table: &mut Table,
) -> Result<()> {
    let fed = match feed {
        Feed::File => "",
        Feed::Sotw => ", xDS",
        Feed::Delta => ", delta xDS",
    };
    let setup = Setup::new(&policy(routes, 0)).feed(feed);
    let [(first_name, first), (second_name, second)] = match pair {
        Pair::Filters => FilterKind::ALL.map(|it| (it.name(), setup.clone().filter(it))),
        Pair::Controllers(other) => [
            ("other build", setup.clone().program(other.clone())),
            ("this build", setup),
        ],
    };
    let mut compare = async |first: &mut Stack, second: &mut Stack| {
        let mut both = [Timed::start(first).await?, Timed::start(second).await?];
        for edit in 1..=edits as u64 {
            for timed in &mut both {
                timed.change(&policy(routes, edit)).await?;
                timed.until_idle().await?;
                // Pauses of different lengths, so that the changes do not synchronise with any timer.
                sleep(Duration::from_millis(edit * 7 % 50)).await;
            }
        }
        let [first, second] = &both;
        let compared = format!(
            "file saved -> every worker, {routes} routes{fed}, {second_name} / {first_name}"
        );
        table.add_ratio(&compared, &second.saved, &first.saved);
        for (name, timed) in [first_name, second_name].into_iter().zip(both) {
            let end = format!("every worker, {routes} routes{fed}, {name}");
            table.add(format!("file saved -> {end}"), timed.saved);
            table.add(format!("controller -> {end}"), timed.sent);
        }
        Ok(())
    };
    first
        .run(async |first| {
            second
                .run(async |second| compare(first, second).await)
                .await
        })
        .await
}

impl<'a> Timed<'a> {
    async fn start(stack: &'a mut Stack) -> Result<Self> {
        let (arrivals, mut publications) = unbounded_channel();
        let mut poller = JoinSet::new();
        poller.spawn(long_poll(stack.controller.local_socket(), arrivals));
        // The first answer is the policy that is already active, not a change.
        publications.recv().await.context("the long poll ended")?;
        Ok(Self {
            workers: stack.envoy.worker_connections().await?,
            stack,
            publications,
            _poller: poller,
            saved: Vec::new(),
            sent: Vec::new(),
        })
    }

    /// After a change the controller compares the policies for its history. That must not slow the other one of the pair.
    async fn until_idle(&mut self) -> Result<()> {
        let controller = self.stack.controller.process().id();
        eventually(SOON, "the controller is idle", async || {
            let before = cpu::of(controller)?;
            sleep(IDLE).await;
            let used = cpu::of(controller)?.saturating_sub(before);
            ensure!(used < IDLE / 10, "it works");
            Ok(())
        })
        .await
    }

    async fn change(&mut self, policy: &str) -> Result<()> {
        let start = Instant::now();
        self.stack.save_policy(policy)?;
        let mut asking = JoinSet::new();
        for worker in self.workers.drain(..) {
            asking.spawn(decides(worker, self.stack.probe_route()));
        }
        let mut last = start;
        while let Some(worker) = asking.join_next().await {
            let (worker, decided) = worker??;
            last = last.max(decided);
            self.workers.push(worker);
        }
        let publication = timeout(SOON, self.publications.recv()).await;
        let published = publication?.context("the long poll ended")?;
        self.saved.push(last - start);
        // A worker can have the policy before this program's own poll is answered. That counts as zero.
        self.sent.push(last.saturating_duration_since(published));
        Ok(())
    }
}

/// Sends requests until one is decided by the route `due`, and returns when that was.
async fn decides(mut worker: Connection, due: String) -> Result<(Connection, Instant)> {
    let probe = Ask::get(PROBE);
    let start = Instant::now();
    loop {
        let answer = worker.ask(&probe).await?;
        let now = Instant::now();
        if answer.decision("route") == Some(due.as_str()) {
            return Ok((worker, now));
        }
        ensure!(now - start < SOON, "a worker never decided by {due}");
        sleep(REQUEST_INTERVAL).await;
    }
}

/// Long-polls for policies, and sends the time at which each one arrives.
async fn long_poll(controller: PathBuf, arrivals: UnboundedSender<Instant>) -> Result<()> {
    let http = ombre_tests::http::local_client(&controller)?;
    let mut after = 0;
    while !arrivals.is_closed() {
        let request = http.post("http://controller/v1/delivery/policy");
        let answer = request.json(&json!({ "after": after })).send().await?;
        let now = Instant::now();
        if answer.status().as_u16() != 200 {
            continue;
        }
        let revision = answer.headers().get("x-ombre-revision");
        let revision = revision.context("an answer without `x-ombre-revision`")?;
        after = revision.to_str()?.parse::<u64>()?;
        answer.bytes().await?;
        arrivals.send(now).ok();
    }
    Ok(())
}

pub(crate) fn policy(routes: usize, edit: u64) -> String {
    let mut text = "apiVersion: ombre/v1\nservices:\n  - name: shop\n    routes:\n".to_owned();
    for number in 0..routes {
        writeln!(
            text,
            "      - {{ name: r{number}, path: \"/shop/p{number}/{{id}}\" }}"
        )
        .ok();
    }
    write!(
        text,
        "    versions:\n      - {{ name: v1, cluster: demo_v1, build_id: b{edit} }}\n      \
         - {{ name: v2, cluster: demo_v2 }}\n    default: v1\n    \
         unit: [{{ header: x-user-id }}]\n    rollout: {{ candidate: v2, weight: 0 }}\n"
    )
    .ok();
    text
}
