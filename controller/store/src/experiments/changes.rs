//! An undo log of the latest changes to a run's facts. With it, any controller sees the changed people as they were when
//! it last counted them. A reader that finds a gap counts everybody again.

use std::collections::BTreeMap;

use super::facts::{self, Key, Row};
use crate::sql::{Db, SqlResult, Transaction};

/// The changes of a run that are kept.
const KEPT: i64 = 100_000;

/// A position in the changes of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor(i64);

/// The time and value that changed rows had before. `None` for new ones.
pub(super) type Previous = BTreeMap<Key, Option<(i64, f64)>>;

/// The changes of one transaction, by run. `None` leaves a gap.
#[derive(Default)]
pub(super) struct Changes(BTreeMap<i64, Option<Previous>>);

impl Changes {
    /// Writes rows, each with the row that it replaces.
    pub(super) fn put(
        &mut self,
        change: &Transaction<'_>,
        rows: impl Iterator<Item = (Row, Option<Row>)>,
    ) -> SqlResult<()> {
        let mut written = Vec::new();
        for (row @ (key @ [run, ..], ..), before) in
            rows.filter(|(row, before)| Some(*row) != *before)
        {
            if let Some(previous) = self.0.entry(run).or_insert_with(|| Some(Previous::new())) {
                previous
                    .entry(key)
                    .or_insert(before.map(|(_, at, value)| (at, value)));
            }
            written.push(row);
        }
        written.sort_unstable_by_key(|(key, ..)| *key);
        facts::put(change, &written)
    }

    /// Leaves a gap, because taking a mistyped 10¹² back from a sum of squares would leave only its rounding error.
    pub(super) fn delete(&mut self, change: &Transaction<'_>, rows: &[Row]) -> SqlResult<()> {
        self.0
            .extend(rows.iter().map(|([run, ..], ..)| (*run, None)));
        facts::delete(change, rows)
    }

    pub(super) fn store(self, change: &Transaction<'_>) -> SqlResult<()> {
        self.0
            .into_iter()
            .try_for_each(|(run, previous)| append(change, run, &previous.unwrap_or_default()))
    }
}

/// Makes every reader of a run start over.
pub(super) fn leave_gap(change: &Transaction<'_>, run: i64) -> SqlResult<()> {
    append(change, run, &Previous::new())
}

fn append(change: &Transaction<'_>, run: i64, previous: &Previous) -> SqlResult<()> {
    let position = latest(change, run)?.0 + previous.len().max(1) as i64;
    let bytes = postcard::to_vec(previous).unwrap_or_default();
    change.execute(
        "INSERT INTO experiment_changes VALUES (?1, ?2, ?3)",
        &[&run, &position, &bytes],
    )?;
    change
        .execute(
            "DELETE FROM experiment_changes WHERE run = ?1 AND position < ?2",
            &[&run, &(position - KEPT)],
        )
        .map(drop)
}

pub(super) fn latest(db: &Db<'_>, run: i64) -> SqlResult<Cursor> {
    let sql =
        "SELECT position FROM experiment_changes WHERE run = ?1 ORDER BY position DESC LIMIT 1";
    Ok(Cursor(
        db.query_first(sql, &[&run], |row| row.get(0))?.unwrap_or(0),
    ))
}

/// What changed after a cursor; `None` if the log has a gap.
pub(super) fn since(
    db: &Db<'_>,
    run: i64,
    Cursor(mut reached): Cursor,
) -> SqlResult<Option<Previous>> {
    let sql = "SELECT previous FROM experiment_changes WHERE run = ?1 AND position > ?2 ORDER BY position DESC";
    let mut all = Previous::new();
    for bytes in db.query(sql, &[&run, &reached], |row| row.get::<Vec<u8>>(0))? {
        let previous: Previous = postcard::from_bytes(&bytes).unwrap_or_default();
        reached += previous.len() as i64;
        all.extend(previous);
    }
    Ok((Cursor(reached) == latest(db, run)?).then_some(all))
}
