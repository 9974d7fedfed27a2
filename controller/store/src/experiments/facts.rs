//! What units did. All facts of a run are in one table, sorted by unit, so that one pass gives each unit's exposures and
//! goals together, in whichever order they arrived, and a hash sample of units is a range.
//!
//! | fact | `source` | `id` |
//! | --- | --- | --- |
//! | exposure | 0 | stratum × 32 + group |
//! | request while the unit's group is stopped | 0 | 0 |
//! | first request to a goal's route | the goal's | 0 |
//! | requests to a goal's route | the goal's | their day |
//! | event | the goal's | a negative hash of its name and id |

use std::collections::BTreeMap;

use ombre_plan::experiments::{MAX_GROUPS, Sighted, Sighting};
use ombre_release::duration::Moment;

use super::ExperimentStore;
use crate::StoreError;
use crate::sql::{Db, Parameter, SqlResult, Transaction};
use crate::tables::columns::{signed, unsigned};

const GROUPS: i64 = MAX_GROUPS as i64;
const DAY_MS: i64 = 86_400_000;
/// The rows that are read at once.
const PAGE: usize = 20_000;

/// Something that a unit did.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Fact {
    /// When, or when first, in Unix milliseconds.
    pub at_ms: u64,
    /// What.
    pub kind: FactKind,
}

/// The kinds of facts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FactKind {
    /// It got the group at this position in this stratum.
    Exposure(i64, usize),
    /// It came while its group was stopped.
    Withheld,
    /// It reached the goals with this source: by so many requests, or by an event with this value.
    Goal(u32, f64),
}

/// An event, for one experiment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Event {
    /// The run of the experiment.
    pub run: u64,
    /// The hash of its unit.
    pub unit: u64,
    /// The source of its goals.
    pub source: u32,
    /// 63 bits of a hash of its name and id.
    pub id: u64,
    /// When it happened, in Unix milliseconds.
    pub at_ms: u64,
    /// Its value.
    pub value: f64,
}

/// Run, unit, source and id.
pub(super) type Key = [i64; 4];
/// A row: its key, time and value.
pub(super) type Row = (Key, i64, f64);

/// What an existing row does when its key comes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Merge {
    /// It keeps the earlier time.
    Earliest,
    /// It also adds the value.
    Sum,
    /// It stays as it is.
    Keep,
}

/// Sightings that are about to be stored. PostgreSQL takes each key once in a statement.
#[derive(Default)]
pub(super) struct Sightings(BTreeMap<Merge, BTreeMap<Key, (i64, f64)>>);

impl Sightings {
    pub(super) fn add(&mut self, run: u64, stratum: i64, sighting: Sighting) {
        let at = signed(sighting.at_ms);
        let (merge, source, id) = match sighting.what {
            Sighted::Exposure(group) => (Merge::Earliest, 0, stratum * GROUPS + i64::from(group)),
            Sighted::Withheld => (Merge::Earliest, 0, 0),
            Sighted::Conversion(source) => (Merge::Earliest, source, 0),
            Sighted::Hit(source) => (Merge::Sum, source, at / DAY_MS + 1),
        };
        let key = [signed(run), signed(sighting.unit), source.into(), id];
        let (first, value) = self
            .0
            .entry(merge)
            .or_default()
            .entry(key)
            .or_insert((at, 0.0));
        *first = at.min(*first);
        *value = if merge == Merge::Sum {
            *value + 1.0
        } else {
            1.0
        };
    }

    pub(super) fn store(self, change: &Transaction<'_>) -> SqlResult<()> {
        for (merge, rows) in self.0 {
            let rows = rows.into_iter().map(|(key, (at, value))| (key, at, value));
            insert(change, merge, &Vec::from_iter(rows))?;
        }
        Ok(())
    }
}

impl Event {
    pub(super) fn row(&self) -> Row {
        let key = [
            signed(self.run),
            signed(self.unit),
            self.source.into(),
            !signed(self.id),
        ];
        (key, signed(self.at_ms), self.value)
    }
}

/// Returns the run and the id of each row that was added, if they are merged by [`Merge::Keep`].
pub(super) fn insert(
    change: &Transaction<'_>,
    merge: Merge,
    rows: &[Row],
) -> SqlResult<Vec<[i64; 2]>> {
    let conflict = match merge {
        Merge::Earliest => {
            "(run, unit, source, id) DO UPDATE SET at = excluded.at WHERE excluded.at < known.at"
        }
        Merge::Sum => "(run, unit, source, id) DO UPDATE SET value = known.value + excluded.value",
        Merge::Keep => "DO NOTHING RETURNING run, id",
    };
    // PostgreSQL charges for each round trip, SQLite for each statement that it has not prepared.
    let at_once = match **change {
        Db::Sqlite(_) => 1,
        Db::Postgres(_) => 1000,
    };
    let (mut added, mut sql, mut places) = (Vec::new(), String::new(), 0);
    for rows in rows.chunks(at_once) {
        if places != rows.len() {
            places = rows.len();
            sql = format!(
                "INSERT INTO experiment_facts AS known VALUES {} ON CONFLICT {conflict}",
                values(places)
            );
        }
        let values = rows.iter().flat_map(
            |([run, unit, source, id], at, value)| -> [&dyn Parameter; 6] {
                [run, unit, source, id, at, value]
            },
        );
        added.extend(change.query(&sql, &Vec::from_iter(values), |row| {
            Ok([row.get(0)?, row.get(1)?])
        })?);
    }
    Ok(added)
}

/// `(?1, .. ?6), (?7, ..` for so many rows.
fn values(rows: usize) -> String {
    let row =
        |row| Vec::from_iter((1..=6).map(|column| format!("?{}", row * 6 + column))).join(", ");
    format!("({})", Vec::from_iter((0..rows).map(row)).join("), ("))
}

/// The rows of a run that follow this key, in order. Empty at the end.
pub(super) fn page(db: &Db<'_>, [run, unit, source, id]: Key) -> SqlResult<Vec<Row>> {
    let sql = "SELECT unit, source, id, at, value FROM experiment_facts
        WHERE run = ?1 AND (unit, source, id) > (?2, ?3, ?4) ORDER BY unit, source, id LIMIT ?5";
    db.query(sql, &[&run, &unit, &source, &id, &(PAGE as i64)], |row| {
        Ok((
            [run, row.get(0)?, row.get(1)?, row.get(2)?],
            row.get(3)?,
            row.get(4)?,
        ))
    })
}

/// A key before all rows of a run.
pub(super) const fn start(run: i64) -> Key {
    [run, -1, 0, 0]
}

/// The largest unit that is in the sample.
pub(super) fn last_unit(halvings: u32) -> i64 {
    i64::MAX.checked_shr(halvings).unwrap_or(0)
}

impl ExperimentStore {
    /// Hands over the facts of each unit in the sample of a run. It reads page by page, so that neither memory nor a
    /// transaction grows with the run.
    pub fn scan(
        &self,
        run: u64,
        halvings: u32,
        mut take: impl FnMut(&[Fact]),
    ) -> Result<(), StoreError> {
        let (mut after, mut facts) = (start(signed(run)), Vec::new());
        loop {
            let mut rows = self.database.read(|db| page(db, after))?;
            rows.retain(|([_, unit, ..], ..)| *unit <= last_unit(halvings));
            for &(key, at, value) in &rows {
                if key[1] != after[1] && !facts.is_empty() {
                    take(&facts);
                    facts.clear();
                }
                facts.push(fact(key, at, value));
                after = key;
            }
            if rows.len() < PAGE {
                if !facts.is_empty() {
                    take(&facts);
                }
                return Ok(());
            }
        }
    }

    /// Deletes the goals before this time of units that no filter has seen, such as users outside the audience.
    pub fn delete_strays(&self, run: u64, before: Moment) -> Result<(), StoreError> {
        let condition = format!(
            "at < {} AND NOT EXISTS (SELECT 1 FROM experiment_facts AS seen
                WHERE seen.run = ?1 AND seen.unit = experiment_facts.unit AND seen.source = 0)",
            signed(before.unix_millis())
        );
        self.delete_after(signed(run), -1, &condition)
    }

    /// Deletes the facts of all units after this one that meet a condition, a part at a time, so that writers wait only
    /// briefly.
    pub(super) fn delete_after(
        &self,
        run: i64,
        unit: i64,
        condition: &str,
    ) -> Result<(), StoreError> {
        let sql = format!(
            "DELETE FROM experiment_facts WHERE run = ?1 AND unit > ?2 AND unit <= ?3 AND {condition}"
        );
        let mut after = [run, unit, i64::MAX, i64::MAX];
        while let Some(&([_, last, ..], ..)) = self.database.read(|db| page(db, after))?.last() {
            self.database
                .write(|change| change.execute(&sql, &[&run, &after[1], &last]))?;
            after[1] = last;
        }
        Ok(())
    }
}

fn fact([_, _, source, id]: Key, at: i64, value: f64) -> Fact {
    let kind = match source as u32 {
        0 if id == 0 => FactKind::Withheld,
        0 => FactKind::Exposure(id / GROUPS, (id % GROUPS) as usize),
        source => FactKind::Goal(source, value),
    };
    let at_ms = unsigned(at);
    Fact { at_ms, kind }
}
