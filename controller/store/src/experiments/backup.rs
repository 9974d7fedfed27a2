//! Experiments in the file of `ombre backup`: their tables stand beside the others, whichever database they came from.

use std::path::Path;

use rusqlite::Connection;

use super::changes::leave_gap;
use super::runs::{self, StoredStratum};
use super::{Counter, ExperimentStore, FactKind, archive, counters, facts, schema};
use crate::sql::{Db, SqlResult, Transaction};
use crate::sqlite::connection;
use crate::{Inventory, RecordKind, RecordScope, StoreError, StoreKind};

const FIX: &str = "name a file that `ombre backup` has written";
const DISCARDED: [Counter; 4] = [
    Counter::Rejected,
    Counter::Dropped,
    Counter::Unmatched,
    Counter::Early,
];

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

    pub(crate) fn inventory(&self) -> Result<Inventory, StoreError> {
        self.database.read_at_once(Inventory::of_experiments)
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
            for (table, _) in StoreKind::Experiments.restored() {
                let verb = match **change {
                    Db::Sqlite(_) => "DELETE FROM",
                    Db::Postgres(_) => "TRUNCATE",
                };
                change.execute(&format!("{verb} {table}"), &[])?;
            }
            copy(&Db::Sqlite(&file), change)
        })
    }
}

impl Inventory {
    pub(crate) fn of_experiments(db: &Db<'_>) -> SqlResult<Self> {
        let (mut inventory, has_counters) = (Self::default(), schema::version(db)? > 1);
        for run in db.query("SELECT run FROM experiment_runs", &[], |row| {
            row.get::<i64>(0)
        })? {
            let scope = RecordScope::Run(run.cast_unsigned());
            for group in StoredStratum::read(db, run, None)?
                .iter()
                .flat_map(|stratum| &stratum.health)
            {
                inventory.add(scope.clone(), RecordKind::Requests, group.requests, ());
            }
            for counter in DISCARDED.into_iter().filter(|_| has_counters) {
                let count = counters::read(db, run, counter)?.into_values().sum();
                inventory.add(scope.clone(), RecordKind::Discarded, count, ());
            }
            for_each_page(db, run, |rows| {
                rows.iter()
                    .for_each(|row| inventory.add_fact(scope.clone(), *row));
                Ok(())
            })?;
        }
        Ok(inventory)
    }

    fn add_fact(&mut self, scope: RecordScope, row @ ([.., id], at, value): facts::Row) {
        let (kind, count) = match facts::fact(row).kind {
            FactKind::Exposure(..) => (RecordKind::Exposures, 1),
            FactKind::Goal(..) if id < 0 => (RecordKind::Events, 1),
            FactKind::Goal(..) => (RecordKind::GoalRequests, value as u64),
            FactKind::User(_) => (RecordKind::Logins, 1),
            // These only qualify an exposure or a login.
            FactKind::Withheld | FactKind::Visitor(_) | FactKind::Minted | FactKind::Returned => {
                return;
            }
        };
        self.add(scope, kind, count, (row.0, at, value.to_bits()));
    }
}

fn for_each_page(
    db: &Db<'_>,
    run: i64,
    mut visit: impl FnMut(&[facts::Row]) -> SqlResult<()>,
) -> SqlResult<()> {
    let mut page = facts::page(db, facts::start(run))?;
    while let Some(&(last, ..)) = page.last() {
        visit(&page)?;
        page = facts::page(db, last)?;
    }
    Ok(())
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
        if schema::version(from)? > 3 {
            archive::copy(from, to, run)?;
        }
        for_each_page(from, run, |rows| facts::put(to, rows))?;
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
