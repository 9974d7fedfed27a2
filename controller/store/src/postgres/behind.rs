//! A database that went back in time: a backup was brought back, or a replica took over that lacked the last changes.
//! Envoys then run newer decisions than it has, and a candidate that failed back since would get its users again. So nobody
//! leads until a person has said what holds.

use std::collections::BTreeMap;

use ombre_api::history::{CommandEvent, HistoryEvent};
use ombre_plan::document::Revision;
use ombre_release::duration::Moment;
use ombre_release::machine::{Pause, Release};

use super::{BEGIN_READING, Postgres, PostgresServer, with_tables};
use crate::sql::{Db, SqlResult};
use crate::tables::history::{self, NewEntry};
use crate::tables::{releases, revisions};
use crate::{Store, StoreError, StoredRelease};

/// Which version takes the writes of a release from now on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The candidate, with the share that the database has.
    Candidate,
    /// The stable version: the candidate has failed back.
    Stable,
}

impl Postgres {
    /// Lets no controller lead: this one has published a newer revision than the database has.
    pub(super) fn stop_all(&self, published: i64) -> Result<(), StoreError> {
        let sql = "UPDATE leader SET newest = ?1 WHERE newest < ?1 RETURNING 1";
        self.coordinate(|db| db.query(sql, &[&published], |_| Ok(())))
            .map(drop)
    }
}

impl Store {
    /// The releases of a PostgreSQL database that went back in time; `None` if it did not.
    pub fn behind(
        server: &PostgresServer,
    ) -> Result<Option<BTreeMap<String, StoredRelease>>, StoreError> {
        with_tables(server, BEGIN_READING, |db| {
            let is_behind = newest(db, "")? > revisions::read(db)?.last;
            is_behind.then(|| releases::read(db)).transpose()
        })
    }

    /// Lets controllers go on from a database that went back in time. Releases without an owner go on as it has them.
    pub fn accept(
        server: &PostgresServer,
        owners: &BTreeMap<String, Owner>,
        by: (&str, &str),
        now: Moment,
    ) -> Result<(), StoreError> {
        with_tables(server, "BEGIN", |change| {
            let newest = newest(change, "FOR UPDATE")?;
            for mut record in releases::read(change)?.into_values() {
                let owner = owners.get(&record.service).copied();
                if owner == Some(Owner::Stable) {
                    let (actor, reason) = (by.0.to_owned(), by.1.to_owned());
                    let since = now;
                    record.release.keep_failed_back(Pause {
                        actor,
                        reason,
                        since,
                    });
                }
                if owner.is_some() {
                    releases::write(change, &record)?;
                    history::add(change, &record.service, &[entry(&record.release, by, now)])?;
                }
            }
            revisions::publish_above(change, newest)?;
            let free = "UPDATE leader SET epoch = epoch + 1, heartbeat = 0, newest = 0";
            change.execute(free, &[]).map(drop)
        })
    }
}

/// The newest revision that a controller has published and the database does not know.
fn newest(db: &Db<'_>, lock: &str) -> SqlResult<Revision> {
    let sql = format!("SELECT newest FROM leader {lock}");
    let newest: Option<i64> = db.query_first(&sql, &[], |row| row.get(0))?;
    Ok(Revision::new(newest.unwrap_or_default().cast_unsigned()))
}

fn entry(release: &Release, by: (&str, &str), at: Moment) -> NewEntry {
    let share = release.phase.share();
    let text = format!("the database went back in time, and the release continues at {share}");
    let command = "accept_store".to_owned();
    let event = HistoryEvent::Command(CommandEvent::Store { command });
    NewEntry::new(at, Some(by), &text, &event)
}
