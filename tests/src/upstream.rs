//! The demo upstream: it answers every path with its version and the request that it received, and counts
//! requests. Over HTTP it can be set to fail, delay or hang a share of them. Several run in one process.

mod callee;
mod grpc;

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::client::{self, Ask};
use crate::orders::{self, Entry, Orders};
pub use callee::Callee;
pub(crate) use callee::NestedEcho;
pub use grpc::{GRPC_METHOD, GRPC_V2_METHOD};

/// The request header whose values are counted apart, so that a test can prove which of its
/// requests came here.
pub const COUNTED_HEADER: &str = "x-demo-count";

/// With this request header, the upstream reads the body before it answers.
pub const UPLOAD_HEADER: &str = "x-demo-upload";
const MAX_UPLOAD: usize = 1 << 20;

/// The content type of gRPC calls.
pub const GRPC: &str = "application/grpc";

/// Distinct paths and header values counted; what comes after that is counted in the total only.
const MAX_COUNTED: usize = 4096;

/// A running upstream. Dropping it stops it at once.
#[derive(Debug)]
pub struct Upstream {
    address: SocketAddr,
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    server: JoinHandle<()>,
}

/// What an upstream does to a share (0 to 1) of its requests. The shares are met exactly, spread
/// evenly: 0.25 is every fourth request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Faults {
    /// The share answered with 500, or with `status`. A gRPC call gets 200 with the gRPC status UNAVAILABLE.
    pub fail: f64,
    /// The status of these answers; 0 for 500.
    pub status: u16,
    /// The share delayed by `delay_ms`; all requests when only `delay_ms` is given.
    pub delay: Option<f64>,
    /// The delay in milliseconds.
    pub delay_ms: u64,
    /// The share never answered.
    pub hang: f64,
    /// Whether all GET requests are well.
    pub only_writes: bool,
    /// With a seed, the failing requests are drawn at random instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
}

/// A call that an upstream makes for each request to one of its paths. It answers with what it is answered.
#[derive(Clone, Debug)]
pub struct Relay {
    /// The path that is asked for.
    pub from: String,
    /// The address that it calls.
    pub address: SocketAddr,
    /// The path that it asks for.
    pub to: String,
    /// The headers of its request that it hands on.
    pub forwarded: Forwarded,
}

/// Which headers of its request an application hands on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forwarded {
    /// None.
    Nothing,
    /// `baggage`, `traceparent` and `tracestate`, as tracing libraries do.
    W3c,
    /// All but those about the connection and the body.
    All,
}

/// What an upstream was asked so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// All requests, failed and hanging ones among them.
    pub total: u64,
    /// Those that were set to fail with 500.
    pub failed: u64,
    /// By path without the query.
    pub paths: BTreeMap<String, u64>,
    /// By host.
    pub hosts: BTreeMap<String, u64>,
    /// By value of [`COUNTED_HEADER`].
    pub headers: BTreeMap<String, u64>,
}

/// What an upstream answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Echo {
    /// The version it was started as.
    pub version: String,
    /// The method received.
    pub method: String,
    /// The path received, with the query.
    pub path: String,
    /// The headers received; values of a repeated one joined by `, `, bytes that are not UTF-8
    /// replaced.
    pub headers: BTreeMap<String, String>,
}

#[derive(Debug)]
struct Shared {
    version: String,
    state: Mutex<Serving>,
    stopping: watch::Receiver<bool>,
}

#[derive(Debug, Default)]
struct Serving {
    faults: Faults,
    relay: Option<Relay>,
    callee: Option<Arc<Callee>>,
    /// The only color whose requests get the faults.
    faulty_color: Option<&'static str>,
    orders: Option<Arc<Orders>>,
    /// Further headers of its answers.
    headers: HeaderMap,
    /// The path that it refuses, and the status of the refusal.
    refused: Option<(&'static str, StatusCode)>,
    /// Whether its answers have `url` in place of `path`.
    renames_field: bool,
    /// Requests since the faults were set.
    since: u64,
    counts: Counts,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Treatment {
    fail: bool,
    status: StatusCode,
    delay: Option<Duration>,
    hang: bool,
}

impl Echo {
    /// The value of a header received.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }
}

impl Upstream {
    /// Starts one on `address` (port 0: any free port).
    ///
    /// # Errors
    /// When the address is taken.
    pub async fn start(version: &str, address: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(address)
            .await
            .with_context(|| format!("the upstream {version} cannot listen on {address}"))?;
        let address = listener.local_addr()?;
        let (stop, stopping) = watch::channel(false);
        let shared = Arc::new(Shared {
            version: version.to_owned(),
            state: Mutex::default(),
            stopping: stopping.clone(),
        });
        let app = app(shared.clone());
        let server = tokio::spawn(async move {
            let served = axum::serve(listener, app).with_graceful_shutdown(stopped(stopping));
            if let Err(error) = served.await {
                eprintln!("the upstream on {address} ended: {error}");
            }
        });
        Ok(Self {
            address,
            shared,
            stop,
            server,
        })
    }

    /// Where it listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The version it was started as.
    pub fn version(&self) -> &str {
        &self.shared.version
    }

    /// What it was asked so far.
    pub fn counts(&self) -> Counts {
        self.shared.serving().counts.clone()
    }

    /// Forgets what it was asked.
    pub fn reset_counts(&self) {
        self.shared.serving().counts = Counts::default();
    }

    /// Sets its faults, from the next request on.
    pub fn set_faults(&self, faults: Faults) {
        let mut serving = self.shared.serving();
        serving.faults = faults;
        serving.since = 0;
    }

    /// Answers this path with 403, from the next request on.
    pub fn set_forbidden(&self, path: Option<&'static str>) {
        self.shared.serving().refused = path.map(|path| (path, StatusCode::FORBIDDEN));
    }

    /// Answers this path with 404 instead, from the next request on.
    pub fn set_missing(&self, path: &'static str) {
        self.shared.serving().refused = Some((path, StatusCode::NOT_FOUND));
    }

    /// Answers this path with 500 instead, from the next request on.
    pub fn set_failing(&self, path: &'static str) {
        self.shared.serving().refused = Some((path, StatusCode::INTERNAL_SERVER_ERROR));
    }

    /// Renames a field of its answers, from the next request on. Its callers cannot read them then.
    pub fn set_renaming(&self, renames_field: bool) {
        self.shared.serving().renames_field = renames_field;
    }

    /// Sets the address that it calls, from the next request on.
    pub fn set_relay(&self, relay: Relay) {
        self.shared.serving().relay = Some(relay);
    }

    /// Sets the service that it calls, from the next request on.
    pub fn set_callee(&self, callee: Callee) {
        self.shared.serving().callee = Some(Arc::new(callee));
    }

    /// Limits its faults to the requests of one color.
    pub fn set_faulty_color(&self, color: &'static str) {
        self.shared.serving().faulty_color = Some(color);
    }

    /// Gives it a store, from the next request on.
    pub fn set_orders(&self, orders: Arc<Orders>) {
        self.shared.serving().orders = Some(orders);
    }

    /// Its store, if it has one.
    pub fn orders(&self) -> Option<Arc<Orders>> {
        self.shared.serving().orders.clone()
    }

    /// Lets caches store its answers, as `cache-control` says.
    pub fn set_caching(&self, control: &'static str) {
        self.set_header("cache-control", control);
    }

    /// Gives its answers a header, whose name is in lower case.
    pub fn set_header(&self, name: &'static str, value: &'static str) {
        let value = HeaderValue::from_static(value);
        self.shared.serving().headers.insert(name, value);
    }

    /// Takes no requests from now on; connections to it are closed or refused.
    pub fn close(&self) {
        self.stop.send_replace(true);
    }

    /// Answers what it has begun, hanging requests with 503, and ends.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        if let Err(error) = (&mut self.server).await {
            eprintln!("the upstream on {} ended: {error}", self.address);
        }
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        self.server.abort();
    }
}

impl Shared {
    fn serving(&self) -> MutexGuard<'_, Serving> {
        // Counters stay usable after a panic elsewhere.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Serving {
    fn count(&mut self, method: &Method, path: &str, headers: &HeaderMap) -> Treatment {
        let counts = &mut self.counts;
        counts.total += 1;
        raise(&mut counts.paths, path);
        if let Some(host) = headers.get(header::HOST) {
            raise(&mut counts.hosts, &String::from_utf8_lossy(host.as_bytes()));
        }
        if let Some(value) = headers.get(COUNTED_HEADER) {
            raise(
                &mut counts.headers,
                &String::from_utf8_lossy(value.as_bytes()),
            );
        }
        if let Some((_, status)) = self.refused.filter(|(refused, _)| *refused == path) {
            return Treatment {
                fail: true,
                status,
                ..Treatment::default()
            };
        }
        let color = headers.get("x-envoy-traffic-color");
        let is_other_color = self
            .faulty_color
            .is_some_and(|faulty| color.is_none_or(|it| it != faulty));
        if is_other_color || self.faults.only_writes && method == Method::GET {
            return Treatment::default();
        }
        self.since += 1;
        let treatment = self.faults.treatment(self.since);
        counts.failed += u64::from(treatment.fail);
        treatment
    }
}

impl Faults {
    fn treatment(&self, nth: u64) -> Treatment {
        let hang = falls(self.hang, nth);
        let delayed = self.delay_ms > 0 && falls(self.delay.unwrap_or(1.0), nth);
        let fails = match self.seed {
            Some(seed) => draw(seed, nth) < self.fail,
            None => falls(self.fail, nth),
        };
        Treatment {
            hang,
            fail: !hang && fails,
            status: match StatusCode::from_u16(self.status) {
                Ok(status) => status,
                Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
            },
            delay: delayed.then(|| Duration::from_millis(self.delay_ms)),
        }
    }

    fn problem(&self) -> Option<&'static str> {
        let shares = [self.fail, self.hang, self.delay.unwrap_or(0.0)];
        let good = shares.iter().all(|share| (0.0..=1.0).contains(share));
        (!good).then_some("`fail`, `delay` and `hang` are shares from 0 to 1\n")
    }
}

/// Whether the `nth` request (from 1) is one of `share`: those at which the sum of shares passes
/// a whole number.
fn falls(share: f64, nth: u64) -> bool {
    let sum = |n: u64| (n as f64 * share + 1e-9).floor();
    nth > 0 && sum(nth) > sum(nth - 1)
}

/// A number from 0 to below 1 that looks random, and is the same in every run.
fn draw(seed: u64, nth: u64) -> f64 {
    let mut hasher = DefaultHasher::new();
    (seed, nth).hash(&mut hasher);
    (hasher.finish() >> 11) as f64 / (1_u64 << 53) as f64
}

fn raise(counts: &mut BTreeMap<String, u64>, key: &str) {
    if let Some(count) = counts.get_mut(key) {
        *count += 1;
    } else if counts.len() < MAX_COUNTED {
        counts.insert(key.to_owned(), 1);
    }
}

fn app(shared: Arc<Shared>) -> Router {
    Router::new()
        .route("/control", post(control))
        .route("/counts", get(counts))
        .route(orders::APPLY, post(apply))
        .route(GRPC_METHOD, post(grpc::answer))
        .route(GRPC_V2_METHOD, post(grpc::answer))
        .fallback(echo)
        .with_state(shared)
}

async fn control(State(shared): State<Arc<Shared>>, Json(faults): Json<Faults>) -> Response {
    if let Some(problem) = faults.problem() {
        return (StatusCode::BAD_REQUEST, problem).into_response();
    }
    let mut serving = shared.serving();
    serving.faults = faults;
    serving.since = 0;
    Json(faults).into_response()
}

async fn counts(State(shared): State<Arc<Shared>>) -> Json<Counts> {
    Json(shared.serving().counts.clone())
}

async fn apply(State(shared): State<Arc<Shared>>, Json(entry): Json<Entry>) -> StatusCode {
    let orders = shared.serving().orders.clone();
    let is_dead = shared.serving().faults.fail >= 1.0;
    match orders {
        Some(orders) if !is_dead && orders.apply(entry).await.is_ok() => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn echo(State(shared): State<Arc<Shared>>, mut request: Request) -> Response {
    if request.headers().contains_key(UPLOAD_HEADER) {
        let body = std::mem::take(request.body_mut());
        if axum::body::to_bytes(body, MAX_UPLOAD).await.is_err() {
            return StatusCode::BAD_REQUEST.into_response();
        }
    }
    let treatment =
        shared
            .serving()
            .count(request.method(), request.uri().path(), request.headers());
    if treatment.hang {
        stopped(shared.stopping.clone()).await;
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    if let Some(delay) = treatment.delay {
        tokio::time::sleep(delay).await;
    }
    let relay = shared.serving().relay.clone();
    if let Some(relay) = relay.filter(|relay| relay.from == request.uri().path()) {
        return relayed(&relay, request.headers()).await;
    }
    let orders = shared.serving().orders.clone();
    if let Some((orders, target)) = orders.zip(request.uri().path().strip_prefix(orders::PATH))
        && !treatment.fail
        && let Err(error) = orders.write(target).await
    {
        return (StatusCode::SERVICE_UNAVAILABLE, error.to_string()).into_response();
    }
    let kind = request.headers().get(header::CONTENT_TYPE);
    if treatment.fail && kind.is_some_and(|kind| kind == GRPC) {
        return ([("content-type", GRPC), ("grpc-status", "14")], ()).into_response();
    }
    let echo = Echo {
        version: shared.version.clone(),
        method: request.method().to_string(),
        path: request.uri().to_string(),
        headers: received(request.headers()),
    };
    let callee = shared.serving().callee.clone();
    let (status, called) = match callee {
        _ if treatment.fail => (treatment.status, None),
        Some(callee) => callee.call(&echo).await,
        None => (StatusCode::OK, None),
    };
    let headers = shared.serving().headers.clone();
    let answer = NestedEcho { echo, called };
    if shared.serving().renames_field
        && let Ok(Value::Object(mut fields)) = serde_json::to_value(&answer)
    {
        let path = fields.remove("path");
        fields.insert("url".to_owned(), path.into());
        return (status, headers, Json(fields)).into_response();
    }
    (status, headers, Json(answer)).into_response()
}

async fn relayed(relay: &Relay, headers: &HeaderMap) -> Response {
    let is_handed_on = |name: &str| match relay.forwarded {
        Forwarded::Nothing => false,
        Forwarded::W3c => ["baggage", "traceparent", "tracestate"].contains(&name),
        Forwarded::All => {
            !["host", "connection", "content-length", "transfer-encoding"].contains(&name)
        }
    };
    let handed_on = headers
        .iter()
        .filter(|(name, _)| is_handed_on(name.as_str()));
    let call = handed_on.fold(Ask::get(&relay.to), |call, (name, value)| {
        call.header(name.as_str(), value.as_bytes())
    });
    match client::ask(relay.address, &call).await {
        Ok(answer) => (
            StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY),
            answer.body,
        )
            .into_response(),
        Err(error) => (StatusCode::BAD_GATEWAY, format!("{error:#}")).into_response(),
    }
}

fn received(headers: &HeaderMap) -> BTreeMap<String, String> {
    let mut received: BTreeMap<String, String> = BTreeMap::new();
    for (name, value) in headers {
        let value = String::from_utf8_lossy(value.as_bytes());
        received
            .entry(name.to_string())
            .and_modify(|joined| {
                joined.push_str(", ");
                joined.push_str(&value);
            })
            .or_insert_with(|| value.into_owned());
    }
    received
}

/// Ends when the upstream is stopped or dropped.
async fn stopped(mut stopping: watch::Receiver<bool>) {
    // An error means that the sender is gone, which is the same.
    stopping.wait_for(|stop| *stop).await.ok();
}

#[cfg(test)]
mod tests {
    use super::{Faults, falls};

    #[test]
    fn shares_are_met_exactly() {
        for (share, of, expected) in [
            (0.0, 1000, 0),
            (0.05, 1000, 50),
            (0.1, 1000, 100),
            (0.25, 8, 2),
            (1.0, 7, 7),
        ] {
            let fallen = (1..=of).filter(|nth| falls(share, *nth)).count();
            assert_eq!(fallen, expected, "{share} of {of}");
        }
    }

    #[test]
    fn a_delay_without_a_share_concerns_all() {
        let faults = Faults {
            delay_ms: 7,
            ..Faults::default()
        };
        assert!((1..10).all(|nth| faults.treatment(nth).delay.is_some()));
    }
}
