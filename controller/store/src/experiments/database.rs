//! The connections of the store of experiments: one for writes, and others for reads.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rusqlite::Connection;

use super::{ExperimentStore, schema};
use crate::postgres::readers::Readers;
use crate::postgres::session::Session;
use crate::postgres::{failure, transaction};
use crate::sql::{Db, SqlError, SqlResult, Transaction};
use crate::sqlite::{connection, reserve};
use crate::{PostgresServer, StoreError, directory};

pub(super) const FILE: &str = "experiments.db";
/// In KiB. Units arrive in random order, so every write needs pages from all over the file.
const CACHE: i64 = 16 << 10;
/// The bytes that experiments leave free. On a full disk they would take what the reserve frees for a fail-back.
const LEFT_FREE: u64 = 32 << 20;
/// Writers of all controllers take turns, so that none deadlocks another or overwrites its counts. One that stops
/// within a change loses its turn.
const BEGIN: &str = "BEGIN;
    SET LOCAL lock_timeout = '3s';
    SET LOCAL idle_in_transaction_session_timeout = '3s';
    SELECT version FROM experiment_schema FOR UPDATE";

#[derive(Debug)]
pub(super) enum Database {
    Sqlite(Box<File>),
    Postgres(Box<Server>),
}

#[derive(Debug)]
pub(super) struct File {
    path: PathBuf,
    /// SQLite keeps writing to a file that was deleted.
    inode: Option<u64>,
    writer: Mutex<Connection>,
    readers: Mutex<Vec<Connection>>,
}

#[derive(Debug)]
pub(super) struct Server {
    server: PostgresServer,
    writer: Mutex<Option<Session>>,
    readers: Readers,
}

impl ExperimentStore {
    /// Opens the file in a state directory, created or brought up to date as needed.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        directory::create(dir)?;
        let path = dir.join(FILE);
        let writer = connection::open(&path).map_err(explained)?;
        let sized = writer.pragma_update(None, "cache_size", -CACHE);
        sized.map_err(|error| StoreError::of_database(&path, error))?;
        schema::upgrade_file(&writer, &path).map_err(explained)?;
        Ok(Self::of_file(path, writer))
    }

    /// Opens the store for [`ExperimentStore::add_to_backup`] without upgrading it, because the controller of an earlier
    /// release may still use it. `None` if there is none.
    pub fn open_for_backup(
        server: Option<&PostgresServer>,
        dir: &Path,
    ) -> Result<Option<Self>, StoreError> {
        let path = dir.join(FILE);
        let store = match server {
            Some(server) => Self::of_server(server, None)?,
            None if path.exists() => {
                Self::of_file(path.clone(), connection::open(&path).map_err(explained)?)
            }
            None => return Ok(None),
        };
        let found = store.database.read(schema::version)?;
        schema::upgrade(
            found,
            server.map_or(&path, |server| Path::new(server.address())),
        )?;
        Ok((found > 0).then_some(store))
    }

    fn of_file(path: PathBuf, writer: Connection) -> Self {
        let database = Database::Sqlite(Box::new(File {
            inode: inode(&path),
            path,
            writer: Mutex::new(writer),
            readers: Mutex::default(),
        }));
        Self { database }
    }

    /// Opens the store for a restore. A damaged file is set aside first.
    pub(crate) fn open_to_replace(
        server: Option<&PostgresServer>,
        dir: &Path,
    ) -> Result<Self, StoreError> {
        if let Some(server) = server {
            return Self::connect(server);
        }
        let path = dir.join(FILE);
        let checked = connection::open(&path).and_then(|db| connection::quick_check(&db, &path));
        if let Err(StoreError::Damaged { .. }) = checked {
            directory::put_aside(&path)?;
        }
        Self::open(dir)
    }

    /// Fails if writes would be refused or lost, without writing.
    pub fn check(&self) -> Result<(), StoreError> {
        if let Database::Sqlite(file) = &self.database
            && inode(&file.path) != file.inode
        {
            let moved = std::io::Error::other("the file was moved or replaced");
            return Err(StoreError::of_file(&file.path, "restart the controller")(
                moved,
            ));
        }
        self.database.require_space()
    }

    /// Whether a state directory has such a file.
    pub fn is_in(dir: &Path) -> bool {
        dir.join(FILE).exists()
    }

    /// Connects to a PostgreSQL database that [`ExperimentStore::migrate`] has prepared.
    pub fn connect(server: &PostgresServer) -> Result<Self, StoreError> {
        let (session, missing) = missing_steps(server)?;
        if missing.is_some() {
            return Err(StoreError::NotMigrated(server.address().to_owned()));
        }
        Self::of_server(server, Some(session))
    }

    fn of_server(server: &PostgresServer, writer: Option<Session>) -> Result<Self, StoreError> {
        let database = Database::Postgres(Box::new(Server {
            server: server.clone(),
            writer: Mutex::new(writer),
            readers: Readers::new(server.clone()).map_err(|error| failure(server, error))?,
        }));
        Ok(Self { database })
    }

    /// Creates the tables in a PostgreSQL database, or brings them up to date.
    pub fn migrate(server: &PostgresServer) -> Result<(), StoreError> {
        let (session, missing) = missing_steps(server)?;
        let migrated = missing.map_or(Ok(()), |sql| session.migrate(&sql));
        migrated.map_err(|error| failure(server, error))
    }
}

impl Database {
    /// Refuses to grow on a disk that is nearly full.
    fn require_space(&self) -> Result<(), StoreError> {
        let Self::Sqlite(file) = self else {
            return Ok(());
        };
        if reserve::has_room(&file.path, LEFT_FREE) {
            return Ok(());
        }
        let full = StoreError::of_file(
            &file.path,
            "free space there: the last 32 MiB are kept for releases",
        );
        Err(full(std::io::ErrorKind::StorageFull.into()))
    }

    /// Stores all of `work` or nothing. When it returns, the change is durable.
    pub(super) fn write<T>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        let written = || match self {
            Self::Sqlite(file) => connection::transaction(&mut file.writer.lock(), work),
            Self::Postgres(database) => {
                let mut writer = database.writer.lock();
                let session = writer.take().filter(|session| !session.is_broken());
                let session = session.map_or_else(|| Session::open(&database.server), Ok)?;
                // After a failure the connection may be within a transaction, and so it is not kept.
                let done = transaction(&session, BEGIN, work)?;
                *writer = Some(session);
                Ok(done)
            }
        };
        written().map_err(|error| self.failed(error))
    }

    /// Reads. Each statement sees what was committed before it.
    pub(super) fn read<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        let read = match self {
            Self::Sqlite(file) => {
                let idle = file.readers.lock().pop();
                let fix = "restart the controller, which creates it";
                let reader =
                    idle.map_or_else(|| connection::open_read_only(&file.path, fix), Ok)?;
                let read = work(&Db::Sqlite(&reader));
                file.readers.lock().push(reader);
                read
            }
            Self::Postgres(database) => database.readers.read(work),
        };
        read.map_err(|error| self.failed(error))
    }

    /// Reads the contents as they were at one time.
    pub(super) fn read_at_once<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        self.read(|db| match db {
            Db::Sqlite(reader) => reader.unchecked_transaction().map(|_open| work(db))?,
            Db::Postgres(session) => session
                .run("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
                .and_then(|()| work(db)),
        })
    }

    fn failed(&self, error: SqlError) -> StoreError {
        match self {
            Self::Sqlite(file) => explained(StoreError::of_database(&file.path, error)),
            Self::Postgres(database) => failure(&database.server, error),
        }
    }
}

fn inode(path: &Path) -> Option<u64> {
    Some(path.metadata().ok()?.ino())
}

fn missing_steps(server: &PostgresServer) -> Result<(Session, Option<String>), StoreError> {
    let failed = |error| failure(server, error);
    let session = Session::open(server).map_err(failed)?;
    let found = schema::version(&Db::Postgres(&session)).map_err(failed)?;
    Ok((
        session,
        schema::upgrade(found, Path::new(server.address()))?,
    ))
}

/// Damage here costs results, not the groups of users.
fn explained(error: StoreError) -> StoreError {
    match error {
        StoreError::Damaged { path, found } => StoreError::File {
            path,
            source: std::io::Error::other(format!("it is damaged: {found}")),
            fix: "stop ombre and move the file away; `ombre restore` then brings results back from a backup",
        },
        other => other,
    }
}
