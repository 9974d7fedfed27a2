//! Releases ten services with a large API at once, behind two Envoys. First most builds are faulty, and
//! then all are good.

#[path = "../../policy/release/tests/user_worlds/catalog.rs"]
#[expect(
    clippy::indexing_slicing,
    reason = "test code, which draws each index from its list"
)]
mod catalog;

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use futures_util::future::try_join_all;
use ombre_tests::client::{Ask, Connection};
use ombre_tests::poll::{SOON, eventually};
use ombre_tests::standing::{Gateway, GatewaySettings, ServiceSettings};
use ombre_tests::upstream::Upstream;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{interval, sleep};

use crate::random::Random;
use crate::{cpu, report};
use catalog::{Call, Catalog};

/// The requests of a second for each service, and the connections that carry them.
const RATE: u32 = 200;
const CONNECTIONS: u32 = 8;
/// One request in so many is a scanner's.
const SCANS: u64 = 50;
const FIRST_BUILDS: [Build; 10] = {
    use Build::{Equal, Fails, LosesField};
    [
        Fails, Fails, Fails, LosesField, LosesField, LosesField, LosesField, LosesField,
        LosesField, Equal,
    ]
};
/// The controller is measured from the first of these times of the good releases to the second.
const MEASURED: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(280)];
/// Marks a response that only the faulty build gives.
const HARMED: &str = "x-harmed";

/// What a build does at an endpoint with 1% of the traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build {
    Equal,
    Fails,
    LosesField,
}

struct Api {
    name: String,
    catalog: Catalog,
    first_build: Build,
    is_fixed: AtomicBool,
    sent: AtomicU64,
    lost: AtomicU64,
}

pub(crate) async fn measure() -> Result<()> {
    let apis = Vec::from_iter((0..).zip(FIRST_BUILDS).map(|(number, first_build)| {
        Arc::new(Api {
            name: format!("api{number}"),
            catalog: Catalog::new(catalog::templates(), &mut Random(number)),
            first_build,
            is_fixed: AtomicBool::new(false),
            sent: AtomicU64::new(0),
            lost: AtomicU64::new(0),
        })
    }));
    // A gateway starts by asking its first service for v2.
    let services = apis
        .iter()
        .map(|it| ServiceSettings::new(&it.name).with("{ routes: null, detect: null }"));
    let services = [ServiceSettings::new("idle")].into_iter().chain(services);
    let mut settings = GatewaySettings::new(services);
    settings.workers = 1;
    let text = settings
        .run(async |gateway| run(gateway, &apis).await)
        .await?;
    print!("{text}");
    report::write("large", &text, &json!({ "report": text }))
}

async fn run(gateway: &mut Gateway, apis: &[Arc<Api>]) -> Result<String> {
    let (dir, mut tasks) = (tempfile::tempdir()?, JoinSet::new());
    let second = gateway.envoy.another("envoy-2", &[], dir.path()).await?;
    let envoys = [gateway.envoy.address(), second.address()];
    for (number, api) in (0..).zip(apis) {
        let service = gateway.service(&api.name)?;
        tasks.spawn(serve(
            take_address(&service.stable).await?,
            Arc::clone(api),
            false,
        ));
        tasks.spawn(serve(
            take_address(&service.canary).await?,
            Arc::clone(api),
            true,
        ));
        for (connection, envoy) in (0..CONNECTIONS).zip(envoys.into_iter().cycle()) {
            tasks.spawn(send(
                envoy,
                Arc::clone(api),
                Random((number << 8 | u64::from(connection)) << 32),
            ));
        }
    }
    let begun = Instant::now();
    sleep(MEASURED[0]).await;

    let mut text = "| build | endpoint | exit code | seconds | lost requests |\n| --- | --- | --- | --- | --- |\n".to_owned();
    let faulty = apis.iter().filter(|it| it.first_build != Build::Equal);
    text.extend(try_join_all(faulty.map(|it| release(gateway, it, "faulty"))).await?);
    apis.iter().for_each(|it| it.is_fixed.store(true, Relaxed));
    let controller = gateway.controller.process().id();
    let good = try_join_all(apis.iter().map(|it| release(gateway, it, "good")));
    let (rows, percent) = tokio::try_join!(good, cpu_percent(controller))?;
    let bytes = gateway.controller.process().memory()?;
    text.extend(rows);
    let sent: u64 = apis.iter().map(|it| it.sent.load(Relaxed)).sum();
    let (rate, megabytes) = (
        sent as f64 / begun.elapsed().as_secs_f64(),
        bytes / 1_000_000,
    );
    writeln!(
        text,
        "\nAt {rate:.0} requests/s, ten releases cost the controller {percent:.1}% of a core and {megabytes} MB."
    )?;
    Ok(text)
}

/// In percent of a core.
async fn cpu_percent(process: u32) -> Result<f64> {
    let [from, to] = MEASURED;
    sleep(from).await;
    let before = cpu::of(process)?;
    sleep(to - from).await;
    let used = cpu::of(process)?.saturating_sub(before);
    Ok(100.0 * used.div_duration_f64(to - from))
}

/// Runs a job, and returns its row of the table.
async fn release(gateway: &Gateway, api: &Api, id: &str) -> Result<String> {
    let mut job = gateway
        .controller
        .cli(&["release", &api.name, "--build", id, "--", "true"])?;
    let (begun, before) = (Instant::now(), api.lost.load(Relaxed));
    let output = spawn_blocking(move || job.output()).await??;
    eprintln!("{}", String::from_utf8_lossy(&output.stdout));
    Ok(format!(
        "| {:?} | {} | {} | {} | {} |\n",
        api.candidate(),
        api.catalog.template(api.catalog.target),
        output.status.code().context("the job was killed")?,
        begun.elapsed().as_secs(),
        api.lost.load(Relaxed) - before
    ))
}

async fn take_address(upstream: &Upstream) -> Result<TcpListener> {
    upstream.close();
    let bind = async || Ok(TcpListener::bind(upstream.address()).await?);
    eventually(SOON, "the address is free", bind).await
}

/// The clients say in headers which endpoint they call, and whether that fails on every build.
async fn serve(listener: TcpListener, api: Arc<Api>, is_canary: bool) -> Result<()> {
    let answer = async move |headers: HeaderMap| {
        let number = |name| headers.get(name)?.to_str().ok()?.parse::<usize>().ok();
        let Some((endpoint, user)) = number("x-endpoint").zip(number("x-user-id")) else {
            return (
                StatusCode::NOT_FOUND,
                [("content-type", "text/plain"), (HARMED, "no")],
                String::new(),
            );
        };
        let is_target = endpoint == api.catalog.target;
        let build = if is_canary && is_target {
            api.candidate()
        } else {
            Build::Equal
        };
        let status = match headers.contains_key("x-fail") || build == Build::Fails {
            true => StatusCode::INTERNAL_SERVER_ERROR,
            false => StatusCode::OK,
        };
        let call = Call {
            endpoint,
            user: user as u64,
            line: String::new(),
        };
        let has_total = if is_target {
            build != Build::LosesField
        } else {
            endpoint.is_multiple_of(3)
        };
        let harmed = if build == Build::Equal { "no" } else { "yes" };
        (
            status,
            [("content-type", "application/json"), (HARMED, harmed)],
            call.body(has_total),
        )
    };
    Ok(axum::serve(listener, Router::new().fallback(answer)).await?)
}

async fn send(envoy: SocketAddr, api: Arc<Api>, mut random: Random) -> Result<()> {
    let mut connection = Connection::open(envoy).await?;
    let period = Duration::from_secs(1) * CONNECTIONS / RATE;
    sleep(period.mul_f64(random.fraction())).await;
    let mut ticks = interval(period);
    loop {
        ticks.tick().await;
        let answer = connection
            .ask(&api.request(&mut random).host(&api.name))
            .await?;
        api.sent.fetch_add(1, Relaxed);
        // Envoy's own responses have no such header.
        api.lost
            .fetch_add((answer.header(HARMED) != Some("no")).into(), Relaxed);
    }
}

impl Api {
    fn candidate(&self) -> Build {
        if self.is_fixed.load(Relaxed) {
            Build::Equal
        } else {
            self.first_build
        }
    }

    fn request(&self, random: &mut Random) -> Ask {
        let ask = |line: &str| {
            let (method, path) = line.split_once(' ').unwrap_or_default();
            Ask::new(method, path)
        };
        if random.next().is_multiple_of(SCANS) {
            return ask(&catalog::scan(random));
        }
        let call = self.catalog.call(random);
        let request = ask(&call.line)
            .header("x-endpoint", call.endpoint.to_string())
            .header("x-user-id", call.user.to_string());
        if call.fails(random) {
            request.header("x-fail", "1")
        } else {
            request
        }
    }
}
