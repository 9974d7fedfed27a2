//! The sync log: a candidate's writes, one row for each key with its newest change. An older change of a key and a
//! repeated one alter nothing, so that a batch may be sent again (`order.rs` says which change is the newest). Numbers rise with every row that is new or replaced:
//! rows that are applied in their order end at the newest state. Each release has a log of its own. Numbers go on over
//! all of them, so that none is given twice; rows up to `begun` are of earlier releases and only wait to be deleted.
//!
//! A two-way log outlasts its releases. Each of its two versions has a cursor, so that a store which is down does not
//! hold up the other one.

mod apply;
mod cursor;
mod order;
mod quota;

pub use ombre_api::records::Backlog;
use ombre_release::duration::Moment;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;
use utoipa::ToSchema;
use xxhash_rust::xxh64::xxh64;

use crate::sql::{Db, Parameter, SqlResult, Transaction};
use crate::tables::columns::{signed, unsigned};
use crate::{Store, StoreError};
pub(crate) use cursor::remove_all as remove_cursors;
use ombre_api::schemas;
use order::{Clock, Known, Time};

/// A write of one version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The version that wrote.
    pub src_ver: String,
    /// The version that lacks the write.
    pub dst_ver: String,
    /// The primary key of what was written. An integer counts as its digits.
    #[serde(deserialize_with = "key")]
    pub pk: String,
    /// The whole new value.
    #[schema(schema_with = schemas::any)]
    pub payload: Value,
    /// When, in Unix milliseconds; the newest change of a key wins. A time that is too far ahead of the controller's
    /// clock counts as the time of arrival.
    pub ts: u64,
}

/// What became of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Logged {
    /// Changes that were newer than the known ones of their keys.
    pub news: u64,
    /// The keys of changes whose time was too far ahead.
    pub ahead: Vec<String>,
}

/// A change that has to be applied.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingChange {
    /// Its sequence number.
    pub seq: u64,
    /// The change.
    pub change: Change,
}

/// The state of a log.
#[derive(Default)]
struct State {
    top: u64,
    applied: u64,
    begun: u64,
}

impl Store {
    /// Stores a batch, all of it or nothing. `None` when one of its changes is not between the versions of the service's
    /// stored release.
    pub fn log(
        &self,
        service: &str,
        batch: &[Change],
        now: Moment,
    ) -> Result<Option<Logged>, StoreError> {
        self.write_with_space(|write| {
            let versions = versions(write, service)?;
            let of_release = |change: &Change| {
                versions.as_ref().is_some_and(|(candidate, stable)| {
                    (candidate, stable) == (&change.src_ver, &change.dst_ver)
                })
            };
            if !batch.iter().all(of_release) {
                return Ok(Ok(None));
            }
            cursor::remove_all(write, service)?;
            Ok(self.append(write, service, batch, now)?.map(Some))
        })?
    }

    /// Stores a batch in a two-way log, all of it or nothing. The caller checks its versions.
    pub fn log_two_way(
        &self,
        service: &str,
        batch: &[Change],
        now: Moment,
    ) -> Result<Logged, StoreError> {
        self.write_with_space(|write| {
            if let Some(first) = batch.first() {
                cursor::advance(write, service, &first.dst_ver, 0)?;
            }
            self.append(write, service, batch, now)
        })?
    }

    fn append(
        &self,
        write: &Transaction<'_>,
        service: &str,
        batch: &[Change],
        now: Moment,
    ) -> SqlResult<Result<Logged, StoreError>> {
        let clock = Clock {
            now,
            max_ahead: self.settings.sync_log_max_ahead,
        };
        write.execute("SAVEPOINT batch", &[])?;
        let logged = insert(write, service, batch, clock)?;
        if logged.news > 0
            && let Some(exceeded) = quota::exceeded(write, service, &self.settings)?
        {
            write.execute("ROLLBACK TO batch", &[])?;
            return Ok(Err(exceeded));
        }
        Ok(Ok(logged))
    }

    /// The newest sequence number. 0 for an empty log.
    pub fn log_top(&self, service: &str) -> Result<u64, StoreError> {
        self.read(|db| Ok(state(db, service)?.top))
    }

    /// The last applied sequence number.
    pub fn log_applied(&self, service: &str) -> Result<u64, StoreError> {
        self.read(|db| Ok(state(db, service)?.applied))
    }

    /// How far a service's log is applied.
    pub fn backlog(&self, service: &str) -> Result<Backlog, StoreError> {
        self.read(|db| {
            let State { top, applied, .. } = state(db, service)?;
            let (waiting, oldest) = waiting(db, service, applied)?;
            Ok(Backlog {
                top,
                applied,
                waiting,
                oldest,
            })
        })
    }
}

/// The candidate and the stable version of a service's release: every change in its log goes from one to the other.
pub(crate) fn versions(db: &Db<'_>, service: &str) -> SqlResult<Option<(String, String)>> {
    let sql = "SELECT candidate, stable FROM releases WHERE service = ?1";
    db.query_first(sql, &[&service], |row| Ok((row.get(0)?, row.get(1)?)))
}

/// Begins the log of a release: the rows that are there are of the releases before it.
pub(crate) fn begin(change: &Transaction<'_>, service: &str) -> SqlResult<()> {
    if cursor::any(change, service)? {
        return Ok(());
    }
    let sql = "UPDATE sync_state SET begun = top, applied = top WHERE service = ?1";
    change.execute(sql, &[&service]).map(drop)
}

fn key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => Ok(text),
        Value::Number(number) if !number.is_f64() => Ok(number.to_string()),
        _ => Err(de::Error::custom("must be a string or a 64-bit integer")),
    }
}

/// Stores the changes that are newer than the known ones of their keys.
fn insert(
    write: &Transaction<'_>,
    service: &str,
    batch: &[Change],
    clock: Clock,
) -> SqlResult<Logged> {
    let state = state(write, service)?;
    let begun = signed(state.begun);
    let known = "SELECT ts, payload = ?4 AND dst_ver = ?6, ahead IS NOT DISTINCT FROM ?5,
        payload = ?4 AND src_ver = ?6 FROM sync_log
        WHERE service = ?1 AND pk = ?2 AND seq > ?3";
    let sql =
        "INSERT INTO sync_log (service, pk, seq, ts, src_ver, dst_ver, payload, received, ahead)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
         ON CONFLICT (service, pk) DO UPDATE SET seq = excluded.seq, ts = excluded.ts,
            src_ver = excluded.src_ver, dst_ver = excluded.dst_ver,
            payload = excluded.payload, received = excluded.received,
            ahead = COALESCE(excluded.ahead, sync_log.ahead)";
    let mut logged = Logged::default();
    for change in batch {
        let payload = change.payload.to_string();
        let fingerprint = xxh64(payload.as_bytes(), change.ts).cast_signed();
        let row: [&dyn Parameter; 6] = [
            &service,
            &change.pk,
            &begun,
            &payload,
            &fingerprint,
            &change.dst_ver,
        ];
        let known = write.query_first(known, &row, |row| {
            Ok(Known {
                ts: unsigned(row.get(0)?),
                is_same: row.get(1)?,
                is_repeated: row.get(2)?,
                is_echo: row.get(3)?,
            })
        })?;
        let (ts, ahead) = match clock.order(change.ts, known) {
            None => continue,
            Some(Time::Writers(ts)) => (ts, None),
            Some(Time::Arrival(ts)) => {
                logged.ahead.push(change.pk.clone());
                (ts, Some(fingerprint))
            }
        };
        logged.news += 1;
        let row: [&dyn Parameter; 9] = [
            &service,
            &change.pk,
            &signed(state.top + logged.news),
            &signed(ts),
            &change.src_ver,
            &change.dst_ver,
            &payload,
            &signed(clock.now.unix_millis()),
            &ahead,
        ];
        write.execute(sql, &row)?;
    }
    let sql = "INSERT INTO sync_state (service, top, applied) VALUES (?1, ?2, 0)
         ON CONFLICT (service) DO UPDATE SET top = excluded.top";
    write.execute(sql, &[&service, &signed(state.top + logged.news)])?;
    Ok(logged)
}

/// How many rows come after `applied`, and when the oldest of them came.
fn waiting(db: &Db<'_>, service: &str, applied: u64) -> SqlResult<(u64, Option<Moment>)> {
    let sql = "SELECT COUNT(*), MIN(received) FROM sync_log AS entry
        LEFT JOIN sync_state AS target ON target.service = entry.service || '/' || entry.dst_ver
        WHERE entry.service = ?1 AND seq > ?2 AND seq > COALESCE(target.applied, 0)";
    let found = db.query_first(sql, &[&service, &signed(applied)], |row| {
        let oldest: Option<i64> = row.get(1)?;
        let oldest = oldest.map(unsigned).map(Moment::from_unix_millis);
        Ok((unsigned(row.get(0)?), oldest))
    })?;
    Ok(found.unwrap_or_default())
}

fn state(db: &Db<'_>, service: &str) -> SqlResult<State> {
    let sql = "SELECT top, applied, begun FROM sync_state WHERE service = ?1";
    let state = db.query_first(sql, &[&service], |row| {
        Ok(State {
            top: unsigned(row.get(0)?),
            applied: unsigned(row.get(1)?),
            begun: unsigned(row.get(2)?),
        })
    })?;
    Ok(state.unwrap_or_default())
}
