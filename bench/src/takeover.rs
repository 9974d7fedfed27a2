//! Measures how long a change delays other requests. Each Envoy worker gets about one request per
//! millisecond while policies and decisions are pushed, and the slowest answer is the delay. The report
//! also has the time that the workers were busy, from their own histograms, and Envoy's memory.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use ombre_tests::client::{Ask, Connection};
use ombre_tests::poll::SOON;
use ombre_tests::release::command;
use ombre_tests::stack::{Setup, Stack};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::changes::policy;
use crate::table::Table;
use crate::{memory, report};

const SIZES: [usize; 4] = [10, 1_000, 10_000, 100_000];
/// How often Envoy updates its histograms, in both example files.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
const PACE: Duration = Duration::from_millis(1);
/// How long requests are watched after new decisions. After a new policy, they are watched until every
/// worker decides by it.
const WATCHED: Duration = Duration::from_millis(200);

/// The times that the workers measured, in milliseconds: the median and the slowest.
struct Busy {
    median: f64,
    slowest: f64,
}

/// The measurements under a policy of one size.
struct Row {
    filter: FilterKind,
    routes: usize,
    /// Bytes of the policy's document.
    document: usize,
    policy: Busy,
    decisions: Busy,
    /// Memory of Envoy, in MB.
    memory: f64,
}

/// The start and the duration of each request.
type Waits = Vec<(Instant, Duration)>;

/// Measures all sizes, with `pushed` pushes of each kind.
pub(crate) async fn measure(pushed: u64) -> Result<()> {
    let (mut table, mut rows) = (Table::default(), Vec::new());
    for routes in SIZES {
        for filter in FilterKind::ALL {
            let setup = Setup::new(&policy(routes, 0)).filter(filter);
            let run =
                setup.run(async |stack| pushes(stack, filter, routes, pushed, &mut table).await);
            rows.push(run.await?);
        }
    }
    let mut text = "| filter | routes | document, bytes | policy p50 / longest, ms | decisions p50 / longest, ms | memory of Envoy, MB |\n\
        | --- | --- | --- | --- | --- | --- |\n"
        .to_owned();
    for row in &rows {
        writeln!(
            text,
            "| {} | {} | {} | {:.2} / {:.2} | {:.3} / {:.3} | {:.0} |",
            row.filter.name(),
            row.routes,
            row.document,
            row.policy.median,
            row.policy.slowest,
            row.decisions.median,
            row.decisions.slowest,
            row.memory
        )?;
    }
    text.push_str(
        "\nThe longest time that a request waited during each push (quiet: without a push)\n\n",
    );
    println!("{text}{table}");
    text.push_str(&table.markdown());
    let rows: Vec<Value> = rows.iter().map(Row::json).collect();
    report::write(
        "takeover",
        &text,
        &json!({ "workers": rows, "waited": table.json() }),
    )
}

async fn pushes(
    stack: &mut Stack,
    filter: FilterKind,
    routes: usize,
    pushed: u64,
    table: &mut Table,
) -> Result<Row> {
    let (stop, stopped) = watch::channel(false);
    let mut probes = JoinSet::new();
    for worker in stack.envoy.worker_connections().await? {
        probes.spawn(probe(worker, stopped.clone()));
    }
    let mut windows: BTreeMap<&str, Vec<(Instant, Instant)>> = BTreeMap::new();
    for _ in 0..pushed {
        let start = Instant::now();
        sleep(WATCHED).await;
        windows
            .entry("quiet")
            .or_default()
            .push((start, Instant::now()));
    }
    for edit in 1..=pushed {
        let mut before = revision(stack, "policy").await?;
        stack.save_policy(&policy(routes, edit))?;
        // Until the policy is published, the controller is busy on the same two cores.
        let deadline = Instant::now() + SOON;
        while Instant::now() < deadline {
            let now = revision(stack, "policy").await?;
            if now != std::mem::replace(&mut before, now) {
                break;
            }
            sleep(PACE).await;
        }
        let start = Instant::now();
        stack.in_force().await?;
        windows
            .entry("policy")
            .or_default()
            .push((start, Instant::now()));
        sleep(WATCHED).await;
    }
    for edit in 1..=pushed {
        let share = edit.to_string().parse::<f64>()?;
        let start = Instant::now();
        command(stack, json!({ "set_weight": share })).await?;
        sleep(WATCHED).await;
        windows
            .entry("decisions")
            .or_default()
            .push((start, Instant::now()));
    }
    stop.send_replace(true);
    let mut waits = Waits::new();
    while let Some(probe) = probes.join_next().await {
        waits.extend(probe??);
    }
    for (name, starts) in windows {
        let slowest = starts.iter().map(|(start, end)| {
            // Start a few milliseconds early, because the controller publishes a change before it reports
            // it.
            let watched = *start - Duration::from_millis(20)..*end;
            let within = waits.iter().filter(|(start, _)| watched.contains(start));
            within.map(|(_, wait)| *wait).max().unwrap_or_default()
        });
        table.add(
            format!("{name}, {routes} routes, {}", filter.name()),
            slowest.collect(),
        );
    }
    sleep(2 * FLUSH_INTERVAL).await;
    Ok(Row {
        filter,
        routes,
        document: document(stack).await?,
        policy: busy(stack, "policy").await?,
        decisions: busy(stack, "decisions").await?,
        memory: memory::of(stack.envoy.process().id())? / 1e6,
    })
}

async fn probe(mut worker: Connection, stopped: watch::Receiver<bool>) -> Result<Waits> {
    let page = Ask::get("/shop/p1/x");
    let mut waits = Waits::new();
    while !*stopped.borrow() {
        let start = Instant::now();
        let answer = worker.ask(&page).await?;
        ensure!(answer.status == 200, "{}", answer.seen());
        waits.push((start, start.elapsed()));
        sleep(PACE).await;
    }
    Ok(waits)
}

async fn revision(stack: &Stack, kind: &str) -> Result<u64> {
    let status = stack.controller.json("/v1/status").await?;
    let revision = status.pointer(&format!("/{kind}/revision"));
    let revision = revision.and_then(Value::as_u64);
    revision.context("the status has no revision")
}

/// Reads the histogram, which is as old as its last flush.
async fn busy(stack: &Stack, kind: &str) -> Result<Busy> {
    let name = format!("wasmcustom.ombre_{kind}_take_microseconds");
    let text = stack.envoy.histogram(&name).await?;
    let of = |percentile: &str| {
        let from = text.split_once(&format!(" {percentile}("))?.1;
        let (_, all) = from.split_once(')')?.0.split_once(',')?;
        all.parse::<f64>().ok()
    };
    let (median, slowest) = of("P50").zip(of("P100")).context(text.clone())?;
    ensure!(slowest.is_finite(), "nothing in `{name}`");
    Ok(Busy {
        median: median / 1e3,
        slowest: slowest / 1e3,
    })
}

async fn document(stack: &Stack) -> Result<usize> {
    Ok(stack.controller.document("policy").await?.len())
}

impl Row {
    fn json(&self) -> Value {
        let busy = |busy: &Busy| json!({ "p50_ms": busy.median, "max_ms": busy.slowest });
        json!({
            "filter": self.filter, "routes": self.routes, "document_bytes": self.document, "policy": busy(&self.policy),
            "decisions": busy(&self.decisions), "envoy_mb": self.memory,
        })
    }
}
