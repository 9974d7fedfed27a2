//! The tables of experiments, in both databases and in backups. Their names begin with `experiment_`.

use std::path::Path;

use crate::StoreError;
use crate::sql::{Db, SqlResult};

/// Each step leads to the next schema, and is never changed afterwards. SQLite gets `WITHOUT ROWID` in place of
/// `/* clustered */`.
const STEPS: &[&str] = &["
    CREATE TABLE experiment_schema (version BIGINT NOT NULL);
    INSERT INTO experiment_schema VALUES (0);
    -- An experiment with one salt. Of its units, one in 2^halvings is kept. `used` is when a policy last had it.
    CREATE TABLE experiment_runs (
        run BIGINT PRIMARY KEY,
        halvings BIGINT NOT NULL,
        received BIGINT NOT NULL,
        lost BIGINT NOT NULL,
        used BIGINT NOT NULL
    );
    CREATE TABLE experiment_strata (
        run BIGINT NOT NULL,
        stratum BIGINT NOT NULL,
        since BIGINT NOT NULL,
        weights TEXT NOT NULL,
        health TEXT NOT NULL,
        PRIMARY KEY (run, stratum)
    );
    -- The last report of each filter that was stored.
    CREATE TABLE experiment_senders (
        sender BIGINT PRIMARY KEY,
        report BIGINT NOT NULL,
        used BIGINT NOT NULL
    );
    -- See facts.rs.
    CREATE TABLE experiment_facts (
        run BIGINT NOT NULL,
        unit BIGINT NOT NULL,
        source BIGINT NOT NULL,
        id BIGINT NOT NULL,
        at BIGINT NOT NULL,
        value DOUBLE PRECISION NOT NULL,
        PRIMARY KEY (run, unit, source, id)
    ) /* clustered */;
    CREATE UNIQUE INDEX experiment_events ON experiment_facts (run, id) WHERE id < 0;
", "
    -- See changes.rs.
    CREATE TABLE experiment_changes (
        run BIGINT NOT NULL,
        position BIGINT NOT NULL,
        previous BYTEA NOT NULL,
        PRIMARY KEY (run, position)
    );
    -- See counters.rs.
    CREATE TABLE experiment_counters (
        run BIGINT NOT NULL,
        kind BIGINT NOT NULL,
        source BIGINT NOT NULL,
        total BIGINT NOT NULL,
        PRIMARY KEY (run, kind, source)
    );
    -- What the policy said about a run from a time on.
    CREATE TABLE experiment_definitions (
        run BIGINT NOT NULL,
        since BIGINT NOT NULL,
        definition TEXT NOT NULL,
        PRIMARY KEY (run, since)
    );
", "
    -- See assignment.rs.
    CREATE TABLE experiment_assignment (id BIGINT PRIMARY KEY, slots TEXT NOT NULL);
", "
    -- Events of different units may have the same id.
    DROP INDEX experiment_events;
    CREATE INDEX experiment_events ON experiment_facts (run, id) WHERE id < 0;
    -- See archive.rs.
    CREATE TABLE experiment_archive (
        run BIGINT PRIMARY KEY,
        name TEXT NOT NULL,
        at BIGINT NOT NULL,
        results TEXT NOT NULL
    );
"];

const KNOWN: i64 = STEPS.len() as i64;

/// The schema of a database; 0 if it has none of the tables.
pub(super) fn version(db: &Db<'_>) -> SqlResult<i64> {
    let exists = match db {
        Db::Sqlite(_) => "SELECT count(*) > 0 FROM sqlite_schema WHERE name = 'experiment_schema'",
        Db::Postgres(_) => "SELECT to_regclass('experiment_schema') IS NOT NULL",
    };
    if db.query_first(exists, &[], |row| row.get(0))? != Some(true) {
        return Ok(0);
    }
    let sql = "SELECT version FROM experiment_schema";
    Ok(db.query_first(sql, &[], |row| row.get(0))?.unwrap_or(0))
}

/// The transaction that brings a database from schema `found` up to date; `None` if it is so.
///
/// # Errors
/// When a later release has written it.
pub(super) fn upgrade(found: i64, place: &Path) -> Result<Option<String>, StoreError> {
    let missing = usize::try_from(found).ok().and_then(|it| STEPS.get(it..));
    let missing = missing.ok_or_else(|| StoreError::Later {
        path: place.to_owned(),
        found,
        known: KNOWN,
    })?;
    let steps = missing.concat();
    let sql = format!("BEGIN; {steps} UPDATE experiment_schema SET version = {KNOWN}; COMMIT;");
    Ok((!missing.is_empty()).then_some(sql))
}

/// Brings a file of SQLite up to date.
pub(super) fn upgrade_file(file: &rusqlite::Connection, path: &Path) -> Result<(), StoreError> {
    let found = version(&Db::Sqlite(file)).map_err(|error| StoreError::of_database(path, error))?;
    let sql = upgrade(found, path)?.unwrap_or_default();
    let upgraded = file.execute_batch(&sql.replace("/* clustered */", "WITHOUT ROWID"));
    upgraded.map_err(|error| StoreError::of_database(path, error))
}
