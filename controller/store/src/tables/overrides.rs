//! Overrides: what people decided beside the releases, one row each, with who set it, why and when.

use std::collections::BTreeMap;

pub use ombre_api::records::OverrideEntry;

use crate::sql::{Db, Parameter, SqlResult, Transaction};
use crate::tables::columns::{json, moment, signed, text, to_json};
use crate::tables::history::NewEntry;

/// Overrides that are about to be published.
#[derive(Clone, Copy, Debug)]
pub struct OverridesPart<'a> {
    /// All of them.
    pub entries: &'a [OverrideEntry],
    /// What was changed, by service.
    pub history: &'a BTreeMap<String, Vec<NewEntry>>,
}

/// All overrides.
pub(crate) fn read(db: &Db<'_>) -> SqlResult<Vec<OverrideEntry>> {
    let sql = "SELECT service, field, name, value, actor, reason, since FROM overrides ORDER BY service, field, name";
    db.query(sql, &[], |row| {
        Ok(OverrideEntry {
            service: row.get(0)?,
            field: row.get(1)?,
            name: row.get(2)?,
            value: json(row, 3)?,
            actor: row.get(4)?,
            reason: row.get(5)?,
            since: moment(row, 6)?,
        })
    })
}

/// Replaces all overrides.
pub(crate) fn replace(change: &Transaction<'_>, entries: &[OverrideEntry]) -> SqlResult<()> {
    change.execute("DELETE FROM overrides", &[])?;
    let sql = "INSERT INTO overrides (service, field, name, value, actor, reason, since) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
    for entry in entries {
        let row: [&dyn Parameter; 7] = [
            &entry.service,
            &entry.field,
            &entry.name,
            &to_json(&entry.value)?,
            &text(&entry.actor),
            &text(&entry.reason),
            &signed(entry.since.unix_millis()),
        ];
        change.execute(sql, &row)?;
    }
    Ok(())
}
