//! What happened: transitions with their evidence, alerts, and what people did, with who and why.

use std::collections::BTreeMap;

pub use ombre_api::history::EntryKind;
pub use ombre_api::new_entry::NewEntry;
pub use ombre_api::records::HistoryEntry;
use ombre_plan::outcomes::Exemplar;
use ombre_release::duration::Moment;
use serde::Deserialize;
use serde_json::Value;
use strum::VariantArray;
use utoipa::IntoParams;

use crate::sql::{Parameter, Row, SqlResult, Transaction};
use crate::tables::audit::{self, AuditEntry, AuditOutcome, NewAudit};
use crate::tables::columns::{moment, signed, text, to_json, unsigned};
use crate::{Store, StoreError};

/// The newest entries of each kind are kept for each service: a year of three transitions a day. They are counted by
/// kind, so that a refused command that is repeated does not drive out what led to a fail-back. With its evidence a
/// transition takes about 2 KiB.
const KEPT: i64 = 1_000;
/// The newest entries of each kind are kept over all services: 100 MiB of transitions. Without this bound commands for
/// services that do not exist would fill the disk, a thousand for each name.
const KEPT_IN_ALL: i64 = 50_000;

/// The field of an entry's detail that tells a repeated command or override from a new one.
pub const REQUEST_KEY: &str = "request";

/// Selects entries.
#[derive(Clone, Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// Only entries of this service.
    pub service: Option<String>,
    /// Only entries of this kind, such as `transition`.
    pub kind: Option<String>,
    /// Only entries with a smaller id.
    pub before: Option<u64>,
    /// The largest number of entries: 100 by default, 1000 at most.
    #[serde(default = "usual_limit")]
    pub limit: u32,
}

impl Store {
    /// Stores an entry for each of these services.
    pub fn save_history(&self, entries: &BTreeMap<String, NewEntry>) -> Result<(), StoreError> {
        self.write(|change| {
            for (service, entry) in entries {
                add(change, service, std::slice::from_ref(entry))?;
            }
            Ok(())
        })
    }

    /// Stores entries without a change.
    #[cfg(any(test, feature = "test-hooks"))]
    pub fn save_entries(
        &self,
        service: &str,
        entries: &[NewEntry],
    ) -> Result<Vec<HistoryEntry>, StoreError> {
        self.write(|change| add(change, service, entries))
    }

    /// What happened, newest first.
    pub fn history(&self, query: &HistoryQuery) -> Result<Vec<HistoryEntry>, StoreError> {
        let sql = "SELECT id, at, service, kind, actor, reason, detail FROM history
            WHERE (?1 IS NULL OR service = ?1) AND (?4 IS NULL OR kind = ?4) AND id < ?2 ORDER BY id DESC LIMIT ?3";
        let before = query.before.map_or(i64::MAX, signed);
        let limit = i64::from(query.limit);
        let kind = query.kind.as_deref().map(text);
        self.read(|db| db.query(sql, &[&query.service, &before, &limit, &kind], entry))
    }

    /// The oldest entries after this one, and those of at most 1,000.
    pub fn history_after(&self, id: u64) -> Result<Vec<HistoryEntry>, StoreError> {
        let sql = "SELECT id, at, service, kind, actor, reason, detail FROM history
            WHERE id > ?1 ORDER BY id LIMIT 1000";
        self.read(|db| db.query(sql, &[&signed(id)], entry))
    }

    /// When the command or the override with this key was carried out, if the history has it. A key is hexadecimal.
    pub fn carried_out(&self, kind: EntryKind, key: &str) -> Result<Option<Moment>, StoreError> {
        // No reason can contain this: JSON escapes its quotes.
        let pattern = format!("%\"{REQUEST_KEY}\":\"{key}\"%");
        let sql =
            "SELECT at FROM history WHERE kind = ?1 AND detail LIKE ?2 ORDER BY id DESC LIMIT 1";
        self.read(|db| db.query_first(sql, &[&kind.name(), &pattern], |row| moment(row, 0)))
    }

    /// When and how a service's release began or moved last; `None` when the history has forgotten it.
    pub fn last_move(&self, service: &str) -> Result<Option<(Moment, Value)>, StoreError> {
        Ok(self.last_move_entry(service)?.map(|it| (it.at, it.detail)))
    }

    /// The whole entry of that move.
    pub fn last_move_entry(&self, service: &str) -> Result<Option<HistoryEntry>, StoreError> {
        let sql = "SELECT id, at, service, kind, actor, reason, detail FROM history
            WHERE service = ?1 AND kind IN (?2, ?3) ORDER BY id DESC LIMIT 1";
        let (begun, moved) = (EntryKind::Begun.name(), EntryKind::Transition.name());
        self.read(|db| db.query_first(sql, &[&service, &begun, &moved], entry))
    }
}

/// Adds entries, and forgets the oldest of their kinds.
pub(crate) fn add(
    change: &Transaction<'_>,
    service: &str,
    entries: &[NewEntry],
) -> SqlResult<Vec<HistoryEntry>> {
    let sql = "INSERT INTO history (at, service, kind, actor, reason, detail) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
        RETURNING id";
    let added = entries.iter().map(|new| {
        let by = new.by.as_ref();
        let (actor, reason) = by
            .map(|(actor, reason)| (text(actor), text(reason)))
            .unzip();
        let (at, kind) = (signed(new.at.unix_millis()), new.kind.name());
        let detail = to_json(&new.detail)?;
        let row: [&dyn Parameter; 6] = [&at, &service, &kind, &actor, &reason, &detail];
        let id = change.query_first(sql, &row, |row| row.get(0))?;
        audit(change, service, new)?;
        Ok(new.numbered(service, unsigned(id.unwrap_or_default())))
    });
    let added = added.collect::<SqlResult<Vec<HistoryEntry>>>()?;
    if !added.is_empty() {
        change.announce()?;
    }
    let sql = "DELETE FROM history WHERE service = ?1 AND kind = ?2 AND id <= (
        SELECT id FROM history WHERE service = ?1 AND kind = ?2 ORDER BY id DESC LIMIT 1 OFFSET ?3)";
    for &kind in EntryKind::VARIANTS {
        if entries.iter().any(|new| new.kind == kind) {
            change.execute(sql, &[&service, &kind.name(), &KEPT])?;
        }
    }
    Ok(added)
}

/// Adds what people did to the audit log. Both are stored together or not at all.
fn audit(change: &Transaction<'_>, service: &str, new: &NewEntry) -> SqlResult<()> {
    let outcome = match new.kind {
        EntryKind::Command | EntryKind::Override | EntryKind::Experiment => AuditOutcome::Done,
        EntryKind::Build if new.by.is_some() => AuditOutcome::Done,
        EntryKind::Refused => AuditOutcome::Refused,
        _ => return Ok(()),
    };
    let mut principal = None;
    let mut detail = new.detail.clone();
    if let (Value::Object(fields), Some((actor, reason))) = (&mut detail, &new.by) {
        // The history names a principal and the person for whom it acts in one text. Only the first is proven.
        let (name, person) = actor.split_once(" for ").unwrap_or((actor, ""));
        principal = Some(name.to_owned());
        fields.insert("reason".to_owned(), reason.as_str().into());
        if !person.is_empty() {
            fields.insert("for".to_owned(), person.into());
        }
    }
    let entry = AuditEntry {
        principal,
        action: action(new),
        service: Some(service.to_owned()),
        detail,
        outcome,
    };
    let (at, times) = (new.at, 1);
    audit::add(change, &NewAudit { at, times, entry })
}

/// The name of a command, or `override`.
fn action(new: &NewEntry) -> String {
    let command = match new.detail.get("command") {
        Some(Value::String(name)) => Some(name),
        Some(Value::Object(fields)) => fields.keys().next(),
        _ => None,
    };
    command.map_or_else(|| new.kind.name().to_owned(), Clone::clone)
}

/// Forgets the oldest entries of kinds that have too many over all services.
pub(crate) fn forget_beyond_total(change: &Transaction<'_>) -> SqlResult<()> {
    let sql = "DELETE FROM history WHERE kind = ?1 AND id <= (
        SELECT id FROM history WHERE kind = ?1 ORDER BY id DESC LIMIT 1 OFFSET ?2)";
    for &kind in EntryKind::VARIANTS {
        change.execute(sql, &[&kind.name(), &KEPT_IN_ALL])?;
    }
    Ok(())
}

const fn usual_limit() -> u32 {
    100
}

fn entry(row: &Row<'_>) -> SqlResult<HistoryEntry> {
    let text: String = row.get(6)?;
    let mut detail = serde_json::from_str(&text).unwrap_or(Value::String(text));
    redact_exemplars(&mut detail);
    Ok(HistoryEntry {
        id: unsigned(row.get(0)?),
        at: moment(row, 1)?,
        service: row.get(2)?,
        kind: row.get(3)?,
        actor: row.get(4)?,
        reason: row.get(5)?,
        detail,
    })
}

/// Releases before 0.8.0 have stored the whole paths of failed requests, which may have tokens.
fn redact_exemplars(detail: &mut Value) {
    for (key, value) in detail.as_object_mut().into_iter().flatten() {
        match value.as_array_mut().filter(|_| key == "exemplars") {
            Some(exemplars) => exemplars.iter_mut().for_each(redact),
            None => redact_exemplars(value),
        }
    }
}

fn redact(stored: &mut Value) {
    if let Ok(exemplar) = Exemplar::deserialize(&*stored)
        && let Some(path) = stored.get_mut("path")
    {
        *path = exemplar.redacted().path.into();
    }
}
