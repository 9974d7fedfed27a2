//! The store in a PostgreSQL database. Several controllers may use it, and one of them leads: only that one writes.
//! Each of its changes proves it, see `leader`. When the connection is lost, the next call opens another one.

mod address;
pub(crate) mod behind;
pub(crate) mod leader;
mod migrations;
mod passfile;
pub(crate) mod readers;
mod server;
pub(crate) mod session;
pub(crate) mod transfer;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rusqlite::Connection as SqliteConnection;
use tracing::warn;

use crate::directory::Lock;
use crate::freshness::Lease;
use crate::sql::{Db, SqlError, SqlResult, Transaction};
use crate::sqlite::schema;
use crate::tables::published;
use crate::{Store, StoreError, Stored};
pub use address::PostgresAddressError;
use leader::Rival;
use readers::Readers;
pub use server::PostgresServer;
use session::Session;

/// The server gives up each statement of a change that takes longer, and a change whose controller is silent for longer:
/// one that stops within a change does not keep its locks.
const BEGIN: &str = "BEGIN;
    SET LOCAL statement_timeout = '1s';
    SET LOCAL lock_timeout = '1s';
    SET LOCAL idle_in_transaction_session_timeout = '1s'";
/// All statements see the same contents.
pub(crate) const BEGIN_READING: &str =
    "BEGIN TRANSACTION ISOLATION LEVEL REPEATABLE READ READ ONLY";
/// The time between two attempts to connect.
const PAUSE: Duration = Duration::from_millis(250);
/// How long the database is asked what became of a change.
const INQUIRY: Duration = Duration::from_secs(2);

/// The database.
#[derive(Debug)]
pub(crate) struct Postgres {
    server: PostgresServer,
    /// For the lease, for writes, and for what controllers tell each other.
    connection: Mutex<Connection>,
    readers: Readers,
    /// The epoch in which this controller leads; 0 while it does not.
    epoch: AtomicI64,
    /// For how long what this controller knows is the newest. Not held during calls.
    lease: Mutex<Option<Lease>>,
    rival: Mutex<Rival>,
    /// Whether this controller has led, and no other one has replaced it as far as it knows.
    has_led: AtomicBool,
    /// The heartbeat of the last change that was committed in this epoch.
    beat: AtomicI64,
    /// The newest revision that this controller has published or read.
    published: AtomicI64,
    /// The state directory has sealed copies and sockets, which two controllers cannot share.
    _lock: Lock,
}

/// The connection, or when and why there was none.
#[derive(Debug, Default)]
struct Connection {
    session: Option<Session>,
    refused: Option<(Instant, String)>,
}

/// What became of a change.
enum Outcome<T> {
    Stored(T),
    /// Another controller leads.
    Refused,
    /// The answer to the commit of this transaction was lost.
    Unknown(String, T, SqlError),
}

impl Postgres {
    /// Connects to a database with the tables of this release.
    pub(crate) fn open(server: PostgresServer, lock: Lock) -> Result<Self, StoreError> {
        let database = Self {
            readers: Readers::new(server.clone()).map_err(|error| failure(&server, error))?,
            server,
            connection: Mutex::default(),
            epoch: AtomicI64::new(0),
            lease: Mutex::default(),
            rival: Mutex::default(),
            has_led: AtomicBool::new(false),
            beat: AtomicI64::new(0),
            published: AtomicI64::new(0),
            _lock: lock,
        };
        let found = database.coordinate(migrations::version)?;
        migrations::require_current(found, database.server.address())?;
        Ok(database)
    }

    /// Reads. Each statement sees what was committed before it.
    pub(crate) fn read<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.readers.read(work).map_err(|error| self.failed(error))
    }

    /// Runs short statements on the lease's connection, outside a transaction and whichever controller leads.
    pub(crate) fn coordinate<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.with_session(|session| work(&Db::Postgres(session)))
    }

    /// Reads the contents as they were at one time.
    pub(crate) fn read_at_once<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.with_session(|session| transaction(session, BEGIN_READING, |db| work(db)))
    }

    /// Stores all of `work` or nothing, if this controller still leads in this epoch. When it returns, the change is
    /// committed.
    pub(crate) fn commit<T>(
        &self,
        epoch: i64,
        work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.require_epoch(epoch)?;
        let mut begun = Instant::now();
        let outcome = self.with_session(|session| {
            begun = Instant::now();
            session.run(BEGIN)?;
            let change = Transaction::new(Db::Postgres(session));
            let worked = || -> SqlResult<_> {
                let Some((id, beat)) = leader::prove(&change, epoch)? else {
                    return Ok(None);
                };
                // It went back in time, to another change of this epoch.
                if beat <= self.beat.load(Ordering::Relaxed) {
                    self.forget_epoch(epoch);
                    return Ok(None);
                }
                Ok(Some((id, beat, work(&change)?)))
            };
            let (id, beat, done) = match worked() {
                Ok(Some(worked)) => worked,
                refused => {
                    // When even this fails, the server ends it with the connection.
                    let _ = session.run("ROLLBACK");
                    return refused.map(|_| Outcome::Refused);
                }
            };
            match session.run("COMMIT") {
                Ok(()) => {
                    self.beat.store(beat, Ordering::Relaxed);
                    Ok(Outcome::Stored(done))
                }
                // A server that shuts down may refuse what it has just committed.
                Err(lost) => Ok(Outcome::Unknown(id, done, lost)),
            }
        })?;
        let done = match outcome {
            Outcome::Stored(done) => Ok(done),
            Outcome::Refused => Err(self.refused(epoch)),
            Outcome::Unknown(id, done, lost) => match self.is_committed(&id) {
                Some(true) => Ok(done),
                Some(false) => Err(self.failed(lost)),
                None => {
                    warn!(transaction = id, error = %lost, "it is unknown whether a change was stored: reloading all state");
                    self.forget_epoch(epoch);
                    Err(self.failed(lost))
                }
            },
        };
        if done.is_ok() {
            self.prolong(begun);
        }
        done
    }

    /// Stores all of `work` or nothing, whoever leads. Changes of the leader wait for it, so that what is written is in the
    /// same order for everybody.
    pub(crate) fn commit_beside<T>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.with_session(|session| {
            transaction(session, BEGIN, |change| {
                change.query("SELECT epoch FROM leader FOR UPDATE", &[], |_| Ok(()))?;
                work(change)
            })
        })
    }

    /// Whether a transaction was committed. `None` if the database does not say.
    fn is_committed(&self, id: &str) -> Option<bool> {
        let sql = "SELECT pg_xact_status(CAST(?1 AS xid8))";
        let until = Instant::now() + INQUIRY;
        loop {
            let status = self
                .coordinate(|db| db.query_first(sql, &[&id], |row| row.get::<Option<String>>(0)));
            match status.ok().flatten().flatten().as_deref() {
                Some("committed") => return Some(true),
                Some("aborted") => return Some(false),
                // It is still being committed, or the database restarts.
                _ if Instant::now() < until => sleep(Duration::from_millis(50)),
                _ => return None,
            }
        }
    }

    /// Lends the connection, and opens another one if there is none.
    fn with_session<T>(
        &self,
        work: impl FnOnce(&Session) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        let mut connection = self.connection.lock();
        let session = connection.session.take();
        let session = match session.filter(|session| !session.is_broken()) {
            Some(session) => session,
            None => self.connect(&mut connection.refused)?,
        };
        let done = work(&session);
        if !session.is_broken() {
            connection.session = Some(session);
        }
        done.map_err(|error| self.failed(error))
    }

    /// Opens a connection. Those who waited for an attempt that failed do not all try again, one after the other.
    fn connect(&self, refused: &mut Option<(Instant, String)>) -> Result<Session, StoreError> {
        if let Some((at, cause)) = refused
            && at.elapsed() < PAUSE
        {
            let cause = io::Error::other(cause.clone());
            return Err(self.failed(cause.into()));
        }
        let session = Session::open(&self.server).inspect(|_| self.server.next_generation());
        *refused = session
            .as_ref()
            .err()
            .map(|error| (Instant::now(), error.to_string()));
        session.map_err(|error| self.failed(error))
    }

    /// Runs SQL for a test.
    #[cfg(any(test, feature = "test-hooks"))]
    pub(crate) fn execute(&self, sql: &str) -> Result<(), StoreError> {
        self.with_session(|session| session.run(sql))
    }

    fn failed(&self, source: SqlError) -> StoreError {
        failure(&self.server, source)
    }
}

pub(crate) fn failure(server: &PostgresServer, source: SqlError) -> StoreError {
    let address = server.address().to_owned();
    StoreError::Postgres { address, source }
}

/// Brings the tables up to date, and returns the schema before and after.
pub(crate) fn migrate(server: &PostgresServer) -> Result<(i64, i64), StoreError> {
    let failed = |source| failure(server, source);
    let session = Session::open(server).map_err(failed)?;
    let found = migrations::version(&Db::Postgres(&session)).map_err(failed)?;
    migrations::require_known(found, server.address())?;
    migrations::run(&session, found).map_err(failed)?;
    Ok((found, schema::known()))
}

impl Store {
    /// The roles other than the owner that have privileges on the tables of PostgreSQL that decide access and traffic.
    pub fn other_roles(server: &PostgresServer) -> Result<Vec<String>, StoreError> {
        let sql = "SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE CAST(pg_get_userbyid(grantee) AS TEXT) END
            FROM pg_class, aclexplode(relacl)
            WHERE grantee <> relowner AND oid IN (to_regclass('access_files'), to_regclass('sessions'), to_regclass('releases'))
            ORDER BY 1";
        with_tables(server, BEGIN_READING, |db| {
            db.query(sql, &[], |row| row.get(0))
        })
    }
}

/// Reads the contents as they are at one time, without opening the store.
pub(crate) fn read<T>(
    server: &PostgresServer,
    work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
) -> Result<T, StoreError> {
    with_tables(server, BEGIN_READING, |db| work(db))
}

/// Copies everything into an empty database of SQLite, as it is at one time.
pub(crate) fn copy_to(server: &PostgresServer, file: &SqliteConnection) -> Result<(), StoreError> {
    with_tables(server, BEGIN_READING, |db| transfer::to_sqlite(db, file))
}

/// Replaces everything by what a database of SQLite has, and calls `then` with the replaced contents in the same transaction.
/// The controllers go on from there.
pub(crate) fn restore(
    server: &PostgresServer,
    file: &SqliteConnection,
    then: impl FnOnce(&Transaction<'_>, Stored) -> SqlResult<()>,
) -> Result<(), StoreError> {
    with_tables(server, "BEGIN", |change| {
        // The leader waits, and finds that it is replaced.
        let end = "UPDATE leader SET epoch = epoch + 1, heartbeat = 0, newest = 0";
        change.execute(end, &[])?;
        let replaced = published::read(change).unwrap_or_default();
        transfer::from_sqlite(change, file)?;
        then(change, replaced)
    })
}

/// Does all of `work` in one transaction or nothing, on a database with the tables of this release.
fn with_tables<T>(
    server: &PostgresServer,
    begin: &str,
    work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
) -> Result<T, StoreError> {
    let failed = |source| failure(server, source);
    let session = Session::open(server).map_err(failed)?;
    let found = migrations::version(&Db::Postgres(&session)).map_err(failed)?;
    migrations::require_current(found, server.address())?;
    transaction(&session, begin, work).map_err(failed)
}

/// Commits all of `work` or nothing. `begin` has the statements that begin the transaction.
pub(crate) fn transaction<T>(
    session: &Session,
    begin: &str,
    work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
) -> SqlResult<T> {
    session.run(begin)?;
    let done = work(&Transaction::new(Db::Postgres(session))).inspect_err(|_| {
        // When even this fails, the server ends it with the connection.
        let _ = session.run("ROLLBACK");
    })?;
    session.run("COMMIT").map(|()| done)
}

#[cfg(test)]
mod tests;
