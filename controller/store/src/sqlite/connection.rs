//! Connections to SQLite: how much they wait, what they sync, and how large the write-ahead log gets.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rusqlite::{Connection, OpenFlags, TransactionBehavior};

use crate::StoreError;
use crate::directory::{beside, make_private};
use crate::sql::{Db, SqlResult, Transaction};

/// How long a write waits for another process, such as `ombre restore`, before it fails.
const PATIENCE: Duration = Duration::from_secs(2);
/// The write-ahead log is cut down to this many bytes. SQLite copies it into the database from 4 MiB on, but the
/// file stays as large as one long reader or one large change made it.
const MOST_LOG: u32 = 16 << 20;

/// More statements than the store has.
const STATEMENTS: usize = 100;

/// Opens a database that only this user can read, for writing.
pub(crate) fn open(path: &Path) -> Result<Connection, StoreError> {
    let fix = "free space there, and let the user that runs ombre write to it";
    make_private(path).map_err(StoreError::of_file(path, fix))?;
    let configure = || -> rusqlite::Result<_> {
        let db = Connection::open(path)?;
        db.busy_timeout(PATIENCE)?;
        db.set_prepared_statement_cache_capacity(STATEMENTS);
        db.pragma_update(None, "journal_mode", "wal")?;
        // What was written is on the disk when the call returns.
        db.pragma_update(None, "synchronous", "full")?;
        db.pragma_update(None, "journal_size_limit", MOST_LOG)?;
        Ok(db)
    };
    configure().map_err(|error| StoreError::of_database(path, error))
}

/// Opens a database for reading. `fix` says what to do when there is none.
pub(crate) fn open_read_only(path: &Path, fix: &'static str) -> Result<Connection, StoreError> {
    fs::metadata(path).map_err(StoreError::of_file(path, fix))?;
    let configure = || -> rusqlite::Result<_> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let db = Connection::open_with_flags(path, flags)?;
        db.busy_timeout(PATIENCE)?;
        Ok(db)
    };
    configure().map_err(|error| StoreError::of_database(path, error))
}

/// Fails for a damaged database.
pub(crate) fn quick_check(db: &Connection, path: &Path) -> Result<(), StoreError> {
    let found = db.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0));
    match found.map_err(|error| StoreError::of_database(path, error))? {
        found if found == "ok" => Ok(()),
        found => Err(StoreError::Damaged {
            path: path.to_owned(),
            found,
        }),
    }
}

/// Commits all of `work` or nothing.
pub(crate) fn transaction<T>(
    db: &mut Connection,
    work: impl FnOnce(&Transaction<'_>) -> SqlResult<T>,
) -> SqlResult<T> {
    // Another process may write between a first read and a first write, so that the lock comes first.
    let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let done = work(&Transaction::new(Db::Sqlite(&change)))?;
    change.commit()?;
    Ok(done)
}

/// A number that changes when another connection has committed something.
pub(crate) fn version(db: &Db<'_>) -> SqlResult<i64> {
    let version = db.query_first("PRAGMA data_version", &[], |row| row.get(0))?;
    Ok(version.unwrap_or_default())
}

/// Cuts down a write-ahead log that has become too large. While another process reads, the next call does it.
pub(crate) fn trim_log(db: &Connection, path: &Path) -> rusqlite::Result<()> {
    let size = fs::metadata(beside(path, "-wal")).map_or(0, |file| file.len());
    if size <= u64::from(MOST_LOG) {
        return Ok(());
    }
    db.busy_timeout(Duration::ZERO)?;
    let trimmed = db.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()));
    db.busy_timeout(PATIENCE)?;
    trimmed
}
