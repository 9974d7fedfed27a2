//! The last good version of each policy file, and the slots that its groups have.

use std::collections::HashMap;

use ombre_language::policy::SlotTables;
use ombre_release::duration::Moment;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::clock::wall;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::audit::{self, AuditEntry, AuditOutcome, NewAudit};
use crate::tables::columns::{json, moment, signed, to_json};
use crate::{Store, StoreError};

/// The newest versions of each file are remembered.
const MOST_VERSIONS: i64 = 1_000;

/// The last good version of a policy file, with every file that it refers to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PolicyFile {
    /// The file.
    pub path: String,
    /// What it says.
    pub text: String,
    /// The files that it refers to.
    pub included: Vec<IncludedFile>,
    /// When it was found good.
    pub accepted_at: Moment,
}

/// A file that a policy file refers to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IncludedFile {
    /// Its name in the policy file.
    pub reference: String,
    /// Its name in problems.
    pub path: String,
    /// What it says.
    pub text: String,
}

/// A policy that is about to be published.
#[derive(Clone, Copy, Debug)]
pub struct PolicyPart<'a> {
    /// The slots that its groups have.
    pub slots: &'a SlotTables,
    /// Its files, in their order.
    pub files: &'a [PolicyFile],
    /// Its sealed document.
    pub document: &'a [u8],
}

impl PolicyFile {
    /// Equal for files that say the same.
    pub fn hash(&self) -> String {
        let mut hash = Sha256::new_with_prefix(&self.text);
        for file in &self.included {
            hash.update([0]);
            hash.update(&file.reference);
            hash.update([0]);
            hash.update(&file.text);
        }
        hex::encode(hash.finalize())
    }
}

impl Store {
    /// Since when a version of a policy file was in force last. `None` if it never was, or was so long ago.
    pub fn policy_version(&self, path: &str, hash: &str) -> Result<Option<Moment>, StoreError> {
        let sql = "SELECT since FROM policy_versions WHERE path = ?1 AND hash = ?2";
        self.read(|db| db.query_first(sql, &[&path, &hash], |row| moment(row, 0)))
    }

    /// Remembers a version of a policy file as one that must not come back.
    pub fn note_policy_version(&self, path: &str, hash: &str) -> Result<(), StoreError> {
        let sql = "INSERT INTO policy_versions (path, hash, since) VALUES (?1, ?2, ?3)
            ON CONFLICT DO NOTHING";
        let now = signed(wall().unix_millis());
        self.write_beside(|change| change.execute(sql, &[&path, &hash, &now]).map(drop))
    }
}

/// The policy files, in their order.
pub(crate) fn read(db: &Db<'_>) -> SqlResult<Vec<PolicyFile>> {
    let sql = "SELECT path, text, included, accepted_at FROM policies ORDER BY position";
    db.query(sql, &[], |row| {
        Ok(PolicyFile {
            path: row.get(0)?,
            text: row.get(1)?,
            included: json(row, 2)?,
            accepted_at: moment(row, 3)?,
        })
    })
}

/// Replaces the policy files, and records which ones are others than before.
pub(crate) fn replace(change: &Transaction<'_>, files: &[PolicyFile]) -> SqlResult<()> {
    let before = read(change)?;
    let changed = changed(&before, files);
    // Each statement is a round trip to PostgreSQL, and one edit leaves a thousand Releases as they are.
    let edited = Vec::from_iter(files.iter().filter(|it| changed.contains_key(&it.path)));
    if !changed.is_empty() {
        let entry = AuditEntry {
            principal: Some("policy files".to_owned()),
            action: "policy".to_owned(),
            service: None,
            detail: json!({ "files": changed }),
            outcome: AuditOutcome::Done,
        };
        let (at, times) = (wall(), 1);
        audit::add(change, &NewAudit { at, times, entry })?;
    }
    let versions = "INSERT INTO policy_versions (path, hash, since) VALUES (?1, ?2, ?3)
        ON CONFLICT (path, hash) DO UPDATE SET since = excluded.since";
    let old = "DELETE FROM policy_versions WHERE path = ?1 AND since < (
        SELECT since FROM policy_versions WHERE path = ?1 ORDER BY since DESC LIMIT 1 OFFSET ?2)";
    for file in edited {
        let now = signed(wall().unix_millis());
        change.execute(versions, &[&file.path, &file.hash(), &now])?;
        change.execute(old, &[&file.path, &MOST_VERSIONS])?;
    }
    let count = i64::try_from(files.len()).unwrap_or(i64::MAX);
    change.execute("DELETE FROM policies WHERE position > ?1", &[&count])?;
    let sql = "INSERT INTO policies (position, path, text, included, accepted_at) VALUES (?1, ?2, ?3, ?4, ?5)
        ON CONFLICT (position) DO UPDATE
        SET path = excluded.path, text = excluded.text, included = excluded.included, accepted_at = excluded.accepted_at";
    let mut before = before.iter();
    for (position, file) in (1_i64..).zip(files) {
        let is_in_place = before.next().is_some_and(|old| old.path == file.path);
        if is_in_place && !changed.contains_key(&file.path) {
            continue;
        }
        let accepted_at = signed(file.accepted_at.unix_millis());
        let included = to_json(&file.included)?;
        change.execute(
            sql,
            &[&position, &file.path, &file.text, &included, &accepted_at],
        )?;
    }
    Ok(())
}

/// The files that are new, changed or gone, each with the SHA-256 of its text.
fn changed(before: &[PolicyFile], after: &[PolicyFile]) -> Map<String, Value> {
    let [old, kept] = [before, after]
        .map(|files| HashMap::<_, _>::from_iter(files.iter().map(|it| (&it.path, it))));
    let is_same = |file: &PolicyFile| {
        let before = old.get(&file.path);
        before
            .is_some_and(|before| (&before.text, &before.included) == (&file.text, &file.included))
    };
    let new = after.iter().filter(|file| !is_same(file)).map(|file| {
        let hash = hex::encode(Sha256::digest(&file.text));
        (file.path.clone(), format!("sha256:{hash}").into())
    });
    let gone = before.iter().filter(|file| !kept.contains_key(&file.path));
    new.chain(gone.map(|file| (file.path.clone(), Value::Null)))
        .collect()
}

/// The row of `slots` that holds the imported rollouts. The names of slot tables contain a colon.
const IMPORTED: &str = "imported";
/// The row that holds all further fields of [`SlotTables`]. It has the form of a slot table with one empty arm, because
/// controllers of release 2144a06 read every row as one, also during a rolling upgrade.
const FURTHER: &str = "further";

/// The slots of all groups.
pub(crate) fn read_slots(db: &Db<'_>) -> SqlResult<SlotTables> {
    let sql = "SELECT name, arms FROM slots";
    let tables = db.query(sql, &[], |row| Ok((row.get(0)?, json(row, 1)?)))?;
    let mut tables: Map<String, Value> = tables.into_iter().collect();
    let further = tables.remove(FURTHER);
    let further = further
        .as_ref()
        .and_then(|it| it.pointer("/0/fields")?.as_object());
    let mut slots = further.cloned().unwrap_or_default();
    slots.extend(tables.remove_entry(IMPORTED));
    slots.insert("tables".to_owned(), tables.into());
    Ok(serde_json::from_value(slots.into())?)
}

/// Replaces the slots of all groups.
pub(crate) fn replace_slots(change: &Transaction<'_>, slots: &SlotTables) -> SqlResult<()> {
    change.execute("DELETE FROM slots", &[])?;
    let mut fields: Map<String, Value> = serde_json::from_value(serde_json::to_value(slots)?)?;
    let mut rows: Map<String, Value> =
        serde_json::from_value(fields.remove("tables").unwrap_or_default())?;
    rows.extend(fields.remove_entry(IMPORTED));
    if !fields.is_empty() {
        rows.insert(
            FURTHER.to_owned(),
            json!([{ "name": FURTHER, "stack": [], "fields": fields }]),
        );
    }
    for (name, arms) in &rows {
        let sql = "INSERT INTO slots (name, arms) VALUES (?1, ?2)";
        change.execute(sql, &[name, &arms.to_string()])?;
    }
    Ok(())
}
