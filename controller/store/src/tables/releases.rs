//! Releases, each stored together with what led to its state.

use std::collections::{BTreeMap, HashSet};

use ombre_release::fleet::Attempt;
use ombre_release::machine::Release;

use crate::sql::{Db, Parameter, SqlResult, Transaction};
use crate::tables::columns::{json, to_json};
use crate::tables::history::{EntryKind, HistoryEntry, NewEntry};
use crate::tables::policies::PolicyFile;
use crate::tables::{history, sync_log};
use crate::{Store, StoreError};

/// Releases that no policy has are kept in case that it gets them back: the newest ones, more than any user brings
/// back.
const DORMANT: usize = 1_000;

/// A release as it is stored.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredRelease {
    /// The service.
    pub service: String,
    /// What is released.
    pub attempt: Attempt,
    /// While writes are being frozen: the Envoys that must confirm it.
    pub awaited: Vec<String>,
    /// The state of the release.
    pub release: Release,
}

impl Store {
    /// All releases, by service, also those that no policy has now.
    pub fn releases(&self) -> Result<BTreeMap<String, StoredRelease>, StoreError> {
        self.read(read)
    }

    /// Stores a release and what led to it. One that begins, or is between other versions than before, gets a sync log
    /// of its own.
    /// All of it or nothing is stored.
    pub fn save_release(
        &self,
        record: &StoredRelease,
        entries: &[NewEntry],
    ) -> Result<Vec<HistoryEntry>, StoreError> {
        self.write(|change| save(change, record, entries))
    }

    /// [`Self::save_release`] for several releases, all or none.
    pub fn save_releases(
        &self,
        changes: &[(StoredRelease, Vec<NewEntry>)],
    ) -> Result<Vec<Vec<HistoryEntry>>, StoreError> {
        self.write(|change| {
            changes
                .iter()
                .map(|(record, entries)| save(change, record, entries))
                .collect()
        })
    }
}

fn save(
    change: &Transaction<'_>,
    record: &StoredRelease,
    entries: &[NewEntry],
) -> SqlResult<Vec<HistoryEntry>> {
    let versions = sync_log::versions(change, &record.service)?;
    let attempt = &record.attempt;
    let is_other = versions.is_some_and(|(candidate, stable)| {
        (&candidate, &stable) != (&attempt.candidate, &attempt.stable)
    });
    let is_new = is_other || entries.iter().any(|entry| entry.kind == EntryKind::Begun);
    // Slots keep their stores from one release to the next.
    if is_new && record.release.serial.is_none() {
        sync_log::begin(change, &record.service)?;
    }
    write(change, record)?;
    history::add(change, &record.service, entries)
}

/// All releases, by service.
pub(crate) fn read(db: &Db<'_>) -> SqlResult<BTreeMap<String, StoredRelease>> {
    let sql = "SELECT service, candidate, build_id, stable, awaited, state FROM releases";
    let records = db.query(sql, &[], |row| {
        let record = StoredRelease {
            service: row.get(0)?,
            attempt: Attempt {
                candidate: row.get(1)?,
                build_id: row.get(2)?,
                stable: row.get(3)?,
            },
            awaited: json(row, 4)?,
            release: json(row, 5)?,
        };
        Ok((record.service.clone(), record))
    })?;
    Ok(records.into_iter().collect())
}

/// Stores a release in place of the one that the service had. Its row becomes the newest one.
pub(crate) fn write(change: &Transaction<'_>, record: &StoredRelease) -> SqlResult<()> {
    let attempt = &record.attempt;
    let sql = "INSERT INTO releases (saved, service, candidate, build_id, stable, awaited, state)
        VALUES ((SELECT COALESCE(MAX(saved), 0) + 1 FROM releases), ?1, ?2, ?3, ?4, ?5, ?6)
        ON CONFLICT (service) DO UPDATE SET saved = excluded.saved, candidate = excluded.candidate,
            build_id = excluded.build_id, stable = excluded.stable,
            awaited = excluded.awaited, state = excluded.state";
    let row: [&dyn Parameter; 6] = [
        &record.service,
        &attempt.candidate,
        &attempt.build_id,
        &attempt.stable,
        &to_json(&record.awaited)?,
        &to_json(&record.release)?,
    ];
    change.execute(sql, &row).map(drop)
}

/// Forgets the oldest releases of services that these policies do not have. A service counts as one of theirs when
/// its name stands anywhere in a file: too many are kept rather than one too few.
pub(crate) fn forget_dormant(change: &Transaction<'_>, policies: &[PolicyFile]) -> SqlResult<()> {
    let sql = "SELECT service FROM releases ORDER BY saved DESC";
    let services = change.query(sql, &[], |row| row.get::<String>(0))?;
    if services.len() <= DORMANT {
        return Ok(());
    }
    let is_part_of_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let texts = policies.iter().map(|file| file.text.as_str());
    let words: HashSet<&str> = texts
        .flat_map(|text| text.split(|c| !is_part_of_name(c)))
        .collect();
    let dormant = services
        .iter()
        .filter(|service| !words.contains(service.as_str()));
    for service in dormant.skip(DORMANT) {
        sync_log::remove_cursors(change, service)?;
        for table in ["releases", "sync_log", "sync_state"] {
            let sql = format!("DELETE FROM {table} WHERE service = ?1");
            change.execute(&sql, &[service])?;
        }
    }
    Ok(())
}
