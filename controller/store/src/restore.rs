//! `ombre restore`: a backup replaces the contents of the database in one transaction, also while a controller runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, TransactionBehavior};

use crate::directory::{beside, create};
use crate::sql::{Db, SqlResult, Transaction};
use crate::sqlite::{FILE, Sqlite};
use crate::sqlite::{connection, schema};
use crate::tables::{published, revisions};
use crate::{PostgresServer, Store, StoreError, StoreSettings, postgres, take_over};

/// How long a controller may be writing.
const PATIENCE: Duration = Duration::from_secs(30);

/// A backup that was checked and brought up to date, in a file that is deleted with this.
struct Checked(PathBuf);

impl Store {
    /// Replaces the contents of the database in a state directory by those of a backup. A damaged database is put aside
    /// and begun anew.
    /// When that fails, nothing changes.
    pub fn restore(dir: &Path, from: &Path) -> Result<(), StoreError> {
        let path = dir.join(FILE);
        let backup = Checked::new(from, dir)?;
        let settings = StoreSettings::default();
        let target = match Sqlite::open(dir, &settings) {
            Err(StoreError::InUse(_)) => Sqlite::open_beside(&path),
            Err(StoreError::Damaged { path: damaged, .. }) if damaged == path => {
                put_aside(&path)?;
                Sqlite::open(dir, &settings)
            }
            opened => opened,
        }?;
        let replaced = replace(&mut target.db(), &backup.0);
        replaced.map_err(|error| target.failed(error))
    }

    /// Replaces the contents of a PostgreSQL database by those of a backup. Its controllers go on from there.
    /// When that fails, nothing changes.
    pub fn restore_postgres(server: &PostgresServer, from: &Path) -> Result<(), StoreError> {
        let dir = std::env::temp_dir().join(format!("ombre-{}", std::process::id()));
        let backup = Checked::new(from, &dir)?;
        let file = connection::open_read_only(&backup.0, "free space there")?;
        let restored = postgres::restore(server, &file);
        drop((file, backup));
        let _ = fs::remove_dir_all(dir);
        restored
    }
}

impl Sqlite {
    /// Opens the database for writing while a controller runs.
    fn open_beside(path: &Path) -> Result<Self, StoreError> {
        let db = connection::open(path)?;
        schema::require_current(&db, path)?;
        Ok(Self::new(path.to_owned(), db, None))
    }
}

impl Checked {
    /// Makes sure that `from` is a backup. It is copied into `dir`, so that it is only ever read.
    fn new(from: &Path, dir: &Path) -> Result<Self, StoreError> {
        let refused = |found: String| StoreError::NotABackup {
            path: from.to_owned(),
            found,
        };
        let as_refusal = |error| match error {
            StoreError::Damaged { found, .. } => refused(found),
            error => error,
        };
        let db = connection::open_read_only(from, "name a file that `ombre backup` has written")?;
        let backup = Sqlite::new(from.to_owned(), db, None);
        let schema = check(&backup).map_err(as_refusal)?;
        let beside_it = from.parent().unwrap_or(Path::new(""));
        if schema < take_over::SINCE && !take_over::is_whole(beside_it) {
            let found =
                "its release kept the groups of users in `state.json`, which is not beside it";
            return Err(refused(found.to_owned()));
        }
        create(dir)?;
        let copy = Self(beside(&dir.join(FILE), ".restoring"));
        // One that was killed may have left it.
        let _ = fs::remove_file(&copy.0);
        backup.copy(&copy.0)?;
        let mut db = Connection::open(&copy.0).map_err(|error| backup.failed(error))?;
        schema::upgrade(&mut db, &copy.0, beside_it).map_err(as_refusal)?;
        // What the controller could not load would be lost with what it has now.
        let loaded = Sqlite::new(copy.0.clone(), db, None).read(published::read);
        loaded.map_err(as_refusal)?;
        Ok(copy)
    }
}

impl Drop for Checked {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// The schema of an undamaged database of ombre.
fn check(backup: &Sqlite) -> Result<i64, StoreError> {
    let db = backup.db();
    let ask = |sql| db.query_row(sql, [], |row| row.get::<_, String>(0));
    let tables = "SELECT count(*) || '' FROM sqlite_schema WHERE name = 'sync_state'";
    let tables = ask(tables).map_err(|error| backup.failed(error))?;
    let damaged = |found| StoreError::Damaged {
        path: backup.path().to_owned(),
        found,
    };
    if tables != "1" {
        return Err(damaged("another program has written it".to_owned()));
    }
    let found = ask("PRAGMA integrity_check(1)").map_err(|error| backup.failed(error))?;
    if found != "ok" {
        return Err(damaged(found));
    }
    schema::version(&db, backup.path())
}

/// Keeps a damaged database for a person who wants to look into it.
fn put_aside(database: &Path) -> Result<(), StoreError> {
    for ending in ["", "-wal", "-shm"] {
        let path = beside(database, ending);
        let aside = beside(&beside(database, ".damaged"), ending);
        if path.exists() {
            fs::rename(&path, aside).map_err(StoreError::of_file(&path, "move it away"))?;
        }
    }
    Ok(())
}

fn replace(db: &mut Connection, backup: &Path) -> SqlResult<()> {
    db.busy_timeout(PATIENCE)?;
    db.execute("ATTACH ?1 AS backup", [backup.to_string_lossy()])?;
    let change = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let shared = Transaction::new(Db::Sqlite(&change));
    let before = revisions::read(&shared)?;
    let tables =
        "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%'";
    let tables = change
        .prepare(tables)?
        .query_map([], |row| row.get(0))?
        .collect::<rusqlite::Result<Vec<String>>>()?;
    // Triggers count the rows of a sync log, and keep the audit log. A session that has ended must not come back.
    let is_copied = |table: &&String| {
        !table.starts_with("audit")
            && !["sync_size", "serving_envoys", "sessions", "series"].contains(&table.as_str())
    };
    for table in tables.iter().filter(is_copied) {
        // What Envoys have is known better here, unless nothing is known.
        if table != "xds_clusters" {
            change.execute_batch(&format!("DELETE FROM main.{table}"))?;
        }
        change.execute_batch(&format!(
            "INSERT OR IGNORE INTO main.{table} SELECT * FROM backup.{table}"
        ))?;
    }
    // The audit log keeps what it has, and gets back what it lacks.
    change.execute_batch(
        "INSERT INTO main.audit SELECT * FROM backup.audit WHERE id NOT IN (SELECT id FROM main.audit)",
    )?;
    revisions::publish_above(&shared, before.last)?;
    #[cfg(test)]
    crate::fault::step();
    change.commit()?;
    #[cfg(test)]
    crate::fault::step();
    Ok(())
}
