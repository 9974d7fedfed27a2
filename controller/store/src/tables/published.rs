//! What is published is stored before any filter gets it, all of it or nothing, and a start goes on from there.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use ombre_language::policy::SlotTables;
use ombre_plan::document::{Revision, open};

use crate::sql::{Db, SqlResult, Transaction};
use crate::sqlite::connection;
use crate::tables::overrides::{OverrideEntry, OverridesPart};
use crate::tables::policies::{PolicyFile, PolicyPart};
use crate::tables::releases::StoredRelease;
use crate::tables::revisions::Revisions;
use crate::tables::{history, overrides, policies, releases, revisions};
use crate::{Database, Store, StoreError};

/// Everything that a start needs.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The newest revisions.
    pub revisions: Revisions,
    /// The slots of all groups, so that a restart moves no user.
    pub slots: SlotTables,
    /// The last good version of each policy file, in their order.
    pub policies: Vec<PolicyFile>,
    /// All overrides.
    pub overrides: Vec<OverrideEntry>,
    /// All releases, by service.
    pub releases: BTreeMap<String, StoredRelease>,
    /// The documents that were published last.
    pub documents: Option<Documents>,
}

/// The two documents that were published last, sealed.
#[derive(Clone, Debug, PartialEq)]
pub struct Documents {
    /// The policy.
    pub policy: Vec<u8>,
    /// The decisions for it.
    pub decisions: Vec<u8>,
}

impl Documents {
    /// The newer revision of both. `None` if one is damaged.
    pub fn newest(&self) -> Option<Revision> {
        let (policy, decisions) = (open(&self.policy).ok()?, open(&self.decisions).ok()?);
        Some(policy.revision.max(decisions.revision))
    }
}

/// What is about to be published. A part that is `None` stays as it is.
#[derive(Clone, Copy, Debug)]
pub struct PublishedChange<'a> {
    /// The newest revisions.
    pub revisions: Revisions,
    /// A new policy.
    pub policy: Option<PolicyPart<'a>>,
    /// New overrides.
    pub overrides: Option<OverridesPart<'a>>,
    /// The sealed decisions.
    pub decisions: &'a [u8],
}

impl Store {
    /// Reads everything that a start needs, as it was at one time.
    pub fn load(&self) -> Result<Stored, StoreError> {
        let (stored, version) = match &self.database {
            Database::Sqlite(database) => {
                database.read_at_once(|db| Ok((read(db)?, connection::version(db)?)))?
            }
            Database::Postgres(database) => {
                // Before reading: what another leader writes meanwhile has a later one.
                let epoch = database.epoch();
                (database.read_at_once(read)?, epoch)
            }
        };
        self.known.store(version, Ordering::Relaxed);
        Ok(stored)
    }

    /// Stores what is about to be published.
    /// All of it or nothing is stored.
    pub fn save_published(&self, published: &PublishedChange<'_>) -> Result<(), StoreError> {
        self.write(|change| {
            revisions::write(change, &published.revisions)?;
            if let Some(policy) = &published.policy {
                policies::replace_slots(change, policy.slots)?;
                policies::replace(change, policy.files)?;
                releases::forget_dormant(change, policy.files)?;
                write_document(change, "policy", policy.document)?;
            }
            if let Some(OverridesPart { entries, history }) = published.overrides {
                overrides::replace(change, entries)?;
                for (service, entries) in history {
                    history::add(change, service, entries)?;
                }
            }
            write_document(change, "decisions", published.decisions)?;
            change.announce()
        })
    }
}

/// Everything that a start needs.
pub(crate) fn read(db: &Db<'_>) -> SqlResult<Stored> {
    Ok(Stored {
        revisions: revisions::read(db)?,
        slots: policies::read_slots(db)?,
        policies: policies::read(db)?,
        overrides: overrides::read(db)?,
        releases: releases::read(db)?,
        documents: read_documents(db)?,
    })
}

fn read_documents(db: &Db<'_>) -> SqlResult<Option<Documents>> {
    let sql = "SELECT sealed FROM documents WHERE kind = ?1";
    let read = |kind: &str| db.query_first(sql, &[&kind], |row| row.get(0));
    let pair = read("policy")?.zip(read("decisions")?);
    Ok(pair.map(|(policy, decisions)| Documents { policy, decisions }))
}

fn write_document(change: &Transaction<'_>, kind: &str, sealed: &[u8]) -> SqlResult<()> {
    let sql = "INSERT INTO documents (kind, sealed) VALUES (?1, ?2)
        ON CONFLICT (kind) DO UPDATE SET sealed = excluded.sealed";
    change.execute(sql, &[&kind, &sealed]).map(drop)
}
