//! Everything that must survive a restart, in one database: revisions, slots, the last good policies, overrides, releases,
//! history and sync logs. It is a file of SQLite for one controller, or a database of PostgreSQL for several. Blocking:
//! call it off the async threads. When a call returns, its change is durable. Experiments have a store of their own.

mod backup;
mod catalog;
pub mod clock;
mod controllers;
mod directory;
mod error;
mod experiments;
#[cfg(any(test, feature = "test-hooks"))]
pub mod fault;
mod follow;
mod freshness;
mod inventory;
mod postgres;
mod restore;
pub mod sealed;
mod settings;
mod sql;
mod sqlite;
mod tables;
mod take_over;

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};

use ombre_plan::document::Revision;
use parking_lot::Mutex;

use postgres::Postgres;
use postgres::leader::News;
use sql::{Db, SqlResult, Transaction};
use sqlite::{Space, Sqlite, connection, schema};
use tables::{audit, history};

pub use catalog::StoreKind;
pub use controllers::ControllerRecord;
pub use error::StoreError;
pub use experiments::{
    Counter, Cursor, Delivery, Event, EventStatus, ExperimentStore, Fact, FactKind, GroupHealth,
    Run, StoredStratum,
};
pub use follow::{Question, ReportAge, ReportKey, Request};
pub use freshness::Freshness;
pub use inventory::{Inventory, RecordKind, RecordScope};
pub use postgres::behind::Owner;
pub use postgres::{PostgresAddressError, PostgresServer};
pub use restore::{Restore, RestoreRecord, RestoreTarget};
pub use settings::StoreSettings;
pub use sql::SqlError;
pub use tables::access_files::AccessVersion;
pub use tables::audit::{AuditEntry, AuditOutcome, AuditQuery, AuditRecord, NewAudit};
pub use tables::history::{EntryKind, HistoryEntry, HistoryQuery, NewEntry, REQUEST_KEY};
pub use tables::overrides::{OverrideEntry, OverridesPart};
pub use tables::policies::{IncludedFile, PolicyFile, PolicyPart};
pub use tables::published::{Documents, PublishedChange, Stored};
pub use tables::releases::StoredRelease;
pub use tables::revisions::{PublishedPolicy, Revisions};
pub use tables::series::{SERIES_RETENTION, SeriesRow};
pub use tables::serving_envoys::EnvoyName;
pub use tables::sessions::{SessionKind, StoredSession};
pub use tables::sync_log::{Backlog, Change, Logged, PendingChange};

/// The most connections for reads, beside the one for writes.
const READERS: usize = 6;

/// The store.
#[derive(Debug)]
pub struct Store {
    database: Database,
    /// The version of the contents that the controller knows, see [`Store::changed_elsewhere`].
    known: AtomicI64,
    /// What this controller has read of the leader's changes, see [`Store::follow`].
    followed: Mutex<Option<News>>,
    settings: StoreSettings,
    /// The faults that a test has planned.
    #[cfg(any(test, feature = "test-hooks"))]
    pub faults: fault::Faults,
}

#[derive(Debug)]
enum Database {
    Sqlite(Box<Sqlite>),
    Postgres(Box<Postgres>),
}

impl Store {
    /// Opens the database in a state directory for this process alone, created or brought up to date as needed.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        Self::open_with(dir, StoreSettings::default())
    }

    /// Opens the database with these settings.
    pub fn open_with(dir: &Path, settings: StoreSettings) -> Result<Self, StoreError> {
        let database = Sqlite::open(dir, &settings)?;
        let store = Self::new(Database::Sqlite(Box::new(database)), settings)?;
        store.recover_assignment(dir).map(|()| store)
    }

    /// Opens the database for reading, also while a controller runs.
    pub fn open_read_only(dir: &Path) -> Result<Self, StoreError> {
        let database = Sqlite::open_read_only(dir)?;
        Self::new(
            Database::Sqlite(Box::new(database)),
            StoreSettings::default(),
        )
    }

    /// Opens a database of PostgreSQL. The state directory is locked too. Only reading is possible until [`Store::lead`].
    pub fn connect(
        server: PostgresServer,
        dir: &Path,
        settings: StoreSettings,
    ) -> Result<Self, StoreError> {
        let lock = directory::claim(dir)?;
        let database = Postgres::open(server, lock)?;
        directory::protect(dir);
        Self::new(Database::Postgres(Box::new(database)), settings)
    }

    /// Brings the tables of a PostgreSQL database up to date, and returns the schema before and after.
    pub fn migrate(server: &PostgresServer) -> Result<(i64, i64), StoreError> {
        let schemas = postgres::migrate(server)?;
        ExperimentStore::migrate(server).map(|()| schemas)
    }

    /// Notes a revision that Envoys may have. No controller leads with a database that does not know it.
    pub fn note_published(&self, revision: Revision) {
        if let Some(database) = self.postgres() {
            database.note_published(revision.get().cast_signed());
        }
    }

    /// Makes sure that this controller may write. Fails while another one leads.
    pub fn lead(&self) -> Result<(), StoreError> {
        // With SQLite, the lock of the directory has decided that.
        self.postgres().map_or(Ok(()), Postgres::lead)
    }

    /// Whether this controller may write, as far as it knows.
    pub fn leads(&self) -> bool {
        self.postgres().is_none_or(|database| database.epoch() != 0)
    }

    /// Whether this controller led last, also if it cannot write now.
    pub fn has_led(&self) -> bool {
        self.postgres().is_none_or(Postgres::has_led)
    }

    /// Whether what this controller knows is the newest. Does not wait for the database.
    pub fn freshness(&self) -> Freshness {
        self.postgres()
            .map_or(Freshness::Certain, Postgres::freshness)
    }

    /// Lets another controller take over at once. Nothing can be written afterwards.
    pub fn resign(&self) {
        if let Some(database) = self.postgres() {
            database.resign();
        }
    }

    /// Whether the contents are others than those that were loaded: a person restored a backup, or it is unknown whether a
    /// change was stored. Until [`Store::load`] was called, nothing that follows from the old contents can be stored.
    pub fn changed_elsewhere(&self) -> Result<bool, StoreError> {
        Ok(self.version()? != self.known.load(Ordering::Relaxed))
    }

    /// Learns whether everything can be stored, and keeps history and logs within their bounds.
    pub fn probe(&self) -> Result<(), StoreError> {
        match &self.database {
            Database::Sqlite(database) => self.reach(|| database.probe()),
            Database::Postgres(database) => {
                database.lead()?;
                self.reach(|| {
                    database.commit(database.epoch(), |change| {
                        audit::set_retention(change, self.settings.audit_retention)?;
                        history::forget_beyond_total(change)?;
                        audit::forget(change)
                    })
                })
            }
        }
    }

    /// Writes something harmless as a release is written. Others see that this controller lives.
    pub fn touch(&self) -> Result<(), StoreError> {
        match &self.database {
            Database::Sqlite(_) => self.write(schema::rewrite_version),
            Database::Postgres(database) => database.commit(database.epoch(), |_| Ok(())),
        }
    }

    fn new(database: Database, settings: StoreSettings) -> Result<Self, StoreError> {
        let store = Self {
            database,
            known: AtomicI64::new(0),
            followed: Mutex::default(),
            settings,
            #[cfg(any(test, feature = "test-hooks"))]
            faults: fault::Faults::default(),
        };
        store.known.store(store.version()?, Ordering::Relaxed);
        Ok(store)
    }

    /// The database, if other controllers can share it.
    fn postgres(&self) -> Option<&Postgres> {
        match &self.database {
            Database::Sqlite(_) => None,
            Database::Postgres(database) => Some(database),
        }
    }

    fn version(&self) -> Result<i64, StoreError> {
        match &self.database {
            Database::Sqlite(database) => database.read_at_once(connection::version),
            Database::Postgres(database) => Ok(database.epoch()),
        }
    }

    fn read<T>(&self, work: impl FnOnce(&Db<'_>) -> SqlResult<T>) -> Result<T, StoreError> {
        match &self.database {
            Database::Sqlite(database) => database.read(work),
            Database::Postgres(database) => database.read(work),
        }
    }

    /// Stores all of `work` or nothing, and nothing that follows from contents which were replaced. On a full disk it takes
    /// from the reserve.
    fn write<T>(&self, work: impl Fn(&Transaction<'_>) -> SqlResult<T>) -> Result<T, StoreError> {
        self.write_in(Space::Reserve, work)
    }

    /// [`Store::write`] for what a full disk may refuse.
    fn write_with_space<T>(
        &self,
        work: impl Fn(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.write_in(Space::Free, work)
    }

    /// [`Store::write_with_space`] for what every controller may write, whoever leads.
    fn write_beside<T>(
        &self,
        work: impl Fn(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        match &self.database {
            Database::Postgres(database) if database.epoch() == 0 => database.commit_beside(work),
            _ => self.write_with_space(work),
        }
    }

    fn write_in<T>(
        &self,
        space: Space,
        work: impl Fn(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        let known = self.known.load(Ordering::Relaxed);
        self.reach(|| match &self.database {
            Database::Sqlite(database) => {
                let written = database.commit(space, |change| {
                    let is_known = connection::version(change)? == known;
                    is_known.then(|| work(change)).transpose()
                })?;
                written.ok_or_else(|| StoreError::ChangedElsewhere(database.path().to_owned()))
            }
            Database::Postgres(database) => database.commit(known, work),
        })
    }

    /// The one way to the database. Tests end the life of the controller here.
    fn reach<T>(&self, write: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        #[cfg(any(test, feature = "test-hooks"))]
        if !self.faults.reach(fault::Side::Before) {
            return Err(StoreError::Standby("the next life".to_owned()));
        }
        let written = write();
        #[cfg(any(test, feature = "test-hooks"))]
        self.faults.reach(fault::Side::After);
        written
    }

    /// Runs SQL for a test. The store does not notice it as a change by another process.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn execute(&self, sql: &str) -> Result<(), StoreError> {
        match &self.database {
            Database::Sqlite(database) => {
                let done = database.db().execute_batch(sql);
                done.map_err(|error| database.failed(error))
            }
            Database::Postgres(database) => database.execute(sql),
        }
    }
}

#[cfg(test)]
mod tests;
