//! Applying a sync log: what is next, how far it is, and the rows that are not needed any more.

use ombre_release::duration::{Millis, Moment};
use serde_json::Value;

use super::{Change, PendingChange};
use crate::sql::Parameter;
use crate::tables::columns::{signed, unsigned};
use crate::{Store, StoreError};

/// An applied change is remembered for so long, in case that it is sent again.
const REMEMBERED: Millis = Millis::from_secs(86_400);

impl Store {
    /// The entries after `after` up to `until`, in order, `limit` at most.
    pub fn pending(
        &self,
        service: &str,
        after: u64,
        until: u64,
        limit: u32,
    ) -> Result<Vec<PendingChange>, StoreError> {
        let sql = "SELECT seq, src_ver, dst_ver, pk, payload, ts FROM sync_log
            WHERE service = ?1 AND seq > ?2 AND seq <= ?3 ORDER BY seq LIMIT ?4";
        let (after, until, limit) = (signed(after), signed(until), i64::from(limit));
        self.read(|db| {
            db.query(sql, &[&service, &after, &until, &limit], |row| {
                let payload: String = row.get(4)?;
                Ok(PendingChange {
                    seq: unsigned(row.get(0)?),
                    change: Change {
                        src_ver: row.get(1)?,
                        dst_ver: row.get(2)?,
                        pk: row.get(3)?,
                        payload: serde_json::from_str(&payload).unwrap_or(Value::String(payload)),
                        ts: unsigned(row.get(5)?),
                    },
                })
            })
        })
    }

    /// Notes that everything up to `seq` is applied.
    /// If this fails, they are applied once more, which changes nothing.
    pub fn applied(&self, service: &str, seq: u64) -> Result<(), StoreError> {
        let sql = "UPDATE sync_state SET applied = ?2 WHERE service = ?1 AND applied < ?2";
        self.write(|change| change.execute(sql, &[&service, &signed(seq)]).map(drop))
    }

    /// Gives up the changes that wait: they count as applied.
    pub fn give_up(&self, service: &str) -> Result<(), StoreError> {
        let sql = "UPDATE sync_state SET applied = top WHERE service = ?1";
        self.write(|change| change.execute(sql, &[&service]).map(drop))
    }

    /// Deletes rows of releases that ended, and rows that were applied and came more than a day ago: at most `limit` of
    /// each service. Returns how many.
    pub fn forget_applied(&self, now: Moment, limit: u32) -> Result<usize, StoreError> {
        let (oldest, limit) = (
            signed(now.before(REMEMBERED).unix_millis()),
            i64::from(limit),
        );
        // Rows of a service in their order are also in the order of their time.
        let first = "SELECT begun FROM sync_state AS log WHERE EXISTS (
            SELECT 1 FROM (
                SELECT seq, received FROM sync_log WHERE service = log.service ORDER BY seq LIMIT 1
            ) AS oldest WHERE seq <= log.begun OR (seq <= log.applied AND received < ?1)) LIMIT 1";
        let first = self.read(|db| db.query_first(first, &[&oldest], |row| row.get::<i64>(0)))?;
        if first.is_none() {
            return Ok(0);
        }
        self.write_with_space(|change| {
            let logs = "SELECT service, begun, applied FROM sync_state";
            let logs: Vec<(String, i64, i64)> =
                change.query(logs, &[], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)))?;
            let waste = "DELETE FROM sync_log WHERE service = ?1 AND seq IN (
                SELECT seq FROM (
                    SELECT seq, received FROM sync_log
                    WHERE service = ?1 AND seq <= ?3 ORDER BY seq LIMIT ?5
                ) AS oldest WHERE seq <= ?2 OR received < ?4)";
            let mut gone = 0;
            for (service, begun, applied) in logs {
                let bounds: [&dyn Parameter; 5] = [&service, &begun, &applied, &oldest, &limit];
                gone += change.execute(waste, &bounds)?;
            }
            Ok(gone)
        })
    }
}
