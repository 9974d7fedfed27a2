//! The store in a file, which is for one controller: the lock of its directory keeps others away. With a full disk releases
//! go on from a reserve.

pub(crate) mod connection;
pub(crate) mod reserve;
pub(crate) mod schema;

use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use rusqlite::Connection;

use crate::directory::{self, Lock};
use crate::sql::{Db, SqlError, SqlResult, Transaction};
use crate::tables::{audit, history};
use crate::{READERS, StoreError, StoreSettings, sealed, take_over};
use reserve::Reserve;

/// The database's name in the state directory.
pub(crate) const FILE: &str = "ombre.db";

/// The database.
#[derive(Debug)]
pub(crate) struct Sqlite {
    path: PathBuf,
    /// Closed before `db`: only a connection that may write checkpoints the log.
    readers: Vec<Mutex<Connection>>,
    db: Mutex<Connection>,
    reserve: Reserve,
    _lock: Option<Lock>,
}

/// Which space of the disk a change may take.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Space {
    /// Also the reserve.
    Reserve,
    /// Only what is free without it.
    Free,
}

impl Sqlite {
    /// Opens the database in a state directory for this process alone, created or brought up to date as needed.
    pub(crate) fn open(dir: &Path, settings: &StoreSettings) -> Result<Self, StoreError> {
        let lock = directory::claim(dir)?;
        let path = dir.join(FILE);
        sealed::require_database(dir, &path)?;
        let reserve = Reserve::new(dir);
        // SQLite creates two files beside the database, which a full disk would refuse.
        let db = reserve.spend(|| {
            let mut db = connection::open(&path)?;
            schema::upgrade(&mut db, &path, dir)?;
            let change = Transaction::new(Db::Sqlite(&db));
            let kept = audit::set_retention(&change, settings.audit_retention);
            kept.map_err(|error| StoreError::of_database(&path, error))?;
            Ok(db)
        })?;
        take_over::put_aside(dir);
        directory::protect(dir);
        let readers = (0..READERS).filter_map(|_| reader(&path));
        let database = Self {
            readers: readers.map(Mutex::new).collect(),
            _lock: Some(lock),
            ..Self::new(path, db)
        };
        // A full disk is reported by the first check.
        let _ = database.reserve.fill();
        let _ = reserve::preallocate(&database.db(), &database.path);
        Ok(database)
    }

    /// Opens the database for reading, also while a controller runs.
    pub(crate) fn open_read_only(dir: &Path) -> Result<Self, StoreError> {
        let path = dir.join(FILE);
        let db = connection::open_read_only(&path, "name the --state-dir of a controller")?;
        schema::require_current(&db, &path)?;
        Ok(Self::new(path, db))
    }

    /// A database that is open.
    pub(crate) fn new(path: PathBuf, db: Connection) -> Self {
        let reserve = Reserve::new(path.parent().unwrap_or(Path::new("")));
        Self {
            path,
            readers: Vec::new(),
            db: Mutex::new(db),
            reserve,
            _lock: None,
        }
    }

    /// The file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads.
    pub(crate) fn read<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        let idle = self.readers.iter().find_map(|it| it.try_lock());
        let db = idle.unwrap_or_else(|| self.db());
        work(&Db::Sqlite(&db)).map_err(|error| self.failed(error))
    }

    /// Reads the contents as they were at one time.
    pub(crate) fn read_at_once<T>(
        &self,
        work: impl FnOnce(&Db<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        let db = self.db();
        let read = || {
            let read = db.unchecked_transaction()?;
            work(&Db::Sqlite(&read))
        };
        read().map_err(|error| self.failed(error))
    }

    /// Stores all of `work` or nothing. What it did is on the disk when this returns.
    pub(crate) fn commit<T>(
        &self,
        space: Space,
        work: impl Fn(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        match space {
            Space::Reserve => self.reserve.spend(|| self.commit_once(&work)),
            Space::Free => {
                self.reserve.require_whole()?;
                let done = self.commit_once(work);
                done.map_err(|error| self.reserve.explain(error))
            }
        }
    }

    /// Learns whether there is room for everything, and keeps history, audit log and write-ahead log within their bounds.
    pub(crate) fn probe(&self) -> Result<(), StoreError> {
        let filled = self.reserve.fill();
        // Nothing is written to the database then: it would take from the reserve.
        if let Err(full @ StoreError::NoSpace(_)) = filled {
            return Err(full);
        }
        self.commit_once(|change| {
            schema::rewrite_version(change)?;
            history::forget_beyond_total(change)?;
            audit::forget(change)
        })?;
        filled?;
        let db = self.db();
        connection::trim_log(&db, &self.path)
            .and_then(|()| reserve::preallocate(&db, &self.path))
            .map_err(|error| self.reserve.explain(self.failed(error)))
    }

    pub(crate) fn db(&self) -> MutexGuard<'_, Connection> {
        self.db.lock()
    }

    pub(crate) fn failed(&self, source: impl Into<SqlError>) -> StoreError {
        StoreError::of_database(&self.path, source)
    }

    fn commit_once<T>(
        &self,
        work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
    ) -> Result<T, StoreError> {
        connection::transaction(&mut self.db(), work).map_err(|error| self.failed(error))
    }
}

/// A connection for reads. Its first query opens the log, so that it needs no file descriptor later.
fn reader(path: &Path) -> Option<Connection> {
    let db = connection::open_read_only(path, "").ok()?;
    schema::require_current(&db, path).ok().map(|()| db)
}
