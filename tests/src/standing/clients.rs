//! Many users who send one kind of request at a fixed rate, however long the answers take.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{interval, timeout};

use crate::client::{Answer, Ask, Connection};

/// A prime, so that an upstream that fails every nth request does not always hit the same users.
const USERS: u32 = 211;
/// A client gives up after this time.
const PATIENCE: Duration = Duration::from_secs(4);

/// Running clients. Dropping them ends their requests.
#[derive(Debug)]
pub struct Clients {
    shared: Arc<Shared>,
    sender: JoinHandle<()>,
}

/// A request that has ended.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// When it was sent.
    pub sent: Instant,
    /// Whether it got a 200 without a gRPC error.
    pub is_ok: bool,
    /// The upstream that named itself in the answer.
    pub upstream: Option<String>,
}

#[derive(Debug)]
struct Shared {
    address: SocketAddr,
    patience: Duration,
    idle: Mutex<Vec<Connection>>,
    ended: Mutex<Vec<Exchange>>,
}

impl Clients {
    /// Sends `request` so many times a second, with one user after the other in `x-user-id`.
    pub fn start(address: SocketAddr, request: Ask, rate: u32) -> Self {
        Self::with_patience(address, request, rate, PATIENCE)
    }

    /// The same for clients that give up after this time.
    pub fn with_patience(address: SocketAddr, request: Ask, rate: u32, patience: Duration) -> Self {
        let shared = Arc::new(Shared {
            address,
            patience,
            idle: Mutex::default(),
            ended: Mutex::default(),
        });
        Self {
            sender: tokio::spawn(send(shared.clone(), request, rate)),
            shared,
        }
    }

    /// The ended requests that were sent from this moment on, in the order of their sending.
    pub fn since(&self, moment: Instant) -> Vec<Exchange> {
        let ended = locked(&self.shared.ended);
        let mut exchanges = Vec::from_iter(ended.iter().filter(|it| it.sent >= moment).cloned());
        exchanges.sort_by_key(|it| it.sent);
        exchanges
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.sender.abort();
    }
}

impl Exchange {
    /// Whether this upstream answered it.
    pub fn is_from(&self, upstream: &str) -> bool {
        self.upstream.as_deref() == Some(upstream)
    }
}

impl Shared {
    async fn exchange(self: Arc<Self>, request: Ask) {
        let sent = Instant::now();
        let answer = timeout(self.patience, self.ask(&request)).await;
        let answer = answer.ok().and_then(Result::ok);
        let is_ok = |it: &Answer| it.status == 200 && it.header("grpc-status").is_none();
        locked(&self.ended).push(Exchange {
            sent,
            is_ok: answer.as_ref().is_some_and(is_ok),
            upstream: answer.and_then(|it| Some(it.echo().ok()?.version)),
        });
    }

    async fn ask(&self, request: &Ask) -> Result<Answer> {
        let idle = locked(&self.idle).pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(self.address).await?,
        };
        let answer = connection.ask(request).await?;
        if answer.header("connection") != Some("close") {
            locked(&self.idle).push(connection);
        }
        Ok(answer)
    }
}

async fn send(shared: Arc<Shared>, request: Ask, rate: u32) {
    let mut ticks = interval(Duration::from_secs(1) / rate);
    let mut pending = JoinSet::new();
    for user in (0..USERS).cycle() {
        ticks.tick().await;
        let request = request.clone().header("x-user-id", format!("user-{user}"));
        pending.spawn(shared.clone().exchange(request));
        while pending.try_join_next().is_some() {}
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
