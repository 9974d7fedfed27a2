//! Counts of what a run does not store, so that every event is accounted for.

use std::collections::BTreeMap;

use super::ExperimentStore;
use crate::StoreError;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::columns::{signed, unsigned};

/// What is counted. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    /// Rows that were not valid.
    Rejected = 0,
    /// Actions past the limit of their unit.
    Dropped = 1,
    /// Deleted actions of units that were never exposed.
    Unmatched = 2,
    /// The same from before the experiment, or after its end.
    Early = 3,
    /// Reported logins, with their repetitions.
    Logins = 4,
}

impl ExperimentStore {
    /// A counter of a run, by the source of goals. Source 0 stands for none.
    pub fn counts(&self, run: u64, counter: Counter) -> Result<BTreeMap<u32, u64>, StoreError> {
        self.database.read(|db| read(db, signed(run), counter))
    }
}

pub(super) fn read(db: &Db<'_>, run: i64, counter: Counter) -> SqlResult<BTreeMap<u32, u64>> {
    let sql = "SELECT source, total FROM experiment_counters WHERE run = ?1 AND kind = ?2";
    let found = db.query(sql, &[&run, &(counter as i64)], |row| {
        Ok((row.get::<i64>(0)? as u32, unsigned(row.get(1)?)))
    })?;
    Ok(found.into_iter().collect())
}

/// Adds to the counter with this run, kind and source.
pub(super) fn add(
    change: &Transaction<'_>,
    [run, kind, source]: [i64; 3],
    count: i64,
) -> SqlResult<()> {
    let sql = "INSERT INTO experiment_counters AS known VALUES (?1, ?2, ?3, ?4)
        ON CONFLICT (run, kind, source) DO UPDATE SET total = known.total + excluded.total";
    if count > 0 {
        change.execute(sql, &[&run, &kind, &source, &count])?;
    }
    Ok(())
}
