//! How much sync logs may take of the disk, and of the time that a fail-back has to apply them.

use crate::sql::{SqlResult, Transaction};
use crate::tables::columns::{signed, unsigned};
use crate::{StoreError, StoreSettings};

/// All sync logs together may take so many times what one may.
const IN_ALL: u64 = 4;
/// Rows that one statement deletes: PostgreSQL limits its time.
const BATCH: usize = 10_000;

/// The quota that a service or all of them exceed. What was applied is forgotten first: it is kept only in case that it
/// is sent again.
pub(super) fn exceeded(
    change: &Transaction<'_>,
    service: &str,
    settings: &StoreSettings,
) -> SqlResult<Option<StoreError>> {
    let Some(_) = check(change, service, settings)? else {
        return Ok(None);
    };
    let applied = "SELECT service, applied FROM sync_state";
    let applied: Vec<(String, i64)> =
        change.query(applied, &[], |row| Ok((row.get(0)?, row.get(1)?)))?;
    for (service, applied) in applied {
        let sql = "DELETE FROM sync_log WHERE service = ?1 AND seq IN (
            SELECT seq FROM sync_log WHERE service = ?1 AND seq <= ?2 ORDER BY seq LIMIT ?3)";
        while change.execute(sql, &[&service, &applied, &signed(BATCH as u64)])? == BATCH {}
    }
    check(change, service, settings)
}

fn check(
    change: &Transaction<'_>,
    service: &str,
    settings: &StoreSettings,
) -> SqlResult<Option<StoreError>> {
    let sql =
        "SELECT CAST(COALESCE(SUM(entries), 0) AS BIGINT), CAST(COALESCE(SUM(bytes), 0) AS BIGINT)
        FROM sync_size WHERE ?1 IS NULL OR service = ?1";
    for (service, times) in [(Some(service), 1), (None, IN_ALL)] {
        let size = change.query_first(sql, &[&service], |row| {
            Ok((unsigned(row.get(0)?), unsigned(row.get(1)?)))
        })?;
        let (entries, bytes) = size.unwrap_or_default();
        let most_entries = settings.sync_log_entries.saturating_mul(times);
        let most_bytes = settings.sync_log_bytes.saturating_mul(times);
        if entries > most_entries || bytes > most_bytes {
            return Ok(Some(StoreError::SyncLogFull {
                log: service.map_or_else(
                    || "the sync logs of all services".to_owned(),
                    |service| format!("the sync log of `{service}`"),
                ),
                most_entries,
                most_bytes,
            }));
        }
    }
    Ok(None)
}
