//! The audit log: who changed something, and who tried to. Rows are only ever added. Triggers of the database refuse to
//! change them, and to delete those that the retention keeps (`schema.rs`, `postgres/migrations.rs`).

pub use ombre_api::records::{AuditEntry, AuditOutcome, AuditRecord};
use ombre_release::duration::{Millis, Moment};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use crate::sql::{Parameter, Row, SqlResult, Transaction};
use crate::tables::columns::{moment, signed, text, to_json, unsigned};
use crate::{Store, StoreError};

/// The longest text that is stored of one detail. What is longer ends there.
const LONGEST_DETAIL: usize = 4096;
/// The longest name of a principal, an action or a service.
const LONGEST_NAME: usize = 300;
/// Rows that are deleted at once.
const BATCH: i64 = 1000;
/// An outcome may have so many bytes more than the database keeps for certain: more than [`BATCH`] rows of the largest
/// size, so that deleting them never meets one that is to be kept.
const SLACK: u64 = 8 << 20;

/// Selects entries of the audit log.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct AuditQuery {
    /// Only entries since this time, in Unix milliseconds.
    pub since: Option<u64>,
    /// Only entries about this service.
    pub service: Option<String>,
    /// Only entries with a smaller id.
    pub before: Option<u64>,
    /// The largest number of entries: 100 by default, 1000 at most.
    pub limit: Option<u32>,
}

/// An entry that is to be stored.
#[derive(Clone, Debug, PartialEq)]
pub struct NewAudit {
    /// When it happened.
    pub at: Moment,
    /// How often.
    pub times: u64,
    /// What happened.
    pub entry: AuditEntry,
}

impl Store {
    /// Stores entries, all of them or none.
    pub fn save_audit(&self, entries: &[NewAudit]) -> Result<(), StoreError> {
        self.write_beside(|change| entries.iter().try_for_each(|new| add(change, new)))
    }

    /// The audit log, newest first.
    pub fn audit(&self, query: &AuditQuery) -> Result<Vec<AuditRecord>, StoreError> {
        let sql = "SELECT id, at, times, principal, action, service, outcome, detail FROM audit
            WHERE id < ?1 AND at >= ?2 AND (?3 IS NULL OR service = ?3) ORDER BY id DESC LIMIT ?4";
        let before = signed(query.before.unwrap_or(u64::MAX));
        let since = signed(query.since.unwrap_or(0));
        let limit = i64::from(query.limit.unwrap_or(100));
        self.read(|db| db.query(sql, &[&before, &since, &query.service, &limit], record))
    }

    /// The oldest entries that a target of the export does not have yet.
    pub fn audit_to_export(&self, to: &str, limit: u32) -> Result<Vec<AuditRecord>, StoreError> {
        let sql = "SELECT id, at, times, principal, action, service, outcome, detail FROM audit
            WHERE id > COALESCE((SELECT last FROM audit_exported WHERE target = ?1), 0)
            ORDER BY id LIMIT ?2";
        self.read(|db| db.query(sql, &[&to, &i64::from(limit)], record))
    }

    /// Notes that a target of the export has everything up to an entry.
    pub fn set_exported(&self, to: &str, last: u64) -> Result<(), StoreError> {
        let sql = "INSERT INTO audit_exported (target, last) VALUES (?1, ?2)
            ON CONFLICT (target) DO UPDATE SET last = excluded.last";
        self.write_with_space(|change| change.execute(sql, &[&to, &signed(last)]).map(drop))
    }
}

/// Sets how long entries are kept.
pub(crate) fn set_retention(change: &Transaction<'_>, retention: Millis) -> SqlResult<()> {
    let sql = "UPDATE audit_retention SET millis = ?1 WHERE millis <> ?1";
    change.execute(sql, &[&signed(retention.get())]).map(drop)
}

/// Adds an entry.
pub(crate) fn add(change: &Transaction<'_>, new: &NewAudit) -> SqlResult<()> {
    let newest = "SELECT id FROM audit ORDER BY id DESC LIMIT 1";
    let newest = change.query_first(newest, &[], |row| row.get::<i64>(0))?;
    // The time is part of the id, so that entries of a restored backup have others than those of the database that was
    // begun after the backup.
    let at = signed(new.at.unix_millis());
    let id = newest
        .map_or(0, |id| id.saturating_add(1))
        .max(at.saturating_mul(1024));
    let entry = &new.entry;
    let detail = match to_json(&entry.detail)? {
        long if long.len() > LONGEST_DETAIL => {
            to_json(&json!({ "cut_off": cut(&long, LONGEST_DETAIL / 2) }))?
        }
        detail => detail,
    };
    let outcome: &str = entry.outcome.into();
    let name = |given: &str| text(cut(given, LONGEST_NAME));
    let sql = "INSERT INTO audit (id, at, times, principal, action, service, outcome, detail)
        VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
    let row: [&dyn Parameter; 8] = [
        &id,
        &at,
        &signed(new.times),
        &entry.principal.as_deref().map(name).unwrap_or_default(),
        &name(&entry.action),
        &entry.service.as_deref().map(name),
        &outcome,
        &detail,
    ];
    change.execute(sql, &row).map(drop)
}

/// Deletes entries that are older than the retention. Where an outcome has too many bytes, the principal with the most
/// of them loses its oldest, so that no principal drives out what another one did.
pub(crate) fn forget(change: &Transaction<'_>) -> SqlResult<()> {
    let old = "DELETE FROM audit WHERE id IN (SELECT id FROM audit ORDER BY id LIMIT ?1)
        AND at <= unixepoch() * 1000 - (SELECT millis FROM audit_retention)";
    change.execute(old, &[&BATCH])?;
    let too_large = "SELECT outcome FROM audit_size GROUP BY outcome
        HAVING SUM(bytes) > ?1 + (SELECT bytes FROM audit_retention)";
    let too_large = change.query(too_large, &[&signed(SLACK)], |row| row.get::<String>(0))?;
    let oldest = "DELETE FROM audit WHERE id IN (
        SELECT id FROM audit WHERE outcome = ?1 AND principal = (
            SELECT principal FROM audit_size WHERE outcome = ?1 ORDER BY bytes DESC LIMIT 1
        ) ORDER BY id LIMIT ?2)";
    for outcome in too_large {
        change.execute(oldest, &[&outcome, &BATCH])?;
    }
    Ok(())
}

/// As much of a text as has so many bytes.
fn cut(text: &str, longest: usize) -> &str {
    let end = text.floor_char_boundary(longest);
    text.get(..end).unwrap_or(text)
}

fn record(row: &Row<'_>) -> SqlResult<AuditRecord> {
    let (principal, outcome, detail): (String, String, String) =
        (row.get(3)?, row.get(6)?, row.get(7)?);
    Ok(AuditRecord {
        id: unsigned(row.get(0)?),
        at: moment(row, 1)?,
        times: unsigned(row.get(2)?),
        entry: AuditEntry {
            principal: Some(principal).filter(|name| !name.is_empty()),
            action: row.get(4)?,
            service: row.get(5)?,
            detail: serde_json::from_str(&detail).unwrap_or(Value::String(detail)),
            outcome: outcome.parse().unwrap_or(AuditOutcome::Failed),
        },
    })
}
