//! The tables in SQLite, and how the database of an earlier release gets them: one step for each schema, never changed
//! afterwards. All steps that are missing are one transaction.

use std::path::Path;

use rusqlite::{Connection, TransactionBehavior};

use super::connection;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::columns::signed;
use crate::{StoreError, take_over};

const STEPS: &[&str] = &[
    "
    CREATE TABLE releases (
        service TEXT PRIMARY KEY,
        candidate TEXT NOT NULL,
        stable TEXT NOT NULL,
        weight REAL NOT NULL,
        awaited TEXT NOT NULL,
        state TEXT NOT NULL
    ) STRICT;
    CREATE TABLE history (
        id INTEGER PRIMARY KEY AUTOINCREMENT,
        at INTEGER NOT NULL,
        service TEXT NOT NULL,
        kind TEXT NOT NULL,
        actor TEXT,
        reason TEXT,
        detail TEXT NOT NULL
    ) STRICT;
    CREATE INDEX history_of_service ON history (service, id);
    CREATE TABLE sync_log (
        service TEXT NOT NULL,
        pk TEXT NOT NULL,
        seq INTEGER NOT NULL,
        ts INTEGER NOT NULL,
        src_ver TEXT NOT NULL,
        dst_ver TEXT NOT NULL,
        payload TEXT NOT NULL,
        received INTEGER NOT NULL,
        PRIMARY KEY (service, pk)
    ) STRICT;
    CREATE UNIQUE INDEX sync_log_order ON sync_log (service, seq);
    CREATE TABLE sync_state (
        service TEXT PRIMARY KEY,
        top INTEGER NOT NULL,
        applied INTEGER NOT NULL
    ) STRICT;
",
    // A log belongs to one release: rows up to `begun` are of earlier ones. Until now only their versions distinguished
    // them.
    "
    ALTER TABLE sync_state ADD COLUMN begun INTEGER NOT NULL DEFAULT 0;
    DELETE FROM sync_log WHERE NOT EXISTS (
        SELECT 1 FROM releases
        WHERE service = sync_log.service AND candidate = src_ver AND stable = dst_ver
    );
",
    // Everything is in the database. `take_over` reads the old releases before, and writes them again after it.
    "
    CREATE TABLE meta (
        id INTEGER PRIMARY KEY CHECK (id = 1),
        last INTEGER NOT NULL,
        policy_fingerprint INTEGER,
        policy_revision INTEGER,
        decisions INTEGER NOT NULL
    ) STRICT;
    CREATE TABLE slots (
        name TEXT PRIMARY KEY,
        arms TEXT NOT NULL
    ) STRICT;
    CREATE TABLE policies (
        position INTEGER PRIMARY KEY,
        path TEXT NOT NULL,
        text TEXT NOT NULL,
        included TEXT NOT NULL,
        accepted_at INTEGER NOT NULL
    ) STRICT;
    CREATE TABLE documents (
        kind TEXT PRIMARY KEY,
        sealed BLOB NOT NULL
    ) STRICT;
    CREATE TABLE overrides (
        service TEXT NOT NULL,
        field TEXT NOT NULL,
        name TEXT NOT NULL,
        value TEXT NOT NULL,
        actor TEXT NOT NULL,
        reason TEXT NOT NULL,
        since INTEGER NOT NULL,
        PRIMARY KEY (service, field, name)
    ) STRICT;
    CREATE TABLE xds_clusters (
        id INTEGER PRIMARY KEY CHECK (id = 1),
        bytes BLOB NOT NULL
    ) STRICT;
    DROP TABLE releases;
    -- `saved` rises each time that a release is written.
    CREATE TABLE releases (
        saved INTEGER PRIMARY KEY,
        service TEXT NOT NULL UNIQUE,
        candidate TEXT NOT NULL,
        build_id TEXT,
        stable TEXT NOT NULL,
        awaited TEXT NOT NULL,
        state TEXT NOT NULL
    ) STRICT;
    CREATE INDEX history_of_kind ON history (kind, id);
",
    // The audit log can only grow, but for what its retention gives up: rows that are too old, and rows of an outcome
    // that has too many bytes.
    "
    CREATE TABLE audit (
        id INTEGER PRIMARY KEY,
        at INTEGER NOT NULL,
        times INTEGER NOT NULL,
        principal TEXT NOT NULL,
        action TEXT NOT NULL,
        service TEXT,
        outcome TEXT NOT NULL,
        detail TEXT NOT NULL
    ) STRICT;
    CREATE INDEX audit_of_principal ON audit (outcome, principal, id);
    CREATE TABLE audit_size (
        outcome TEXT NOT NULL,
        principal TEXT NOT NULL,
        bytes INTEGER NOT NULL,
        PRIMARY KEY (outcome, principal)
    ) STRICT;
    -- The last entry that each file or webhook has.
    CREATE TABLE audit_exported (
        target TEXT PRIMARY KEY,
        last INTEGER NOT NULL
    ) STRICT;
    CREATE TABLE audit_retention (
        id INTEGER PRIMARY KEY CHECK (id = 1),
        millis INTEGER NOT NULL,
        bytes INTEGER NOT NULL
    ) STRICT;
    INSERT INTO audit_retention VALUES (1, 34560000000, 134217728);
    CREATE TRIGGER audit_added AFTER INSERT ON audit BEGIN
        INSERT OR IGNORE INTO audit_size VALUES (new.outcome, new.principal, 0);
        UPDATE audit_size SET bytes = bytes + 100 + octet_length(new.detail)
            WHERE outcome = new.outcome AND principal = new.principal;
    END;
    CREATE TRIGGER audit_deleted AFTER DELETE ON audit BEGIN
        UPDATE audit_size SET bytes = bytes - 100 - octet_length(old.detail)
            WHERE outcome = old.outcome AND principal = old.principal;
    END;
    CREATE TRIGGER audit_kept BEFORE DELETE ON audit
    WHEN old.at > unixepoch() * 1000 - (SELECT millis FROM audit_retention)
        AND (SELECT SUM(bytes) FROM audit_size WHERE outcome = old.outcome)
            <= (SELECT bytes FROM audit_retention)
    BEGIN
        SELECT RAISE(ABORT, 'the audit log is append-only');
    END;
    CREATE TRIGGER audit_unchanged BEFORE UPDATE ON audit BEGIN
        SELECT RAISE(ABORT, 'the audit log is append-only');
    END;
    -- Without it INSERT OR REPLACE would change a row.
    CREATE TRIGGER audit_not_replaced BEFORE INSERT ON audit
    WHEN EXISTS (SELECT 1 FROM audit WHERE id = new.id)
    BEGIN
        SELECT RAISE(ABORT, 'the audit log is append-only');
    END;
",
    // `ahead` identifies the last change of a key whose time was too far ahead.
    "
    ALTER TABLE sync_log ADD COLUMN ahead INTEGER;
    CREATE TABLE sync_size (
        service TEXT PRIMARY KEY,
        entries INTEGER NOT NULL,
        bytes INTEGER NOT NULL
    ) STRICT;
    INSERT INTO sync_size
        SELECT service, COUNT(*), SUM(100 + octet_length(pk) + octet_length(payload))
        FROM sync_log GROUP BY service;
    CREATE TRIGGER sync_added AFTER INSERT ON sync_log BEGIN
        INSERT OR IGNORE INTO sync_size VALUES (new.service, 0, 0);
        UPDATE sync_size SET entries = entries + 1,
            bytes = bytes + 100 + octet_length(new.pk) + octet_length(new.payload)
            WHERE service = new.service;
    END;
    CREATE TRIGGER sync_changed AFTER UPDATE OF payload ON sync_log BEGIN
        UPDATE sync_size SET bytes = bytes + octet_length(new.payload) - octet_length(old.payload)
            WHERE service = new.service;
    END;
    CREATE TRIGGER sync_deleted AFTER DELETE ON sync_log BEGIN
        UPDATE sync_size SET entries = entries - 1,
            bytes = bytes - 100 - octet_length(old.pk) - octet_length(old.payload)
            WHERE service = old.service;
    END;
",
    "
    CREATE TABLE serving_envoys (
        id INTEGER PRIMARY KEY CHECK (id = 1),
        envoys TEXT NOT NULL
    ) STRICT;
",
    // With the names in the plan of a policy, another release can decide for filters that still run it. Earlier releases
    // could not, so `names` is empty in what they wrote.
    "
    ALTER TABLE documents ADD COLUMN names TEXT;
",
    // The texts that each policy file has had, by their SHA-256. With several controllers, a file that still has an
    // earlier one changes nothing.
    "
    CREATE TABLE policy_versions (
        path TEXT NOT NULL,
        hash TEXT NOT NULL,
        since INTEGER NOT NULL,
        PRIMARY KEY (path, hash)
    ) STRICT;
",
    // Only PostgreSQL has the versions of the access file.
    "",
    // For the console.
    "
    CREATE TABLE sessions (
        hash TEXT PRIMARY KEY,
        kind TEXT NOT NULL,
        principal TEXT NOT NULL,
        identity TEXT NOT NULL,
        expires INTEGER NOT NULL
    ) STRICT;
    CREATE TABLE series (
        id INTEGER PRIMARY KEY,
        service TEXT NOT NULL,
        at INTEGER NOT NULL,
        point BLOB NOT NULL
    ) STRICT;
    CREATE UNIQUE INDEX series_of_service ON series (service, at);
    -- Without it each new entry reads those of its kind of all services, to find what its own service can forget.
    CREATE INDEX history_of_service_and_kind ON history (service, kind, id);
",
];

/// Brings the tables up to date. What an earlier release kept in files is taken over from `dir`.
pub(crate) fn upgrade(db: &mut Connection, path: &Path, dir: &Path) -> Result<(), StoreError> {
    let failed = |error: rusqlite::Error| StoreError::of_database(path, error);
    connection::quick_check(db, path)?;
    let found = version(db, path)?;
    if found == known() {
        return Ok(());
    }
    let transaction = db
        .transaction_with_behavior(TransactionBehavior::Immediate)
        .map_err(failed)?;
    let change = Transaction::new(Db::Sqlite(&transaction));
    let earlier = match found < take_over::SINCE {
        true => Some(take_over::read(&change, found, path, dir)?),
        false => None,
    };
    #[cfg(test)]
    crate::fault::step();
    let finish = || -> SqlResult<()> {
        for (_, step) in (1..).zip(STEPS).filter(|(number, _)| *number > found) {
            transaction.execute_batch(step)?;
            #[cfg(test)]
            crate::fault::step();
        }
        if let Some(earlier) = earlier {
            earlier.write(&change)?;
        }
        rewrite_version(&change)?;
        #[cfg(test)]
        crate::fault::step();
        Ok(())
    };
    finish().map_err(|error| StoreError::of_database(path, error))?;
    transaction.commit().map_err(failed)?;
    #[cfg(test)]
    crate::fault::step();
    Ok(())
}

/// Makes sure that a database which may not be changed can be read.
pub(crate) fn require_current(db: &Connection, path: &Path) -> Result<(), StoreError> {
    let (found, known) = (version(db, path)?, known());
    if found < known {
        let path = path.to_owned();
        return Err(StoreError::Earlier { path, found, known });
    }
    Ok(())
}

/// The schema of a database, unless a later release has written it.
pub(crate) fn version(db: &Connection, path: &Path) -> Result<i64, StoreError> {
    let found = db.query_row("PRAGMA user_version", [], |row| row.get(0));
    let found = found.map_err(|error| StoreError::of_database(path, error))?;
    let known = known();
    if found > known {
        let path = path.to_owned();
        return Err(StoreError::Later { path, found, known });
    }
    Ok(found)
}

/// Writes the current version, which is there already but for an upgrade.
pub(crate) fn rewrite_version(change: &Transaction<'_>) -> SqlResult<()> {
    let sql = format!("PRAGMA user_version = {}", known());
    change.execute(&sql, &[]).map(drop)
}

/// The schema of this release, in both databases.
pub(crate) fn known() -> i64 {
    signed(STEPS.len() as u64)
}

/// A new database with the tables that it had at an earlier schema.
#[cfg(test)]
pub(crate) fn of_version(path: &Path, schema: usize) -> Connection {
    let db = Connection::open(path).unwrap();
    STEPS[..schema]
        .iter()
        .for_each(|step| db.execute_batch(step).unwrap());
    db.pragma_update(None, "user_version", schema as i64)
        .unwrap();
    db
}
