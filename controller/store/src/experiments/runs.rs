//! Runs and their strata: what is known of an experiment beside its units, and how long it is kept.

use ombre_plan::experiments::{Observations, Stratum};
use ombre_plan::share::Share;
use ombre_release::duration::Moment;
use xxhash_rust::xxh64::Xxh64;

use super::facts::{VISITOR, last_unit};
use super::{ExperimentStore, GroupHealth};
use crate::clock::wall;
use crate::sql::{Db, SqlResult, Transaction};
use crate::tables::columns::{signed, to_json, unsigned};
use crate::{StoreError, StoreKind};

/// A filter that has sent nothing for this long repeats no report any more.
const SENDER_MS: i64 = 86_400_000;

/// An experiment with one salt.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Run {
    /// Of its units, one in 2^`halvings` is kept.
    pub halvings: u32,
    /// The sightings that arrived, with their repetitions.
    pub received: u64,
    /// Those that filters and controllers had no room for.
    pub lost: u64,
    /// Oldest first.
    pub strata: Vec<StoredStratum>,
}

/// A period of a run with constant weights.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredStratum {
    /// See [`StoredStratum::id_of`].
    pub id: i64,
    /// The time of its first observation, in Unix milliseconds.
    pub since_ms: u64,
    /// The name and the slots of each group.
    pub groups: Vec<(String, u32)>,
    /// The requests of each group.
    pub health: Vec<GroupHealth>,
}

impl StoredStratum {
    /// 40 bits that identify a stratum within its run; never zero.
    pub fn id_of(stratum: &Stratum) -> i64 {
        let mut hash = Xxh64::new(stratum.resumed_ms);
        for (name, slots) in &stratum.groups {
            hash.update(format!("{name} {slots} ").as_bytes());
        }
        signed(hash.digest() >> 24).max(1)
    }

    /// Whether its weights divide the units. While one group has all of them, nothing is an exposure.
    pub fn divides(&self) -> bool {
        self.groups.iter().all(|it| it.1 < Share::FULL.slots())
    }

    /// A stratum without requests.
    pub fn new(stratum: &Stratum, since_ms: u64) -> Self {
        Self {
            id: Self::id_of(stratum),
            since_ms,
            groups: stratum.groups.clone(),
            health: vec![GroupHealth::default(); stratum.groups.len()],
        }
    }

    /// Adds the requests of these observations.
    pub fn count(&mut self, observed: &Observations, now: Moment) {
        // Counts from a clock that is ahead would stay recent for too long.
        let at_ms = observed.since_ms.min(now.unix_millis());
        self.since_ms = self.since_ms.min(at_ms);
        for (health, counts) in self.health.iter_mut().zip(&observed.groups) {
            health.add(counts, at_ms);
        }
    }

    /// The strata of a run, or only the one with this id.
    pub(super) fn read(db: &Db<'_>, run: i64, only: Option<i64>) -> SqlResult<Vec<Self>> {
        let sql = "SELECT stratum, since, weights, health FROM experiment_strata
            WHERE run = ?1 AND (?2 IS NULL OR stratum = ?2) ORDER BY since";
        db.query(sql, &[&run, &only], |row| {
            Ok(Self {
                id: row.get(0)?,
                since_ms: unsigned(row.get(1)?),
                groups: serde_json::from_str(&row.get::<String>(2)?)?,
                health: serde_json::from_str(&row.get::<String>(3)?)?,
            })
        })
    }

    pub(super) fn store(&self, change: &Transaction<'_>, run: i64) -> SqlResult<()> {
        let sql = "INSERT INTO experiment_strata VALUES (?1, ?2, ?3, ?4, ?5)
            ON CONFLICT (run, stratum) DO UPDATE SET since = excluded.since, health = excluded.health";
        let (groups, health) = (to_json(&self.groups)?, to_json(&self.health)?);
        change
            .execute(
                sql,
                &[&run, &self.id, &signed(self.since_ms), &groups, &health],
            )
            .map(drop)
    }
}

/// Adds a run, or to its received and lost sightings. Returns its halvings.
pub(super) fn touch(
    change: &Transaction<'_>,
    run: i64,
    sightings: [u64; 2],
    now: Moment,
) -> SqlResult<u32> {
    let sql = "INSERT INTO experiment_runs AS known VALUES (?1, 0, ?2, ?3, ?4) ON CONFLICT (run) DO UPDATE
        SET received = known.received + excluded.received, lost = known.lost + excluded.lost, used = excluded.used
        RETURNING halvings";
    let ([received, lost], now) = (sightings.map(signed), signed(now.unix_millis()));
    let halvings = change.query_first(sql, &[&run, &received, &lost, &now], |row| {
        row.get::<i64>(0)
    })?;
    Ok(halvings.unwrap_or(0) as u32)
}

pub(super) fn definitions(db: &Db<'_>, run: i64) -> SqlResult<Vec<(Moment, String)>> {
    let sql = "SELECT since, definition FROM experiment_definitions WHERE run = ?1 ORDER BY since";
    db.query(sql, &[&run], |row| {
        Ok((Moment::from_unix_millis(unsigned(row.get(0)?)), row.get(1)?))
    })
}

pub(super) fn define(
    change: &Transaction<'_>,
    run: i64,
    since: Moment,
    definition: &str,
) -> SqlResult<()> {
    let sql = "INSERT INTO experiment_definitions VALUES (?1, ?2, ?3)
        ON CONFLICT (run, since) DO UPDATE SET definition = excluded.definition";
    change
        .execute(sql, &[&run, &signed(since.unix_millis()), &definition])
        .map(drop)
}

impl Run {
    /// The largest hash in its sample.
    pub fn last_sampled(&self) -> u64 {
        unsigned(last_unit(self.halvings))
    }
}

impl ExperimentStore {
    /// A run; an empty one if nothing of it is stored.
    pub fn run(&self, run: u64) -> Result<Run, StoreError> {
        let (sql, run) = (
            "SELECT halvings, received, lost FROM experiment_runs WHERE run = ?1",
            signed(run),
        );
        self.database.read(|db| {
            let found = db.query_first(sql, &[&run], |row| {
                Ok((row.get::<i64>(0)?, row.get(1)?, row.get(2)?))
            })?;
            let (halvings, received, lost) = found.unwrap_or_default();
            Ok(Run {
                halvings: halvings as u32,
                received: unsigned(received),
                lost: unsigned(lost),
                strata: StoredStratum::read(db, run, None)?,
            })
        })
    }

    /// From now on keeps one in 2^`halvings` units of a run, the same share in every group.
    pub fn narrow(&self, run: u64, halvings: u32) -> Result<(), StoreError> {
        let sql = "UPDATE experiment_runs SET halvings = ?2 WHERE run = ?1 AND halvings < ?2";
        let run = signed(run);
        self.database
            .write(|change| change.execute(sql, &[&run, &i64::from(halvings)]))?;
        let last = last_unit(halvings);
        // PostgreSQL plans `NOT EXISTS` as a join, which is quadratic with the statistics of a young run.
        let is_unlinked = format!("0 = (SELECT count(*) FROM experiment_facts AS link
                WHERE link.run = ?1 AND link.unit = experiment_facts.unit AND link.source = {VISITOR} AND link.id <= {last})");
        self.delete_after(run, last, &is_unlinked)
    }

    /// What the policy has said about a run, and since when. Oldest first.
    pub fn definitions(&self, run: u64) -> Result<Vec<(Moment, String)>, StoreError> {
        self.database.read(|db| definitions(db, signed(run)))
    }

    /// Adds a definition of a run, or replaces the one of that time.
    pub fn define(&self, run: u64, since: Moment, definition: &str) -> Result<(), StoreError> {
        self.database.write(|change| {
            let sql = "INSERT INTO experiment_runs VALUES (?1, 0, 0, 0, ?2) ON CONFLICT DO NOTHING";
            change.execute(sql, &[&signed(run), &signed(wall().unix_millis())])?;
            define(change, signed(run), since, definition)
        })
    }

    /// Notes that the policy has these runs, and deletes those that no policy has had since `expired`.
    pub fn retain(&self, runs: &[u64], now: Moment, expired: Moment) -> Result<(), StoreError> {
        let (now, expired) = (signed(now.unix_millis()), signed(expired.unix_millis()));
        let old = self.database.write(|change| {
            for run in runs {
                change.execute(
                    "UPDATE experiment_runs SET used = ?2 WHERE run = ?1",
                    &[&signed(*run), &now],
                )?;
            }
            change.execute(
                "DELETE FROM experiment_senders WHERE used < ?1",
                &[&(now - SENDER_MS)],
            )?;
            change.query(
                "SELECT run FROM experiment_runs WHERE used < ?1",
                &[&expired],
                |row| row.get(0),
            )
        })?;
        for run in old {
            self.delete_after(run, -1, "TRUE")?;
            self.database.write(|change| {
                let tables = StoreKind::Experiments.restored().map(|(table, _)| table);
                for table in tables.chain(["experiment_changes"]) {
                    change.execute(&format!("DELETE FROM {table} WHERE run = ?1"), &[&run])?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
