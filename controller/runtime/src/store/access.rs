//! The store as the running controller reaches it. It may open late, and it may fail for a while: what is
//! wrong with it is known in one place, with one cause.

mod ask;
mod lease;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ombre_api::messages::Controller;
use ombre_plan::document::Revision;
use ombre_store::{Freshness, PostgresServer, Store, StoreError, StoreSettings, Stored};
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{error, info, warn};

use super::Role;
use crate::metrics::Metrics;
pub use ask::AskError;

/// The time between two signs of life to other controllers, which take over after three seconds without one.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// The store, open or not.
pub struct StoreAccess {
    dir: PathBuf,
    /// The database, if it is not a file in the directory.
    server: Option<PostgresServer>,
    settings: StoreSettings,
    store: OnceLock<Store>,
    error: RwLock<Option<String>>,
    role: watch::Sender<Role>,
    /// Set while the disk is full and releases live on the reserve.
    no_space: RwLock<Option<String>>,
    /// The newest revision that Envoys may have.
    published: AtomicU64,
    /// When this controller read last what another one has decided.
    followed: watch::Sender<Option<Instant>>,
    /// When this controller last told the leader which Envoys it serves.
    reported: watch::Sender<Option<Instant>>,
    /// Wakes when Envoys should ask another controller.
    dismissed: Notify,
    /// The controllers that share the store. Only the leader knows them.
    controllers: RwLock<Vec<Controller>>,
    metrics: Arc<Metrics>,
}

/// Why something could not be read or stored. The message says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreUnavailable(pub String);

impl StoreAccess {
    /// The store in this directory, not opened yet.
    #[cfg(any(test, feature = "testing"))]
    pub fn new(dir: &Path, metrics: Arc<Metrics>) -> Self {
        Self::with_settings(dir, None, StoreSettings::default(), metrics)
    }

    /// The store in this directory or on this server with these settings, not opened yet.
    pub fn with_settings(
        dir: &Path,
        server: Option<PostgresServer>,
        settings: StoreSettings,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            dir: dir.to_owned(),
            role: watch::Sender::new(server.as_ref().map_or(Role::Standalone, |_| Role::Isolated)),
            server,
            settings,
            store: OnceLock::new(),
            error: RwLock::new(Some("the store is being opened".to_owned())),
            no_space: RwLock::default(),
            published: AtomicU64::new(0),
            followed: watch::Sender::default(),
            reported: watch::Sender::default(),
            dismissed: Notify::new(),
            controllers: RwLock::default(),
            metrics,
        }
    }

    /// Opens the store and reads everything that a start needs. While another controller leads, it is open for reading.
    pub fn open(&self) -> Result<Stored, StoreError> {
        let opened = match (self.store.get(), &self.server) {
            (Some(store), _) => load(store),
            (None, Some(server)) => {
                let store = Store::connect(server.clone(), &self.dir, self.settings);
                store.and_then(|store| {
                    let known = self.published.load(Ordering::Relaxed);
                    store.note_published(Revision::new(known));
                    load(self.store.get_or_init(|| store))
                })
            }
            // A damaged database is opened anew when a person has replaced it.
            (None, None) => Store::open_with(&self.dir, self.settings).and_then(|store| {
                let stored = store.load()?;
                let _ = self.store.set(store);
                Ok(stored)
            }),
        };
        self.note(opened.as_ref().err());
        opened
    }

    /// The database, if it is not a file in the directory.
    pub const fn server(&self) -> Option<&PostgresServer> {
        self.server.as_ref()
    }

    /// Whether several controllers may use the store. Then nothing is published that is not stored: another one may lead.
    pub const fn is_shared(&self) -> bool {
        self.server.is_some()
    }

    /// Whether what this controller has for Envoys is the newest. One that has not opened a shared store has nothing.
    pub fn freshness(&self) -> Freshness {
        match self.store.get() {
            Some(store) => store.freshness(),
            None if self.is_shared() => Freshness::Nothing,
            None => Freshness::Certain,
        }
    }

    /// Notes a revision that Envoys may have.
    pub fn note_published(&self, revision: Revision) {
        self.published.fetch_max(revision.get(), Ordering::Relaxed);
        if let Some(store) = self.store.get() {
            store.note_published(revision);
        }
    }

    /// What this controller is now.
    pub fn role(&self) -> Role {
        *self.role.borrow()
    }

    pub fn controllers(&self) -> Vec<Controller> {
        self.controllers.read().clone()
    }

    pub fn set_controllers(&self, controllers: Vec<Controller>) {
        *self.controllers.write() = controllers;
    }

    /// Returns when this controller has the role.
    pub async fn becomes(&self, role: Role) {
        let _ = self.role.subscribe().wait_for(|now| *now == role).await;
    }

    /// Whether this controller decides, as far as it knows. The others follow.
    pub fn leads(&self) -> bool {
        self.role().decides()
    }

    /// Whether this controller led last, also if it cannot write now. The others follow.
    pub fn has_led(&self) -> bool {
        self.store.get().is_some_and(Store::has_led)
    }

    /// Lets `publish` publish what the leader has stored since the last call. Whether that was something. Blocks.
    pub fn follow(&self, publish: impl FnOnce(Stored) -> bool) -> Result<bool, StoreUnavailable> {
        let begun = self.opened()?.looked_at();
        let done = self.read(|store| store.follow(publish))?;
        if self.freshness() == Freshness::Certain {
            self.followed.send_replace(begun);
        }
        Ok(done)
    }

    /// Returns when this controller knows what was decided before this call, or after a while.
    pub async fn is_up_to_date(&self) {
        self.catches_up().await;
    }

    /// The same, and whether it does know.
    pub async fn catches_up(&self) -> bool {
        self.leads() || happens_again(&self.followed).await
    }

    /// Notes that the database has all Envoys that this controller served at this time.
    pub fn note_reported(&self, begun: Instant) {
        self.reported.send_replace(Some(begun));
    }

    /// Waits until the database has the Envoys that are here now, and this controller has read what was decided until
    /// then. `false` when that takes too long.
    pub async fn registers_envoys(&self) -> bool {
        happens_again(&self.reported).await && happens_again(&self.followed).await
    }

    /// The state directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Why nothing can be stored, if that is so.
    pub fn error(&self) -> Option<String> {
        self.error.read().clone()
    }

    /// Whether nothing can be stored here only because another controller leads: nobody has to do anything.
    pub fn waits(&self) -> bool {
        self.role() == Role::Follower
    }

    /// What a person has to know of the store, if anything: that nothing can be stored, or that the disk is full. One that
    /// follows need not store anything.
    pub fn problem(&self) -> Option<String> {
        if self.waits() {
            let is_late = self.freshness() != Freshness::Certain;
            return is_late
                .then(|| "this controller is not receiving the leader's updates".to_owned());
        }
        let error = self.error();
        let error = error
            .map(|error| format!("the store is not writable, so releases are on hold: {error}"));
        error.or_else(|| self.no_space.read().clone())
    }

    /// Learns whether there is room for everything. Only this ends the report of a full disk: a small change may still
    /// find room. Blocks.
    pub fn check(&self) -> Result<(), StoreUnavailable> {
        let store = self.opened()?;
        let mut checked = store.probe();
        let full = matches!(checked, Err(StoreError::NoSpace(_)));
        if full || checked.is_ok() {
            self.note_space(checked.as_ref().err());
        }
        if full {
            // Releases go on with the reserve, unless that failed before.
            checked = self.error().map_or(Ok(()), |_| store.touch());
        }
        self.note(checked.as_ref().err());
        checked.map_err(|error| StoreUnavailable(error.to_string()))
    }

    /// Reads from the store. Blocks.
    pub fn read<T>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, StoreError>,
    ) -> Result<T, StoreUnavailable> {
        work(self.opened()?).map_err(|error| self.counted(&error))
    }

    /// Writes what every controller may write, whichever leads: reports, sessions, proposals. The result says nothing
    /// about whether releases can be stored. Blocks.
    pub fn write_as_peer<T>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, StoreError>,
    ) -> Result<T, StoreUnavailable> {
        work(self.opened()?).map_err(|error| self.counted(&error))
    }

    /// Writes to the store, and notes whether that is possible. Blocks.
    pub fn write<T>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, StoreError>,
    ) -> Result<T, StoreUnavailable> {
        let written = work(self.opened()?);
        let error = written.as_ref().err();
        // A controller that follows may write the audit log, and still has to ask the leader for everything else.
        if error.map_or_else(|| self.leads(), StoreError::is_outage) {
            self.metrics.store_writes(error.is_none()).inc();
            self.note(error);
        }
        written.map_err(|error| StoreUnavailable(error.to_string()))
    }

    /// [`Self::read`] off the async threads.
    pub async fn read_async<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreUnavailable> {
        self.run(|store| store.read(work)).await
    }

    /// [`Self::write`] off the async threads.
    pub async fn write_async<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreUnavailable> {
        self.run(|store| store.write(work)).await
    }

    /// Uses the store off the async threads.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StoreUnavailable> + Send + 'static,
    ) -> Result<T, StoreUnavailable> {
        let store = Arc::clone(self);
        let done = spawn_blocking(move || work(&store)).await;
        done.inspect_err(|error| error!(%error, "a store operation failed unexpectedly"))
            .unwrap_or_else(|error| Err(StoreUnavailable(error.to_string())))
    }

    /// The faults of the open store.
    #[cfg(any(test, feature = "testing"))]
    #[expect(clippy::expect_used, reason = "a test that cannot go on must stop")]
    pub fn faults(&self) -> &ombre_store::fault::Faults {
        &self.store.get().expect("an open store").faults
    }

    fn counted(&self, error: &StoreError) -> StoreUnavailable {
        self.metrics.store_errors.inc();
        StoreUnavailable(error.to_string())
    }

    fn opened(&self) -> Result<&Store, StoreUnavailable> {
        self.store.get().ok_or_else(|| {
            let error = self.error();
            StoreUnavailable(error.unwrap_or_else(|| "the store is not open".to_owned()))
        })
    }

    /// Notes whether the disk is full, and logs when that changes.
    fn note_space(&self, full: Option<&StoreError>) {
        let full = full.map(ToString::to_string);
        let mut known = self.no_space.write();
        match (&full, &*known) {
            (Some(error), None) => error!("{error}"),
            (None, Some(_)) => info!("disk space is available again"),
            _ => {}
        }
        *known = full;
    }

    /// Notes the newest result, and logs when it differs from the one before.
    fn note(&self, error: Option<&StoreError>) {
        let text = error.map(ToString::to_string);
        let mut known = self.error.write();
        let is_news = known.as_ref() != text.as_ref();
        match error {
            Some(error @ StoreError::Standby(_)) if is_news => info!("{error}"),
            Some(error @ StoreError::Replaced) if is_news => warn!("{error}"),
            Some(StoreError::Standby(_) | StoreError::Replaced) => {}
            Some(error) => {
                self.metrics.store_errors.inc();
                if is_news {
                    error!(%error, "the store is not writable: policies, decisions and releases cannot change");
                }
            }
            None if known.is_some() => info!("the store is writable"),
            None => {}
        }
        let role = match error {
            _ if !self.is_shared() => Role::Standalone,
            Some(StoreError::Replaced) => Role::Follower,
            _ if self.store.get().is_some_and(Store::leads) => Role::Leader,
            Some(StoreError::Standby(_)) => Role::Follower,
            _ => Role::Isolated,
        };
        self.role
            .send_if_modified(|known| std::mem::replace(known, role) != role);
        *known = text;
    }
}

/// Whether something that is done four times a second begins after this call, and ends in time.
async fn happens_again(begun: &watch::Sender<Option<Instant>>) -> bool {
    let (called, mut begun) = (Some(Instant::now()), begun.subscribe());
    timeout(HEARTBEAT, begun.wait_for(|begun| *begun > called))
        .await
        .is_ok()
}

/// Makes this controller the one that writes, and reads everything that a start needs. One that cannot read it lets another
/// one lead.
fn load(store: &Store) -> Result<Stored, StoreError> {
    store.lead()?;
    store.load().inspect_err(|_| store.resign())
}

#[cfg(test)]
mod tests;
