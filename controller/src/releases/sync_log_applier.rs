//! Applies a sync log to the stable version, up to where it was frozen. The log has one entry for each key, so
//! that several can be in flight at once and the changes of a key never overtake each other. An entry counts
//! as applied when it and all before it were answered with 2xx. Applying one again after a crash changes
//! nothing: each entry is the whole new state of its key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use ombre_release::machine::{DecisionId, Event};
use reqwest::{Client, StatusCode};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{info, warn};

use super::Message;
use crate::http_clients::body::BodyError;
use crate::logging::LogLimit;
use crate::store::access::StoreAccess;
use crate::store::{PendingChange, Store, StoreError};

/// The time for one entry. Stopping waits for entries in flight.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(2);
/// Entries that are read, and marked as applied, together.
const BATCH: u32 = 1024;
/// Entries in flight at once: 100,000 entries of 4 ms each take less than 30 s.
const AT_ONCE: usize = 16;
/// An entry that is refused (4xx) this many times is refused for good.
const TRIES: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A log may have 500,000 entries, each of which fails while its receiver is away.
static RETRIED: LogLimit = LogLimit::new();
static STORE_WAITS: LogLimit = LogLimit::new();

/// A sync log that is being applied.
pub(super) struct SyncLogApplier {
    /// The decision that started it.
    pub(super) decision_id: DecisionId,
    /// The last entry to apply.
    pub(super) until: u64,
    /// The event of its end, once it has ended.
    pub(super) ended: Option<Event>,
    /// Applying stops when this is gone.
    running: watch::Sender<()>,
    task: JoinHandle<()>,
}

/// The end of applying a sync log.
pub(crate) struct Applied {
    pub(super) service: String,
    pub(super) decision_id: DecisionId,
    /// The last entry that was applied, or why one cannot be.
    pub(super) result: Result<u64, String>,
}

/// Why an entry was not applied.
enum Failure {
    /// Another try may succeed.
    Passing(String),
    /// No other try will succeed.
    Final(String),
    /// Applying was stopped.
    Stopped,
}

struct Work {
    service: String,
    until: u64,
    url: String,
    client: Client,
    store: Arc<StoreAccess>,
    running: watch::Receiver<()>,
}

impl SyncLogApplier {
    /// Applies the entries up to `until`, and sends a message when that is done.
    pub(super) fn start(
        service: &str,
        decision_id: DecisionId,
        until: u64,
        url: String,
        (client, store, outbox): (Client, Arc<StoreAccess>, mpsc::Sender<Message>),
    ) -> Self {
        let (running, mut is_running) = watch::channel(());
        let service = service.to_owned();
        let work = Work {
            service: service.clone(),
            until,
            url,
            client,
            store,
            running: is_running.clone(),
        };
        let task = tokio::spawn(async move {
            info!(%service, until, "applying the sync log");
            let result = match work.run().await {
                Ok(()) => Ok(until),
                Err(Failure::Final(reason) | Failure::Passing(reason)) => Err(reason),
                Err(Failure::Stopped) => return,
            };
            let applied = Applied {
                service,
                decision_id,
                result,
            };
            // The loop reads no messages while it waits for this task to stop.
            tokio::select! {
                _ = outbox.send(Message::Applied(applied)) => {}
                _ = is_running.changed() => {}
            }
        });
        Self {
            decision_id,
            until,
            ended: None,
            running,
            task,
        }
    }

    /// Stops, and waits until no entry is being sent.
    pub(super) async fn stop(self) {
        drop(self.running);
        if let Err(error) = self.task.await {
            warn!(%error, "applying a sync log ended unexpectedly");
        }
    }
}

impl Work {
    async fn run(&self) -> Result<(), Failure> {
        let mut applied = self
            .ask_store(|store, service| store.log_applied(service))
            .await?;
        while applied < self.until {
            let (after, until) = (applied, self.until);
            let batch = self
                .ask_store(move |store, service| store.pending(service, after, until, BATCH))
                .await?;
            // Entries that were replaced after the freeze have moved behind its end.
            let whole = batch.last().map_or(until, |last| last.seq);
            let mut failure = None;
            let failed = AtomicBool::new(false);
            let answers: Vec<_> = batch
                .iter()
                .map(|entry| self.apply_with_retries(entry, &failed))
                .collect();
            let mut answers = stream::iter(answers).buffered(AT_ONCE);
            // All answers are awaited also after a failure: nothing may be in flight at the end.
            for entry in &batch {
                match answers.next().await {
                    Some(Ok(())) if failure.is_none() => applied = entry.seq,
                    Some(Err(why)) if failure.is_none() => {
                        failed.store(true, Ordering::Relaxed);
                        failure = Some(why);
                    }
                    _ => {}
                }
            }
            if failure.is_none() {
                applied = whole;
            }
            let reached = applied;
            self.ask_store(move |store, service| store.applied(service, reached))
                .await?;
            if let Some(failure) = failure {
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Applies one entry, with as many tries as needed, unless an entry before it `failed`.
    async fn apply_with_retries(
        &self,
        entry: &PendingChange,
        failed: &AtomicBool,
    ) -> Result<(), Failure> {
        let (mut pause, mut refused) = (FIRST_PAUSE, 0);
        loop {
            if self.running.has_changed().is_err() || failed.load(Ordering::Relaxed) {
                return Err(Failure::Stopped);
            }
            match self.apply(entry).await {
                Ok(()) => return Ok(()),
                Err(Failure::Passing(reason)) if RETRIED.pass(&self.service) => {
                    warn!(service = %self.service, seq = entry.seq, reason, "retrying a sync log entry");
                }
                Err(Failure::Passing(_)) => {}
                Err(failure) => {
                    refused += 1;
                    if refused >= TRIES {
                        return Err(failure);
                    }
                }
            }
            self.wait(&mut pause).await?;
        }
    }

    async fn apply(&self, entry: &PendingChange) -> Result<(), Failure> {
        let key = format!("{}-{}", self.service, entry.seq);
        let request = self.client.post(&self.url).header("idempotency-key", key);
        let answer = match request.json(&entry.change).send().await {
            Ok(answer) => answer,
            Err(error) => {
                let is_redirect = error.is_redirect();
                let reason = format!("`sync_log.apply_url`: {}", BodyError::from(error));
                return Err(match is_redirect {
                    true => Failure::Final(reason),
                    false => Failure::Passing(reason),
                });
            }
        };
        let status = answer.status();
        // Reads the whole answer, so that the connection can be reused.
        let _ = answer.bytes().await;
        let reason = format!(
            "entry {} of key `{}`: `sync_log.apply_url` returned {status}",
            entry.seq, entry.change.pk
        );
        let passing = [
            StatusCode::REQUEST_TIMEOUT,
            StatusCode::TOO_EARLY,
            StatusCode::TOO_MANY_REQUESTS,
        ];
        match status {
            _ if status.is_success() => Ok(()),
            _ if status.is_client_error() && !passing.contains(&status) => {
                Err(Failure::Final(reason))
            }
            _ => Err(Failure::Passing(reason)),
        }
    }

    /// Works on the store, with as many tries as needed: a full disk may have room again.
    async fn ask_store<T: Send + 'static>(
        &self,
        work: impl Fn(&Store, &str) -> Result<T, StoreError> + Clone + Send + 'static,
    ) -> Result<T, Failure> {
        let mut pause = FIRST_PAUSE;
        loop {
            let (work, service) = (work.clone(), self.service.clone());
            let write = move |store: &StoreAccess| store.write(|store| work(store, &service));
            let error = match self.store.run(write).await {
                Ok(value) => return Ok(value),
                Err(error) => error.to_string(),
            };
            if STORE_WAITS.pass(&self.service) {
                warn!(service = %self.service, error, "sync log replay is waiting for the store");
            }
            self.wait(&mut pause).await?;
        }
    }

    /// Waits before the next try, longer each time, unless applying is stopped.
    async fn wait(&self, pause: &mut Duration) -> Result<(), Failure> {
        let mut running = self.running.clone();
        if timeout(*pause, running.changed()).await.is_ok() {
            return Err(Failure::Stopped);
        }
        *pause = (*pause * 2).min(LONGEST_PAUSE);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
