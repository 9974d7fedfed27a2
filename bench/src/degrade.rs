//! Measures how soon the stable version takes over from a failing v2 with `degrade_to`, and how soon v2 has its requests
//! back. Every run of every fault is a service of its own behind one Envoy, and they all run at once.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use ombre_tests::standing::{
    Clients, Exchange, Gateway, GatewaySettings, ServiceSettings, V2_PATH,
};
use ombre_tests::upstream::Faults;
use serde::Serialize;
use serde_json::json;
use tokio::time::{sleep, sleep_until};

use crate::report;
use crate::requests::Effort;

/// The requests of a second for v2, and those of the stable version's own users.
const RATE: u32 = 20;
const STABLE_RATE: u32 = 5;
/// v2 has its usual errors and latency for this long before the fault.
const HEALTHY: Duration = Duration::from_secs(300);
const USUAL_ERRORS: f64 = 0.003;
const USUAL_DELAY_MS: u64 = 20;
/// The repair comes this long after the fault, or after the move if that is later.
const BROKEN: Duration = Duration::from_secs(60);
/// The longest wait for a move, and the time that is watched after a repair.
const WATCHED: Duration = Duration::from_secs(180);
/// The time that a dead v2 is watched after the move.
const DEAD: Duration = Duration::from_secs(600);
/// The runs begin this far apart, so that their faults meet the controller's ticks at different moments.
const STAGGER: Duration = Duration::from_millis(370);

const FAULTS: [Fault; 5] = [
    Fault::new("fails everything", 1.0, USUAL_DELAY_MS),
    Fault::new("fails 5%", 0.05, USUAL_DELAY_MS),
    Fault::new("takes 900 ms", USUAL_ERRORS, 900),
    Fault {
        policy: "degrade: { score: { qps: { full: 20 } } }",
        ..Fault::new("exceeds the score: 3% fail, and all take 700 ms", 0.03, 700)
    },
    Fault {
        is_repaired: false,
        ..Fault::new("stays dead", 1.0, USUAL_DELAY_MS)
    },
];

#[derive(Clone, Copy)]
struct Fault {
    name: &'static str,
    errors: f64,
    delay_ms: u64,
    /// Further fields of the service.
    policy: &'static str,
    is_repaired: bool,
}

/// What the clients of v2 saw in one run. Times are in seconds.
#[derive(Default, Serialize)]
struct Run {
    fault: &'static str,
    /// The requests that were moved while v2 was healthy.
    moved_early: usize,
    /// From the fault until the stable version serves a second's worth of requests in a row.
    takeover: Option<f64>,
    /// From the repair to the last moved request.
    recovery: Option<f64>,
    /// The percentage of requests that fail after the move, if v2 stays dead.
    failed: Option<f64>,
}

impl Fault {
    const fn new(name: &'static str, errors: f64, delay_ms: u64) -> Self {
        Self {
            name,
            errors,
            delay_ms,
            policy: "{}",
            is_repaired: true,
        }
    }
}

pub(crate) async fn measure(effort: Effort) -> Result<()> {
    let faults = FAULTS.iter().cycle().take(FAULTS.len() * effort.of(3, 1));
    let faults = Vec::from_iter((1..).zip(faults));
    let services = faults.iter().map(|(number, fault)| {
        let service = ServiceSettings::new(&service_name(*number));
        service.with_degrade_to().with(fault.policy)
    });
    let runs = GatewaySettings::new(services).run(async |gateway| {
        let runs = faults.iter().map(|(number, it)| run(gateway, *number, it));
        try_join_all(runs).await
    });
    let runs = runs.await?;
    let text = markdown(&runs);
    print!("{text}");
    report::write("degrade", &text, &json!(runs))
}

fn service_name(number: u32) -> String {
    format!("shop{number}")
}

async fn run(gateway: &Gateway, number: u32, fault: &Fault) -> Result<Run> {
    let service = gateway.service(&service_name(number))?;
    let set_faults = |fail, delay_ms| {
        service.v2.set_faults(Faults {
            fail,
            delay_ms,
            seed: Some(number.into()),
            ..Faults::default()
        });
        Instant::now()
    };
    sleep(STAGGER * number).await;
    let begun = set_faults(USUAL_ERRORS, USUAL_DELAY_MS);
    let address = gateway.envoy.address();
    let _others = Clients::start(address, service.get("/cart"), STABLE_RATE);
    let clients = Clients::start(address, service.get(V2_PATH), RATE);
    sleep(HEALTHY).await;
    let mut run = Run {
        fault: fault.name,
        moved_early: clients.since(begun).into_iter().filter(is_moved).count(),
        ..Run::default()
    };

    let broken = set_faults(fault.errors, fault.delay_ms);
    let Some(moved) = takeover(&clients, broken).await else {
        return Ok(run);
    };
    run.takeover = Some((moved - broken).as_secs_f64());
    eprintln!("v2 {}: moved after {:.1?}", fault.name, moved - broken);
    if fault.is_repaired {
        sleep_until((broken + BROKEN).into()).await;
        run.recovery = recovery(&clients, set_faults(USUAL_ERRORS, USUAL_DELAY_MS)).await;
        eprintln!("v2 {}: back after {:.1?} s", fault.name, run.recovery);
    } else {
        sleep_until((moved + DEAD).into()).await;
        let exchanges = clients.since(moved);
        ensure!(!exchanges.is_empty(), "no request has ended");
        let failed = exchanges.iter().filter(|it| !it.is_ok).count();
        run.failed = Some(100.0 * failed as f64 / exchanges.len() as f64);
    }
    Ok(run)
}

fn is_moved(exchange: &Exchange) -> bool {
    exchange.is_from("home")
}

/// When the first of a second's worth of moved requests in a row was sent.
async fn takeover(clients: &Clients, broken: Instant) -> Option<Instant> {
    // A slow request to v2 ends after later ones that were moved, so only settled requests count.
    const SETTLED: Duration = Duration::from_secs(2);
    while broken.elapsed() < WATCHED {
        sleep(SETTLED).await;
        let mut exchanges = clients.since(broken);
        exchanges.retain(|it| it.sent.elapsed() >= SETTLED);
        let mut seconds = exchanges.windows(RATE as usize);
        if let Some([first, ..]) = seconds.find(|second| second.iter().all(is_moved)) {
            return Some(first.sent);
        }
    }
    None
}

/// `None` if requests are still moved at the end of the watch.
async fn recovery(clients: &Clients, repaired: Instant) -> Option<f64> {
    const CALM: Duration = Duration::from_secs(20);
    sleep(WATCHED).await;
    let last = clients.since(repaired).into_iter().rfind(is_moved);
    let last = last.map_or(repaired, |it| it.sent);
    (last.elapsed() >= CALM).then(|| (last - repaired).as_secs_f64())
}

fn markdown(runs: &[Run]) -> String {
    let mut text = String::from(
        "| v2 | v1 serves after, s | v2 is back after its repair, s | failed after the move, % |\n| --- | --- | --- | --- |\n",
    );
    for fault in FAULTS {
        let each = |figure: fn(&Run) -> Option<f64>, decimals: usize| {
            let own = runs.iter().filter(|run| run.fault == fault.name);
            let shown = |run| figure(run).map_or("never".into(), |it| format!("{it:.decimals$}"));
            Vec::from_iter(own.map(shown)).join(", ")
        };
        let (recovery, failed) = match fault.is_repaired {
            true => (each(|run| run.recovery, 0), String::new()),
            false => (String::new(), each(|run| run.failed, 2)),
        };
        let (name, takeover) = (fault.name, each(|run| run.takeover, 1));
        writeln!(text, "| {name} | {takeover} | {recovery} | {failed} |").ok();
    }
    let early: usize = runs.iter().map(|run| run.moved_early).sum();
    text + &format!("\n{early} requests were moved before the faults.\n")
}
