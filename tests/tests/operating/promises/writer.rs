//! A client that writes over one connection, one request after the other, and records which version took
//! each write.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ombre_tests::client::{Ask, Connection};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const PACE: Duration = Duration::from_millis(5);

/// A running writer.
pub(crate) struct Writer {
    stop: watch::Sender<bool>,
    task: JoinHandle<Result<Vec<Period>>>,
}

/// A time in which one version took all writes of a writer, or none did.
#[derive(Clone, Debug)]
pub(crate) struct Period {
    /// The version; `none` while writes are refused with 503.
    pub(crate) owner: String,
    /// The first answer.
    pub(crate) from: Instant,
    /// The last answer.
    pub(crate) to: Instant,
}

impl Writer {
    /// Connects, and returns after the first answer.
    pub(crate) async fn start(address: SocketAddr) -> Result<Self> {
        let connection = Connection::open(address).await?;
        let (stop, stopping) = watch::channel(false);
        let (begin, mut begun) = watch::channel(false);
        let task = tokio::spawn(write(connection, begin, stopping));
        // An error is returned by `stop`.
        begun.wait_for(|begun| *begun).await.ok();
        Ok(Self { stop, task })
    }

    /// What it has seen.
    pub(crate) async fn stop(self) -> Result<Vec<Period>> {
        self.stop.send_replace(true);
        self.task.await.context("the writer broke off")?
    }
}

/// The owners in their order.
pub(crate) fn owners(periods: &[Period]) -> Vec<&str> {
    let owners = periods.iter().map(|period| period.owner.as_str());
    owners.collect()
}

async fn write(
    mut connection: Connection,
    begun: watch::Sender<bool>,
    stop: watch::Receiver<bool>,
) -> Result<Vec<Period>> {
    let ask = Ask::new("POST", "/shop/a").header("x-user-id", "ann");
    let mut periods: Vec<Period> = Vec::new();
    while !*stop.borrow() {
        let answer = connection.ask(&ask).await?;
        let now = Instant::now();
        let owner = match answer.status {
            503 => "none".to_owned(),
            200 => answer.echo()?.version,
            other => format!("status {other}"),
        };
        match periods.last_mut() {
            Some(last) if last.owner == owner => last.to = now,
            _ => periods.push(Period {
                owner,
                from: now,
                to: now,
            }),
        }
        begun.send_replace(true);
        sleep(PACE).await;
    }
    Ok(periods)
}
