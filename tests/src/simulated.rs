//! Envoys that serve nobody: each polls for documents and sends evidence of traffic that there is not, over one
//! connection like a real one. Many of them fit on one machine.

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use axum::body::to_bytes;
use axum::http::{Request, StatusCode};
use ombre_plan::outcomes::{
    Batch, Ending, Fingerprint, Latency, Outcome, Report, ReportHead, Sampler, TallyKind,
};
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, interval_at, sleep};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint};

use crate::statistics::Message;

/// The largest document.
const LARGEST: usize = 64 << 20;

/// What an Envoy claims.
#[derive(Clone, Debug)]
pub struct Simulation {
    /// Its clusters, each with so many requests a second, and so many of them that fail.
    pub clusters: Vec<(String, u64, u64)>,
    /// The time between two messages. `None`: it only polls.
    pub flush: Option<Duration>,
}

/// A running one. Dropping it closes its connection.
#[derive(Debug)]
pub struct SimulatedEnvoy(JoinHandle<Result<()>>);

/// What it polls with.
#[derive(Clone)]
struct Poller {
    channel: Channel,
    node: String,
    /// The revisions of policy and decisions.
    applied: Arc<[AtomicU64; 2]>,
}

impl SimulatedEnvoy {
    /// Starts one with this `node.id`, which gets documents over this socket.
    pub fn start(socket: &Path, node: &str, simulation: &Simulation) -> Self {
        let simulation = simulation.clone();
        let push = |channel, node| push(channel, node, simulation);
        Self(tokio::spawn(run(socket.to_owned(), node.to_owned(), push)))
    }

    /// Starts one whose filter reports that v1 and v2 of these services each have so many requests a second.
    pub fn reporting(socket: &Path, node: &str, services: &[String], rate: u64) -> Self {
        Self::sending(socket, node, requests(services.to_vec(), rate))
    }

    /// Starts one whose filter reports these batches, twice a second.
    pub fn sending(
        socket: &Path,
        node: &str,
        batches: impl FnMut() -> Batch + Send + 'static,
    ) -> Self {
        let report = |channel, node| report(channel, node, Duration::from_millis(500), batches);
        Self(tokio::spawn(run(
            socket.to_owned(),
            node.to_owned(),
            report,
        )))
    }

    /// Starts one whose filter monitors the health of versions, and has no requests to report.
    pub fn idle(socket: &Path, node: &str) -> Self {
        let report = |channel, node| report(channel, node, Duration::from_secs(5), no_requests);
        Self(tokio::spawn(run(
            socket.to_owned(),
            node.to_owned(),
            report,
        )))
    }

    /// Whether it still runs. It ends by itself only when something is wrong.
    ///
    /// # Errors
    /// What is wrong.
    pub async fn check(&mut self) -> Result<()> {
        match self.0.is_finished() {
            true => (&mut self.0).await?,
            false => Ok(()),
        }
    }
}

impl Drop for SimulatedEnvoy {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn run<F: Future<Output = Result<()>>>(
    socket: PathBuf,
    node: String,
    send: impl FnOnce(Channel, String) -> F,
) -> Result<()> {
    let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display()))?;
    let channel = endpoint.connect().await?;
    let poller = Poller {
        channel: channel.clone(),
        node: node.clone(),
        applied: Arc::default(),
    };
    let [policy, decisions] = ["policy", "decisions"].map(|kind| poller.clone().run(kind));
    tokio::try_join!(policy, decisions, send(channel, node)).map(drop)
}

const PATHS: [&str; 5] = ["/", "/cart", "/items/7", "/search", "/users/3/orders"];

/// The batches of half a second. Each request has another user, and they take 5 to 50 ms.
fn requests(services: Vec<String>, rate: u64) -> impl FnMut() -> Batch {
    let mut random = 0_u64;
    let mut sampler = Sampler::default();
    move || {
        let mut batch = Batch::default();
        for service in &services {
            for version in ["v1", "v2"].into_iter().cycle().take(rate as usize) {
                random = random.wrapping_add(0x9E37_79B9_7F4A_7C15);
                let outcome = Outcome {
                    route: "pages",
                    decided: true,
                    unit: Some(Fingerprint::new(random)),
                    ending: Ending::Ok,
                    latency: Some(Latency::new(5000 + random % 45_000, 800_000)),
                };
                batch.add((service, version, 0), &outcome);
                let path = PATHS.get(random as usize % PATHS.len()).unwrap_or(&"/");
                sampler.locate(b"GET", path.as_bytes(), false);
                let route = sampler.label(outcome.route, outcome.ending);
                batch.add_as(
                    TallyKind::Sample,
                    (service, version, 0),
                    &Outcome { route, ..outcome },
                );
            }
        }
        batch
    }
}

/// Even empty traffic tells the controller that the filter monitors.
fn no_requests() -> Batch {
    let mut batch = Batch::default();
    batch.traffic_mut();
    batch
}

async fn report(
    mut channel: Channel,
    node: String,
    period: Duration,
    mut batches: impl FnMut() -> Batch,
) -> Result<()> {
    let mut reports = interval(period);
    let mut head = ReportHead {
        node,
        ..ReportHead::default()
    };
    loop {
        reports.tick().await;
        head.sequence += 1;
        let (head, batch) = (head.clone(), batches());
        upload(&mut channel, Report { head, batch }).await?;
    }
}

async fn upload(channel: &mut Channel, report: Report) -> Result<()> {
    let body = axum::body::Body::from(report.encode());
    let request = Request::post(format!("http://controller{}", Report::PATH))
        .header("content-type", Report::MEDIA_TYPE);
    poll_fn(|cx| channel.poll_ready(cx)).await?;
    let answer = channel.call(request.body(Body::new(body))?).await?;
    ensure!(
        answer.status().is_success(),
        "a report got {}",
        answer.status()
    );
    Ok(())
}

async fn push(channel: Channel, node: String, simulation: Simulation) -> Result<()> {
    let Some(flush) = simulation.flush else {
        return Ok(());
    };
    let mut client = MetricsServiceClient::new(channel);
    let started = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos();
    let started = u64::try_from(started)?;
    let begun = Instant::now();
    let mut flushes = interval_at(begun + flush, flush);
    loop {
        let passed = flushes.tick().await.duration_since(begun);
        let mut message = Message::since(&node, started, passed.as_secs());
        for (cluster, requests, errors) in &simulation.clusters {
            let since_start = |rate: &u64| (passed.as_secs_f64() * *rate as f64) as u64;
            message = message.cluster(cluster, since_start(requests), since_start(errors));
        }
        client.export(message.build()).await?;
    }
}

impl Poller {
    async fn run(mut self, kind: &'static str) -> Result<()> {
        loop {
            if !self.poll(kind).await? {
                sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// Whether there was an answer to follow with the next poll.
    async fn poll(&mut self, kind: &str) -> Result<bool> {
        let [policy, decisions] = &*self.applied;
        let own = if kind == "policy" { policy } else { decisions };
        let now = |revision: &AtomicU64| revision.load(Ordering::Relaxed);
        let request = Request::post(format!("http://controller/v1/delivery/{kind}"))
            .header("content-type", "application/json")
            .header("x-ombre-node", &self.node)
            .header("x-ombre-workers", "1")
            .header(
                "x-ombre-applied",
                format!("{}/{}", now(policy), now(decisions)),
            );
        let body = axum::body::Body::from(format!("{{\"after\":{}}}", now(own)));
        poll_fn(|cx| self.channel.poll_ready(cx)).await?;
        let answer = self.channel.call(request.body(Body::new(body))?).await?;
        if answer.status() != StatusCode::OK {
            return Ok(answer.status() == StatusCode::NOT_MODIFIED);
        }
        let revision = answer.headers().get("x-ombre-revision");
        let revision = revision.context("no revision")?.to_str()?.parse()?;
        to_bytes(axum::body::Body::new(answer.into_body()), LARGEST).await?;
        own.store(revision, Ordering::Relaxed);
        Ok(true)
    }
}
