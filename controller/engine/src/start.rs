//! Builds the release loop, and starts it from the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ombre_evidence::cluster_traffic::ClusterTraffic;
use ombre_evidence::guardrails::Guardrails;
use ombre_evidence::statistics::ClusterSamples;
use ombre_store::StoreError;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::builds::Runners;
use super::gates::Gates;
use super::lanes::Lanes;
use super::sampler::Sampler;
use super::sync_logs::SyncLogs;
use super::{Engine, EngineParts, Handle, Inbox, stopped, sync_log_applier};

/// The time between two attempts to open the store.
const PAUSE: Duration = Duration::from_secs(2);

impl Engine {
    /// A loop and its handle. Until the loop runs, every command fails.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    #[cfg(any(test, feature = "testing"))]
    pub fn new(parts: EngineParts) -> reqwest::Result<(Self, Handle)> {
        let handle = Handle::new(parts.clock.clone());
        Ok((Self::attach(parts, &handle, handle.open_inbox())?, handle))
    }

    /// A loop behind an existing handle.
    pub fn attach(
        parts: EngineParts,
        handle: &Handle,
        (outbox, inbox): Inbox,
    ) -> reqwest::Result<Self> {
        let sampler = Sampler::start(
            parts.collector,
            Arc::clone(&parts.envoys),
            parts.clock.clone(),
            outbox.clone(),
        );
        let client = parts.clients.direct(sync_log_applier::TIME_LIMIT)?;
        let sync_logs = SyncLogs::new(
            Arc::clone(&parts.store),
            client,
            parts.clock.clone(),
            outbox.clone(),
        );
        Ok(Self {
            publisher: parts.publisher,
            envoys: parts.envoys,
            store: parts.store,
            metrics: parts.metrics,
            guardrails: Guardrails::start(parts.guardrails, parts.clock.clone()),
            gates: Gates::new(parts.gates),
            sampler,
            started: parts.clock.now(),
            stable_slots: BTreeMap::new(),
            sync_logs,
            runners: Runners::new(parts.clock.now()),
            clock: parts.clock,
            fleet: Default::default(),
            runtimes: BTreeMap::new(),
            clusters: ClusterSamples::default(),
            traffic: ClusterTraffic::default(),
            lanes: Lanes::default(),
            followed: None,
            sources: Vec::new(),
            unseen: Vec::new(),
            bypassed: Vec::new(),
            inbox,
            outbox,
            handle: handle.clone(),
            next_check: Instant::now(),
            is_unpublished: false,
            serving: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
        })
    }

    /// Opens the store and goes on from it. What a person has to repair is an error; what may pass, such as
    /// a full disk, is tried again by [`Engine::run`]. Returns whether the store is open.
    ///
    /// # Errors
    /// When another process uses the directory, or a later release has written it.
    pub fn open(&mut self) -> Result<bool, StoreError> {
        let stored = self.publisher.start()?;
        Ok(stored
            .map(|stored| self.restore(&stored.releases))
            .is_some())
    }

    /// Runs the loop until `stop` becomes true or the lease is lost. `is_open` is what [`Engine::open`] returned.
    pub async fn run(mut self, mut is_open: bool, mut stop: watch::Receiver<bool>) {
        while !is_open {
            if timeout(PAUSE, stopped(&mut stop)).await.is_ok() {
                return;
            }
            is_open = self.open().unwrap_or_default();
        }
        self.work(stop).await;
    }
}
