//! Experiments in the file of `ombre backup`: their tables stand beside the others, whichever database they came from.

use std::path::Path;

use rusqlite::Connection;

use super::changes::leave_gap;
use super::runs::{self, StoredStratum};
use super::{ExperimentStore, counters, facts, schema};
use crate::StoreError;
use crate::sql::{Db, SqlResult, Transaction};
use crate::sqlite::connection;

const FIX: &str = "name a file that `ombre backup` has written";

impl ExperimentStore {
    /// Adds all experiments to a backup, as they are at one time. When that fails, it has none.
    pub fn add_to_backup(&self, backup: &Path) -> Result<(), StoreError> {
        let failed = |error| StoreError::of_database(backup, error);
        let file = Connection::open(backup).map_err(failed)?;
        schema::upgrade_file(&file, backup)?;
        let change = file.unchecked_transaction().map_err(failed)?;
        let target = Transaction::new(Db::Sqlite(&change));
        self.database.read_at_once(|db| copy(db, &target))?;
        change.commit().map_err(failed)
    }

    /// Whether a backup has experiments.
    ///
    /// # Errors
    /// When it cannot be read, or a later release has written them.
    pub fn is_in_backup(backup: &Path) -> Result<bool, StoreError> {
        let file = connection::open_read_only(backup, FIX)?;
        // The restore of the other tables says what is wrong with a file that is no database.
        let db = Db::Sqlite(&file);
        schema::upgrade(schema::version(&db).unwrap_or(0), backup)?;
        let run = db.query_first("SELECT run FROM experiment_runs LIMIT 1", &[], |_| Ok(()));
        Ok(run.is_ok_and(|found| found.is_some()))
    }

    /// Replaces all experiments by those of a backup that has some. When that fails, nothing changes.
    pub fn restore(&self, backup: &Path) -> Result<(), StoreError> {
        let file = connection::open_read_only(backup, FIX)?;
        self.database.write(|change| {
            let runs = "SELECT run FROM experiment_runs";
            for db in [**change, Db::Sqlite(&file)] {
                for run in db.query(runs, &[], |row| row.get(0))? {
                    leave_gap(change, run)?;
                }
            }
            for table in schema::CONTENTS {
                let verb = match **change {
                    Db::Sqlite(_) => "DELETE FROM",
                    Db::Postgres(_) => "TRUNCATE",
                };
                change.execute(&format!("{verb} experiment_{table}"), &[])?;
            }
            copy(&Db::Sqlite(&file), change)
        })
    }
}

/// Senders are left out: they belong to the filters that run now.
fn copy(from: &Db<'_>, to: &Transaction<'_>) -> SqlResult<()> {
    let runs = from.query(
        "SELECT run, halvings, received, lost, used FROM experiment_runs",
        &[],
        |row| {
            Ok([
                row.get::<i64>(0)?,
                row.get(1)?,
                row.get(2)?,
                row.get(3)?,
                row.get(4)?,
            ])
        },
    )?;
    for [run, halvings, received, lost, used] in runs {
        to.execute(
            "INSERT INTO experiment_runs VALUES (?1, ?2, ?3, ?4, ?5)",
            &[&run, &halvings, &received, &lost, &used],
        )?;
        for stratum in StoredStratum::read(from, run, None)? {
            stratum.store(to, run)?;
        }
        if schema::version(from)? > 1 {
            copy_accounts(from, to, run)?;
        }
        let mut rows = facts::page(from, facts::start(run))?;
        while let Some(&(last, ..)) = rows.last() {
            facts::put(to, &rows)?;
            rows = facts::page(from, last)?;
        }
    }
    Ok(())
}

fn copy_accounts(from: &Db<'_>, to: &Transaction<'_>, run: i64) -> SqlResult<()> {
    for (since, definition) in runs::definitions(from, run)? {
        runs::define(to, run, since, &definition)?;
    }
    let sql = "SELECT kind, source, total FROM experiment_counters WHERE run = ?1";
    let counts = from.query(sql, &[&run], |row| {
        Ok(([run, row.get(0)?, row.get(1)?], row.get(2)?))
    })?;
    counts
        .into_iter()
        .try_for_each(|(key, count)| counters::add(to, key, count))
}
