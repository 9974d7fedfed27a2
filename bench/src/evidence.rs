//! Measures what Envoys that report outcomes or push statistics cost the controller, by their number and that of their
//! clusters. Five are real, and the others only send evidence and poll.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_release::settings::EvidenceSource::{self, Filter, Statistics};
use ombre_tests::controller::Controller;
use ombre_tests::poll::eventually;
use ombre_tests::postgres::Postgres;
use ombre_tests::several::{another_controller, database};
use ombre_tests::simulated::{SimulatedEnvoy, Simulation};
use ombre_tests::stack::{Setup, Stack};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::ticks::tick_metric;
use crate::{cpu, memory, report};

/// Of several controllers, those that follow get the Envoys that are not real.
const SIZES: [Size; 10] = [
    Size::new(Statistics, 1, 5, 1),
    Size::new(Statistics, 1, 100, 1),
    Size::new(Statistics, 1, 100, 50),
    Size::new(Statistics, 1, 100, 500),
    Size::new(Filter, 1, 15, 5),
    Size::new(Filter, 1, 15, 50),
    Size::new(Filter, 1, 105, 5),
    Size::new(Filter, 1, 100, 500),
    Size::new(Statistics, 3, 100, 50),
    Size::new(Filter, 3, 100, 50),
];
/// So many services have a running release.
const RELEASES: usize = 50;
/// Requests a second of each cluster at each Envoy.
const RATE: u64 = 10;
/// Envoys that are real.
const REAL: usize = 5;
const FLUSH: Duration = Duration::from_secs(1);
/// Until all are seen.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Serialize)]
struct Size {
    source: EvidenceSource,
    controllers: usize,
    envoys: usize,
    /// Each has two clusters.
    services: usize,
}

struct Measured {
    size: Size,
    /// The controller's share of a core.
    cpu: f64,
    /// Its memory in bytes, before the Envoys came and with them.
    memory: [f64; 2],
    /// The mean time of a tick in seconds, and how many took longer than one.
    ticks: [f64; 2],
    /// The rows by which controllers report to the leader, and their bytes.
    reports: [f64; 2],
}

impl Size {
    const fn new(
        source: EvidenceSource,
        controllers: usize,
        envoys: usize,
        services: usize,
    ) -> Self {
        Self {
            source,
            controllers,
            envoys,
            services,
        }
    }
}

/// Measures each size for this time.
pub(crate) async fn measure(time: Duration) -> Result<()> {
    let mut all = Vec::new();
    for size in SIZES {
        let database = (size.controllers > 1).then(database).transpose()?;
        let store = database.as_ref().map(|it| format!("--store={}", it.url()));
        let setup = Setup::new(&policy(size))
            .unbound()
            .admin(String::new())
            .arguments(store.as_deref().as_slice());
        let setup = match size.source {
            Filter => setup,
            Statistics => setup.statistics(),
        };
        let measured = setup.run(async |stack| {
            let mut followers = Vec::new();
            for number in 1..size.controllers {
                followers
                    .push(another_controller(stack, &number.to_string(), store.as_slice()).await?);
            }
            measure_one(stack, &followers, database.as_ref(), size, time).await
        });
        all.push(measured.await?);
    }
    let text = markdown(&all);
    print!("{text}");
    report::write("evidence", &text, &all.iter().map(Measured::json).collect())
}

fn policy(size: Size) -> String {
    let mut text = "apiVersion: ombre/v1\nservices:\n".to_owned();
    let release = format!(
        ", rollout: {{ candidate: v2, weight: 50, ramp: manual }}, degrade: {{ evidence: {{ source: {} }} }}",
        json!(size.source)
    );
    for service in 0..size.services {
        let release = if service < RELEASES { &*release } else { "" };
        let versions =
            format!("{{ name: v1, cluster: {service}_v1 }}, {{ name: v2, cluster: {service}_v2 }}");
        writeln!(
            text,
            "  - {{ name: s{service}, routes: [{{ name: r{service}, path: \"/{service}/{{*rest}}\" }}], versions: [{versions}], default: v1, unit: [{{ header: x-user-id }}]{release} }}"
        )
        .ok();
    }
    text
}

async fn measure_one(
    stack: &mut Stack,
    followers: &[Controller],
    database: Option<&Postgres>,
    size: Size,
    time: Duration,
) -> Result<Measured> {
    let Size {
        envoys, services, ..
    } = size;
    let pid = stack.controller.process().id();
    let before = memory::of(pid)?;
    let mut real = Vec::new();
    for number in 2..=REAL.min(envoys) {
        real.push(stack.another_envoy(&format!("real-{number}"), &[]).await?);
    }
    let clusters = (0..services).flat_map(|service| [1, 2].map(|it| format!("{service}_v{it}")));
    let simulation = Simulation {
        clusters: clusters.map(|name| (name, RATE, 0)).collect(),
        flush: Some(FLUSH),
    };
    let released: Vec<String> = (0..services.min(RELEASES))
        .map(|it| format!("s{it}"))
        .collect();
    let mut turns = followers.iter().cycle();
    let mut simulated = Vec::new();
    for number in REAL..envoys {
        let name = format!("simulated-{number}");
        let socket = turns.next().unwrap_or(&stack.controller).local_socket();
        simulated.push(match size.source {
            Filter => SimulatedEnvoy::reporting(&socket, &name, &released, RATE),
            Statistics => SimulatedEnvoy::start(&socket, &name, &simulation),
        });
        // Real ones do not start at the same moment either.
        sleep(FLUSH / 100).await;
    }
    eventually(PATIENCE, "every Envoy is seen", async || {
        let now = stack.controller.json("/v1/services").await?;
        let source = now.get("sources").and_then(|all| all.as_array()?.last());
        let seen = source.and_then(|source| source.get("proxies")?.as_u64());
        ensure!(seen == Some(envoys as u64), "{seen:?} of {envoys}");
        Ok(())
    })
    .await?;
    let (used, begun) = (cpu::of(pid)?, Instant::now());
    sleep(time).await;
    let used = cpu::of(pid)?.saturating_sub(used);
    let cpu = used.as_secs_f64() / begun.elapsed().as_secs_f64();
    for envoy in &mut simulated {
        envoy.check().await?;
    }
    let reports = |what: &str| {
        database.map_or(Ok(0.0), |it| {
            it.number(&format!("SELECT {what} FROM reports"))
        })
    };
    Ok(Measured {
        size,
        ticks: ticks(&stack.controller).await?,
        reports: [reports("COUNT(*)")?, reports("SUM(length(body))")?],
        cpu,
        memory: [before, memory::of(pid)?],
    })
}

async fn ticks(controller: &Controller) -> Result<[f64; 2]> {
    let (_, page) = controller.text("/metrics").await?;
    let value = |suffix| tick_metric(&page, suffix);
    let count = value("count")?;
    Ok([value("sum")? / count, count - value("bucket{le=\"1.0\"}")?])
}

fn markdown(all: &[Measured]) -> String {
    let mut text = "| source | controllers | Envoys | clusters of each | controller's CPU, % of a core | for one Envoy and second, µs | memory, MB | for one Envoy, KB | mean tick, ms | ticks above 1 s | rows of reports | their KB |\n| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |\n".to_owned();
    for it in all {
        let [before, with] = it.memory;
        let ([tick, late], [rows, bytes]) = (it.ticks, it.reports);
        writeln!(
            text,
            "| {:?} | {} | {} | {} | {:.1} | {:.0} | {:.1} | {:.0} | {:.1} | {late} | {rows} | {:.0} |",
            it.size.source,
            it.size.controllers,
            it.size.envoys,
            2 * it.size.services,
            it.cpu * 100.0,
            it.cpu * 1e6 / it.size.envoys as f64,
            with / 1e6,
            (with - before) / 1e3 / it.size.envoys as f64,
            tick * 1e3,
            bytes / 1e3,
        )
        .ok();
    }
    text
}

impl Measured {
    fn json(&self) -> Value {
        json!({ "size": self.size, "ticks": self.ticks, "reports": self.reports, "cpu": self.cpu, "memory": self.memory })
    }
}
