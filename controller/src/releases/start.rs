//! Starts the release loop when the store is open. Until then the documents that were published last are served
//! as they are, and nothing moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};
use tracing::error;

use super::follow::Following;
use super::gates::Gates;
use super::sampler::Sampler;
use super::{CommandError, Engine, EngineParts, Handle, Message, stopped, sync_log_applier};
use crate::evidence::cluster_traffic::ClusterTraffic;
use crate::evidence::guardrails::Guardrails;
use crate::evidence::samples::ClusterSamples;
use crate::notify::EventBus;
use crate::store::{Documents, StoreError, sealed};

/// Messages that can wait for the loop.
const INBOX: usize = 256;
/// The time between two attempts to open the store.
const PAUSE: Duration = Duration::from_secs(2);
/// The same while another controller leads: this one follows its decisions, and takes over soon after its end.
const STANDBY_PAUSE: Duration = Duration::from_millis(250);

impl Engine {
    /// A loop and its handle. Until the loop runs, every command fails.
    ///
    /// # Errors
    /// When the HTTP client cannot be built.
    pub fn new(parts: EngineParts) -> reqwest::Result<(Self, Handle)> {
        let (outbox, inbox) = mpsc::channel(INBOX);
        let (snapshot, watched) = watch::channel(Arc::default());
        let events = EventBus::default();
        let handle = Handle {
            messages: outbox.clone(),
            snapshot: watched,
            events: events.clone(),
            series: Arc::default(),
            clock: parts.clock.clone(),
        };
        let sampler = Sampler::start(
            parts.collector,
            Arc::clone(&parts.envoys),
            parts.clock.clone(),
            outbox.clone(),
        );
        let engine = Self {
            publisher: parts.publisher,
            envoys: parts.envoys,
            store: parts.store,
            metrics: parts.metrics,
            guardrails: Guardrails::start(parts.guardrails, parts.clock.clone()),
            gates: Gates::new(parts.gates),
            client: parts.clients.direct(sync_log_applier::TIME_LIMIT)?,
            sampler,
            clock: parts.clock,
            fleet: Default::default(),
            runtimes: BTreeMap::new(),
            clusters: ClusterSamples::default(),
            traffic: ClusterTraffic::default(),
            followed: None,
            sources: Vec::new(),
            unseen: Vec::new(),
            inbox,
            outbox,
            snapshot,
            events,
            series: Arc::clone(&handle.series),
            next_check: Instant::now(),
            is_unpublished: false,
            serving: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
        };
        Ok((engine, handle))
    }

    /// Opens the store and goes on from it. What a person has to repair is an error; what may pass, such as
    /// a full disk, is tried again by [`Engine::run`]. Returns whether the store is open.
    ///
    /// # Errors
    /// When another process uses the directory, or a later release has written it.
    pub fn open(&mut self) -> Result<bool, StoreError> {
        let copies = sealed::read(self.store.dir());
        if let Some(revision) = copies.as_ref().and_then(Documents::newest) {
            self.store.note_published(revision);
        }
        match self.publisher.open() {
            Ok(stored) => {
                self.restore(&stored.releases);
                return Ok(true);
            }
            Err(
                error @ (StoreError::InUse(_)
                | StoreError::Later { .. }
                | StoreError::NotMigrated(_)),
            ) => return Err(error),
            // The copies on this machine may be older than what Envoys have from the leader.
            Err(StoreError::Standby(_)) => return Ok(false),
            Err(_) => {}
        }
        if let Some(copies) = copies {
            self.publisher.serve_copies(&copies);
        }
        Ok(false)
    }

    /// Runs the loop until `stop` becomes true. `is_open` is what [`Engine::open`] returned.
    pub async fn run(mut self, mut is_open: bool, mut stop: watch::Receiver<bool>) {
        let mut pause = match self.store.is_shared() {
            true => STANDBY_PAUSE,
            false => PAUSE,
        };
        let mut following = Following::default();
        while !is_open {
            tokio::select! {
                () = stopped(&mut stop) => return,
                () = self.refuse_commands(pause) => {}
            }
            let publisher = Arc::clone(&self.publisher);
            match spawn_blocking(move || publisher.open()).await {
                Ok(Ok(stored)) => {
                    self.restore(&stored.releases);
                    is_open = true;
                }
                // The store has logged it. The leader may end, or a person restore a backup.
                Ok(Err(StoreError::Standby(_) | StoreError::Behind(_))) => {
                    pause = STANDBY_PAUSE;
                    self.follow(&mut following).await;
                }
                Ok(Err(_)) => pause = PAUSE,
                Err(error) => error!(%error, "opening the store failed unexpectedly"),
            }
        }
        self.work(stop).await;
    }

    /// Answers commands with an error until it is time to try again.
    async fn refuse_commands(&mut self, pause: Duration) {
        let until = Instant::now() + pause;
        loop {
            let message = tokio::select! {
                () = sleep_until(until) => return,
                message = self.inbox.recv() => message,
            };
            if let Some(Message::Command { reply, .. }) = message {
                // The client may have disconnected.
                let _ = reply.send(Err(CommandError::Stopped));
            }
        }
    }
}
