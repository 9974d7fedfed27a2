//! The latest results of each run, which stay readable after the experiment has left the policy, until the run expires.

use ombre_release::duration::Moment;

use super::ExperimentStore;
use crate::StoreError;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::columns::signed;

const PUT: &str = "INSERT INTO experiment_archive VALUES (?1, ?2, ?3, ?4)
    ON CONFLICT (run) DO UPDATE SET name = excluded.name, at = excluded.at, results = excluded.results";

impl ExperimentStore {
    /// Replaces the archived results of a run.
    pub fn archive(
        &self,
        run: u64,
        name: &str,
        at: Moment,
        results: &str,
    ) -> Result<(), StoreError> {
        self.check()?;
        let at = signed(at.unix_millis());
        self.database.write(|change| {
            change
                .execute(PUT, &[&signed(run), &name, &at, &results])
                .map(drop)
        })
    }

    /// The results that were last archived under a name, by another run than the `current` one.
    pub fn archived(&self, name: &str, current: Option<u64>) -> Result<Option<String>, StoreError> {
        let sql = "SELECT results FROM experiment_archive WHERE name = ?1 AND run <> ?2 ORDER BY at DESC LIMIT 1";
        let current = current.map_or(-1, signed);
        self.database
            .read(|db| db.query_first(sql, &[&name, &current], |row| row.get(0)))
    }
}

pub(super) fn copy(from: &Db<'_>, to: &Transaction<'_>, run: i64) -> SqlResult<()> {
    let sql = "SELECT name, at, results FROM experiment_archive WHERE run = ?1";
    let found: Option<(String, i64, String)> = from.query_first(sql, &[&run], |row| {
        Ok((row.get(0)?, row.get(1)?, row.get(2)?))
    })?;
    if let Some((name, at, results)) = found {
        to.execute(PUT, &[&run, &name, &at, &results])?;
    }
    Ok(())
}
