//! Applies a sync log to one store, up to a given entry. The log has one entry for each key, so
//! that several can be in flight at once and the changes of a key never overtake each other. An entry counts
//! as applied when it and all before it were answered with 2xx. Applying one again after a crash changes
//! nothing: each entry is the whole new state of its key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use futures_util::stream::{self, StreamExt};
use ombre_language::policy::SyncTarget;
use ombre_runtime::http_clients::body::BodyError;
use ombre_runtime::logging::LogLimit;
use ombre_runtime::store::access::StoreAccess;
use ombre_store::{PendingChange, Store, StoreError};
use reqwest::{Client, StatusCode};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{error, warn};

/// The time for one entry. Stopping waits for entries in flight.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(2);
/// Entries that are read, and marked as applied, together.
const BATCH: u32 = 1024;
/// Entries in flight at once: 100,000 entries of 4 ms each take less than 30 s.
const AT_ONCE: usize = 16;
/// An entry that is refused (4xx) this many times is refused for good.
const TRIES: u32 = 3;
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(50))
    .with_max_delay(Duration::from_secs(1))
    .without_max_times();

/// A log may have 500,000 entries, each of which fails while its receiver is away.
static RETRIED: LogLimit = LogLimit::new();
static STORE_WAITS: LogLimit = LogLimit::new();

/// A sync log that is being applied.
pub(super) struct SyncLogApplier {
    /// Applying stops when this is gone.
    running: watch::Sender<()>,
    task: JoinHandle<()>,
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
    target: SyncTarget,
    until: u64,
    client: Client,
    store: Arc<StoreAccess>,
    running: watch::Receiver<()>,
}

impl SyncLogApplier {
    /// Applies the entries up to `until`. Unless it is stopped, `on_end` then gets that number, or why an entry failed.
    pub(super) fn start<F: Future<Output = ()> + Send>(
        target: SyncTarget,
        until: u64,
        client: &Client,
        store: &Arc<StoreAccess>,
        on_end: impl FnOnce(Result<u64, String>) -> F + Send + 'static,
    ) -> Self {
        let (running, mut is_running) = watch::channel(());
        let work = Work {
            target,
            until,
            client: client.clone(),
            store: Arc::clone(store),
            running: is_running.clone(),
        };
        let task = tokio::spawn(async move {
            let result = match work.run().await {
                Ok(()) => Ok(until),
                Err(Failure::Final(reason) | Failure::Passing(reason)) => {
                    error!(service = %work.target.service, reason, "the sync log cannot be applied");
                    Err(reason)
                }
                Err(Failure::Stopped) => return,
            };
            // The loop reads no messages while it waits for this task to stop.
            tokio::select! {
                () = on_end(result) => {}
                _ = is_running.changed() => {}
            }
        });
        Self { running, task }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.task.is_finished()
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
        let mut applied = self.ask_store(Store::cursor).await?;
        while applied < self.until {
            let (after, until) = (applied, self.until);
            let mut batch = self
                .ask_store(move |store, service, _| store.pending(service, after, until, BATCH))
                .await?;
            // Entries that were replaced after the freeze have moved behind its end.
            let whole = batch.last().map_or(until, |last| last.seq);
            let version = self.target.version.as_ref();
            batch.retain(|it| version.is_none_or(|version| *version == it.change.dst_ver));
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
            self.ask_store(move |store, service, version| store.advance(service, version, reached))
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
        let (mut pauses, mut refused) = (BACKOFF.build(), 0);
        loop {
            if self.running.has_changed().is_err() || failed.load(Ordering::Relaxed) {
                return Err(Failure::Stopped);
            }
            match self.apply(entry).await {
                Ok(()) => return Ok(()),
                Err(Failure::Passing(reason)) if RETRIED.pass(&self.target.service) => {
                    warn!(service = %self.target.service, seq = entry.seq, reason, "retrying a sync log entry");
                }
                Err(Failure::Passing(_)) => {}
                Err(failure) => {
                    refused += 1;
                    if refused >= TRIES {
                        return Err(failure);
                    }
                }
            }
            self.wait(&mut pauses).await?;
        }
    }

    async fn apply(&self, entry: &PendingChange) -> Result<(), Failure> {
        let key = format!("{}-{}", self.target.service, entry.seq);
        let request = self
            .client
            .post(&self.target.url)
            .header("idempotency-key", key);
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
        work: impl Fn(&Store, &str, Option<&str>) -> Result<T, StoreError> + Clone + Send + 'static,
    ) -> Result<T, Failure> {
        let mut pauses = BACKOFF.build();
        loop {
            let work = work.clone();
            let SyncTarget {
                service, version, ..
            } = self.target.clone();
            let write = move |store: &StoreAccess| {
                store.write(|store| work(store, &service, version.as_deref()))
            };
            let error = match self.store.run(write).await {
                Ok(value) => return Ok(value),
                Err(error) => error.to_string(),
            };
            if STORE_WAITS.pass(&self.target.service) {
                warn!(service = %self.target.service, error, "sync log replay is waiting for the store");
            }
            self.wait(&mut pauses).await?;
        }
    }

    /// Waits before the next try, longer each time, unless applying is stopped.
    async fn wait(&self, pauses: &mut ExponentialBackoff) -> Result<(), Failure> {
        let mut running = self.running.clone();
        if timeout(pauses.next().unwrap_or_default(), running.changed())
            .await
            .is_ok()
        {
            return Err(Failure::Stopped);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
