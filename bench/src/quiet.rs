//! Measures what the health of versions costs where little happens: Envoy's CPU at a rate at which every request is
//! sampled, and the controller's CPU beside idle Envoys.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ombre_plan::filter_kind::FilterKind;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::simulated::SimulatedEnvoy;
use ombre_tests::standing::{Clients, Gateway, GatewaySettings, ServiceSettings};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::requests::Effort;
use crate::requests::cases::Build;
use crate::statistics::Estimate;
use crate::{cpu, report};

const RATE: u32 = 20;
/// The CPU time is read after each such span. An idle filter reports once in it.
const WINDOW: Duration = Duration::from_secs(5);
const ENVOYS: u32 = 100;
/// The numbers of services beside the idle Envoys.
const SERVICES: [usize; 2] = [1, 50];

/// An Envoy and its controller.
struct Case {
    name: String,
    filter: FilterKind,
    gateway: Gateway,
}

pub(crate) async fn measure(effort: Effort, builds: &[Build]) -> Result<()> {
    let windows = effort.of(12, 4);
    let text = envoys(builds, windows).await? + "\n" + &controller(windows).await?;
    print!("{text}");
    report::write("quiet", &text, &json!({ "table": text }))
}

/// Runs an Envoy for each build at the same time, so that noise affects all of them alike.
async fn envoys(builds: &[Build], windows: usize) -> Result<String> {
    let mut cases = Vec::new();
    for filter in [FilterKind::Wasm, FilterKind::Module] {
        cases.push(Case::start(filter, None).await?);
        for build in builds.iter().filter(|it| it.kind() == filter) {
            cases.push(Case::start(filter, Some(build)).await?);
        }
    }
    let pids = Vec::from_iter(cases.iter_mut().map(|it| it.gateway.envoy.process().id()));
    let idle = cpu_in_windows(&pids, windows / 2).await?;
    let (begun, mut clients) = (Instant::now(), Vec::new());
    for Case { gateway, .. } in &cases {
        let request = gateway.service("shop0")?.get("/cart");
        clients.push(Clients::start(gateway.envoy.address(), request, RATE));
        // Requests that arrive together would wait for each other's caches.
        sleep(Duration::from_secs(1) / RATE / pids.len() as u32).await;
    }
    let busy = cpu_in_windows(&pids, windows).await?;
    let mut exchanges = clients.iter().flat_map(|it| it.since(begun));
    ensure!(exchanges.all(|it| it.is_ok), "requests failed");

    let mut text = format!(
        "| Envoy's CPU, ms a second | idle | at {RATE} requests/s | this build / that one, at {RATE} requests/s |\n| --- | --- | --- | --- |\n"
    );
    let rows = Vec::from_iter(cases.iter().zip(idle).zip(&busy));
    for ((case, idle), busy) in &rows {
        let own = rows.iter().find(|((it, _), _)| it.filter == case.filter);
        let pairs = own.into_iter().flat_map(|(_, own)| own.iter().zip(*busy));
        let ratios = Vec::from_iter(pairs.map(|(own, other)| own / other));
        let [idle, busy, ratio] = [idle, busy, &ratios].map(|it| bracketed(it));
        writeln!(text, "| {} | {idle} | {busy} | {ratio} |", case.name)?;
    }
    Ok(text)
}

/// One Envoy is real, and the others poll and report as an idle filter does.
async fn controller(windows: usize) -> Result<String> {
    let mut text = format!(
        "| services | controller's CPU with one Envoy, % of a core | with {ENVOYS} |\n| --- | --- | --- |\n"
    );
    for services in SERVICES {
        let mut gateway = Gateway::start(settings(services)).await?;
        let pid = gateway.controller.process().id();
        let alone = cpu_in_windows(&[pid], windows / 4).await?.concat();
        let (socket, mut simulated) = (gateway.controller.local_socket(), Vec::new());
        for number in 1..ENVOYS {
            simulated.push(SimulatedEnvoy::idle(&socket, &format!("idle-{number}")));
            sleep(WINDOW / ENVOYS).await;
        }
        all_are_listed(&gateway).await?;
        let crowded = cpu_in_windows(&[pid], windows / 2).await?.concat();
        all_are_counted(&gateway).await?;
        for envoy in &mut simulated {
            envoy.check().await?;
        }
        let percent = |used: Vec<f64>| used.iter().sum::<f64>() / used.len() as f64 / 10.0;
        let [alone, crowded] = [alone, crowded].map(percent);
        writeln!(text, "| {services} | {alone:.1} | {crowded:.1} |")?;
    }
    Ok(text)
}

async fn all_are_listed(gateway: &Gateway) -> Result<()> {
    eventually(LONG, "every Envoy is listed", async || {
        let list = gateway.controller.json("/v1/envoys").await?;
        let listed = list.get("envoys").and_then(Value::as_array).map(Vec::len);
        ensure!(listed == Some(ENVOYS as usize), "{listed:?} of {ENVOYS}");
        Ok(())
    })
    .await
}

async fn all_are_counted(gateway: &Gateway) -> Result<()> {
    let status = gateway.controller.json("/v1/status").await?;
    let uncounted = status.pointer("/health/0/uncounted_envoys");
    ensure!(uncounted == Some(&json!([])), "not counted: {uncounted:?}");
    Ok(())
}

impl Case {
    async fn start(filter: FilterKind, build: Option<&Build>) -> Result<Self> {
        let settings = GatewaySettings {
            filter,
            filter_file: build.map(|it| it.filter.clone()),
            program: build.and_then(|it| it.controller.clone()),
            ..settings(1)
        };
        let name = build.map_or("this build", |it| &it.name);
        Ok(Self {
            name: format!("{}, {name}", filter.name()),
            filter,
            gateway: Gateway::start(settings).await?,
        })
    }
}

fn settings(services: usize) -> GatewaySettings {
    let services = (0..services).map(|number| ServiceSettings::new(&format!("shop{number}")));
    GatewaySettings {
        workers: 1,
        ..GatewaySettings::new(services)
    }
}

/// For each process, its milliseconds of CPU a second in each window, after one window to settle.
async fn cpu_in_windows(pids: &[u32], windows: usize) -> Result<Vec<Vec<f64>>> {
    let read = || Result::<Vec<_>>::from_iter(pids.iter().map(|pid| cpu::of(*pid)));
    let mut used = vec![Vec::new(); pids.len()];
    sleep(WINDOW).await;
    for _ in 0..windows {
        let (before, begun) = (read()?, Instant::now());
        sleep(WINDOW).await;
        let (after, elapsed) = (read()?, begun.elapsed());
        for ((used, before), after) in used.iter_mut().zip(before).zip(after) {
            used.push(1e3 * after.saturating_sub(before).div_duration_f64(elapsed));
        }
    }
    Ok(used)
}

fn bracketed(samples: &[f64]) -> String {
    let Estimate { median, low, high } = Estimate::of(samples);
    format!("{median:.2} [{low:.2}, {high:.2}]")
}
