//! 5,000 events a second, in batches of 50 that are sent on schedule whether or not earlier ones are answered.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ombre_tests::http;
use ombre_tests::stack::Stack;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{interval, sleep};

use super::{RESULTS, sum};

const BATCH: u64 = 50;
const PACE: Duration = Duration::from_millis(10);
/// All of them are exposed.
const USERS: u64 = 100_000;

/// When a batch was due, and when it was acknowledged.
type Posted = (Instant, Instant);

/// The running load.
pub(super) struct EventLoad {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<Vec<Posted>>>,
}

impl EventLoad {
    /// Loads with different `series` have different ids.
    pub(super) fn start(stack: &Stack, series: u64) -> Result<Self> {
        let url = format!(
            "http://{}/v1/services/shop/events",
            stack.controller.address()
        );
        let (client, token) = (http::client()?, stack.controller.token());
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let (mut ticks, mut posts) = (interval(PACE), JoinSet::new());
            for batch in (0..).take_while(|_| stopped.try_recv().is_err()) {
                let due = ticks.tick().await.into_std();
                let events = (batch * BATCH..(batch + 1) * BATCH).map(|number| {
                    json!({ "id": format!("{series}-{number}"), "event": "order", "unit": number * 7919 % USERS, "value": number % 90 })
                });
                let body = json!({ "events": Vec::from_iter(events) });
                let request = client.post(&url).bearer_auth(&token).json(&body);
                posts.spawn(async move {
                    let receipt: Value = request.send().await?.error_for_status()?.json().await?;
                    ensure!(receipt.get("accepted") == Some(&json!(BATCH)), "{receipt}");
                    Ok((due, Instant::now()))
                });
            }
            posts.join_all().await.into_iter().collect()
        });
        Ok(Self { stop, task })
    }

    pub(super) async fn stop(self) -> Result<Vec<Posted>> {
        // A task that has ended says why below.
        let _ = self.stop.send(());
        self.task.await?
    }
}

/// Reads results without a pause beside the load. Returns for each batch the time until it was stored, and until the end
/// of the first results that were asked for after that.
pub(super) async fn follow(
    stack: &Stack,
    duration: Duration,
) -> Result<(Vec<Duration>, Vec<Duration>)> {
    let load = EventLoad::start(stack, 0)?;
    let stopped = tokio::spawn(async move {
        sleep(duration).await;
        load.stop().await
    });
    let mut reads = Vec::new();
    loop {
        let (is_last, begun) = (stopped.is_finished(), Instant::now());
        let events = sum(&stack.controller.json(RESULTS).await?, 1, "total")?;
        reads.push((begun, Instant::now(), events));
        if is_last {
            break;
        }
    }
    let posted = stopped.await??;
    for (begun, _, events) in &reads {
        let stored = posted.iter().filter(|(_, at)| at < begun).count() as u64 * BATCH;
        ensure!(
            *events >= stored as f64,
            "{stored} events are stored, and {events} counted"
        );
    }
    let times = posted.iter().map(|(due, stored)| {
        let (_, read, _) = reads
            .iter()
            .find(|(begun, ..)| begun >= stored)
            .context("never read")?;
        Ok((*stored - *due, *read - *due))
    });
    times.collect()
}
