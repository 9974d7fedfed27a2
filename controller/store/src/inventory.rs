//! Counts the records of a database or a backup, so that a restore can say how many it loses.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use serde::Serialize;
use strum::Display;
use xxhash_rust::xxh64::Xxh64;

use crate::sql::{Db, SqlResult};

/// The records of one or several stores.
#[derive(Debug, Default)]
pub struct Inventory(BTreeMap<(RecordScope, RecordKind), Tally>);

/// What records belong to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordScope {
    /// A service.
    Service(String),
    /// The run of an experiment.
    Run(u64),
}

/// What is counted. It is displayed as a plural noun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display, Serialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the displayed name says it all")]
pub enum RecordKind {
    #[strum(to_string = "history entries")]
    History,
    #[strum(to_string = "sync log entries")]
    SyncLog,
    #[strum(to_string = "exposures")]
    Exposures,
    #[strum(to_string = "events")]
    Events,
    #[strum(to_string = "goal requests")]
    GoalRequests,
    #[strum(to_string = "logins")]
    Logins,
    #[strum(to_string = "counted requests")]
    Requests,
    #[strum(to_string = "discarded events")]
    Discarded,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Tally {
    count: u64,
    /// Tells equally many records apart: the history has a limit, and events can be corrected.
    digest: u64,
}

impl Inventory {
    /// The records that differ from those of `other`, with their number here and there.
    pub fn differences<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a RecordScope, RecordKind, [u64; 2])> {
        let keys: BTreeSet<_> = self.0.keys().chain(other.0.keys()).collect();
        keys.into_iter().filter_map(move |key| {
            let [here, there] =
                [self, other].map(|side| side.0.get(key).copied().unwrap_or_default());
            (here != there).then_some((&key.0, key.1, [here.count, there.count]))
        })
    }

    /// Adds a row that stands for `count` records.
    pub(crate) fn add(&mut self, scope: RecordScope, kind: RecordKind, count: u64, row: impl Hash) {
        let mut hash = Xxh64::new(0);
        row.hash(&mut hash);
        let tally = self.0.entry((scope, kind)).or_default();
        tally.count = tally.count.saturating_add(count);
        tally.digest = tally.digest.wrapping_add(hash.finish().wrapping_mul(count));
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn of_releases(db: &Db<'_>) -> SqlResult<Self> {
        let mut inventory = Self::default();
        for (kind, table, id) in [
            (RecordKind::History, "history", "at"),
            (RecordKind::SyncLog, "sync_log", "seq"),
        ] {
            let sql = format!("SELECT service, count(*), max({id}) FROM {table} GROUP BY service");
            db.query(&sql, &[], |row| {
                let (count, newest): (i64, i64) = (row.get(1)?, row.get(2)?);
                inventory.add(
                    RecordScope::Service(row.get(0)?),
                    kind,
                    count.cast_unsigned(),
                    newest,
                );
                Ok(())
            })?;
        }
        Ok(inventory)
    }
}
