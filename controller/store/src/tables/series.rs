//! Evidence over time, for charts: a row for each release and minute with traffic. No decision reads it.

use ombre_release::duration::{Millis, Moment};

use crate::sql::{Parameter, SqlResult, Transaction};
use crate::tables::columns::signed;
use crate::{Store, StoreError};

/// How long a point is kept.
pub const SERIES_RETENTION: Millis = Millis::from_secs(7 * 86_400);
/// The newest rows are kept over all services: seven days of 100 releases that always have traffic. SQLite checks its whole
/// file at each start, and fail-backs wait for that.
const KEPT_IN_ALL: i64 = 1_008_000;
/// Rows in one statement: the release loop waits for the same connection.
const BATCH: usize = 100;
/// Rows that one call forgets beyond those that it adds, for the same reason.
const FORGOTTEN: i64 = 10_000;

/// A point of one release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeriesRow {
    /// The service.
    pub service: String,
    /// The end of its minute.
    pub at: Moment,
    /// The encoded point.
    pub point: Vec<u8>,
}

impl Store {
    /// Adds points, and forgets those that are too old or too many. A full disk refuses it.
    pub fn save_series(&self, rows: &[SeriesRow], now: Moment) -> Result<(), StoreError> {
        let oldest = signed(now.before(SERIES_RETENTION).unix_millis());
        self.write_with_space(|change| {
            for batch in rows.chunks(BATCH) {
                add(change, batch)?;
            }
            // With both ends of the range, PostgreSQL takes the index.
            let sql = "DELETE FROM series WHERE id BETWEEN (SELECT MIN(id) FROM series) AND (SELECT MIN(id) FROM series) + ?1
                AND (at < ?2 OR id <= (SELECT MAX(id) FROM series) - ?3)";
            let most = FORGOTTEN + signed(rows.len() as u64);
            change
                .execute(sql, &[&most, &oldest, &KEPT_IN_ALL])
                .map(drop)
        })
    }

    /// The encoded points of a service after this time, oldest first.
    pub fn series(&self, service: &str, after: Moment) -> Result<Vec<Vec<u8>>, StoreError> {
        let sql = "SELECT point FROM series WHERE service = ?1 AND at > ?2 ORDER BY at";
        let after = signed(after.unix_millis());
        self.read(|db| db.query(sql, &[&service, &after], |row| row.get(0)))
    }
}

fn add(change: &Transaction<'_>, rows: &[SeriesRow]) -> SqlResult<()> {
    let next = "SELECT COALESCE(MAX(id), 0) + 1 FROM series";
    let next: Option<i64> = change.query_first(next, &[], |row| row.get(0))?;
    let (mut tuples, mut values) = (Vec::new(), Vec::<&dyn Parameter>::new());
    for (id, row) in (next.unwrap_or(1)..).zip(rows) {
        values.extend([&row.service as &dyn Parameter, &row.point]);
        let (at, last) = (signed(row.at.unix_millis()), values.len());
        tuples.push(format!("({id}, {at}, ?{}, ?{last})", last - 1));
    }
    let tuples = tuples.join(", ");
    let sql = format!(
        "INSERT INTO series (id, at, service, point) VALUES {tuples} ON CONFLICT DO NOTHING"
    );
    change.execute(&sql, &values).map(drop)
}
