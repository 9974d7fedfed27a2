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
//! | timed requests to a goal's route | the goal's | their time |
//! | a visitor id came with a user id | −1 | the user id |
//! | the same, under the user id | −2 | the visitor id |
//! | the id was minted (value 0) or came back (1) | −3 | 0 |

use ombre_analysis::{Fact, FactKind};
use ombre_plan::experiments::{MAX_GROUPS, Sighted, Sighting};

use crate::sql::{self, Db, Parameter, SqlResult, Transaction};
use crate::tables::columns::{signed, unsigned};

const GROUPS: i64 = MAX_GROUPS as i64;
const DAY_MS: i64 = 86_400_000;
pub(super) const USER: i64 = -1;
pub(super) const VISITOR: i64 = -2;
const COOKIE: i64 = -3;
/// The rows that are read at once.
const PAGE: i64 = 20_000;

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

/// What an existing row does when its key comes again. It always keeps the earlier time.
#[derive(Clone, Copy, Debug)]
pub(super) enum Merge {
    Max,
    Sum,
}

impl Event {
    /// In a deletion or a look-up, this `unit` matches every unit.
    pub const ANY_UNIT: u64 = 0;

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

impl Merge {
    pub(super) fn of(self, (key, at, value): Row, (_, other_at, other): Row) -> Row {
        let value = match self {
            Self::Max => value.max(other),
            Self::Sum => value + other,
        };
        (key, at.min(other_at), value)
    }
}

/// The rows of a sighting: two for a link, else one.
pub(super) fn rows(
    run: u64,
    stratum: i64,
    sighting: Sighting,
) -> impl Iterator<Item = (Merge, Row)> {
    let (run, unit, at) = (signed(run), signed(sighting.unit), signed(sighting.at_ms));
    let (merge, source, id, value) = match sighting.what {
        Sighted::Exposure(group) => (Merge::Max, 0, stratum * GROUPS + i64::from(group), 1.0),
        Sighted::Withheld => (Merge::Max, 0, 0, 1.0),
        Sighted::Conversion(source) => (Merge::Max, source.into(), 0, 1.0),
        Sighted::Hit(source) => (Merge::Sum, source.into(), at / DAY_MS + 1, 1.0),
        Sighted::TimedHit(source) => (Merge::Sum, source.into(), at, 1.0),
        Sighted::SignedIn(user) => (Merge::Max, USER, signed(user), 1.0),
        Sighted::Minted => (Merge::Max, COOKIE, 0, 0.0),
        Sighted::Returned => (Merge::Max, COOKIE, 0, 1.0),
    };
    let reverse = (source == USER).then_some([run, id, VISITOR, unit]);
    [[run, unit, source, id]]
        .into_iter()
        .chain(reverse)
        .map(move |key| (merge, (key, at, value)))
}

pub(super) fn fact(([_, _, source, id], at, value): Row) -> Fact {
    let kind = match source {
        0 if id == 0 => FactKind::Withheld,
        0 => FactKind::Exposure(id / GROUPS, (id % GROUPS) as usize),
        USER => FactKind::User(unsigned(id)),
        VISITOR => FactKind::Visitor(unsigned(id)),
        COOKIE if value == 0.0 => FactKind::Minted,
        COOKIE => FactKind::Returned,
        source => FactKind::Goal(source as u32, value),
    };
    Fact {
        at_ms: unsigned(at),
        kind,
    }
}

/// Writes rows with distinct keys, over those that exist.
pub(super) fn put(change: &Transaction<'_>, rows: &[Row]) -> SqlResult<()> {
    let sql = "INSERT INTO experiment_facts VALUES {}
        ON CONFLICT (run, unit, source, id) DO UPDATE SET at = excluded.at, value = excluded.value";
    let rows = rows.iter().map(
        |([run, unit, source, id], at, value)| -> [&dyn Parameter; 6] {
            [run, unit, source, id, at, value]
        },
    );
    for_each(change, sql, rows).map(drop)
}

/// The rows whose keys begin with one of these: a run and a unit, with a source, or with an id too.
pub(super) fn get<const N: usize>(db: &Db<'_>, keys: &[[i64; N]]) -> SqlResult<Vec<Row>> {
    let columns = (1..=N).zip(["run", "unit", "source", "id"]);
    let conditions: Vec<_> = columns
        .map(|(number, name)| format!("{name} = column{number}"))
        .collect();
    select(db, keys, &conditions.join(" AND "))
}

pub(super) fn select<const N: usize>(
    db: &Db<'_>,
    keys: &[[i64; N]],
    condition: &str,
) -> SqlResult<Vec<Row>> {
    let sql = match db {
        Db::Sqlite(_) => format!(
            "SELECT * FROM experiment_facts WHERE {}",
            condition.replace("column", "?")
        ),
        // `OFFSET` keeps the index lookups: with the statistics of a young run, the planner would scan the table.
        Db::Postgres(_) => format!(
            "SELECT found.* FROM (VALUES {{}}) AS wanted, LATERAL (SELECT * FROM experiment_facts WHERE {condition} OFFSET 0) AS found"
        ),
    };
    for_each(
        db,
        &sql,
        keys.iter()
            .map(|key| key.each_ref().map(|part| part as &dyn Parameter)),
    )
}

pub(super) fn delete(change: &Transaction<'_>, rows: &[Row]) -> SqlResult<()> {
    let sql = match **change {
        Db::Sqlite(_) => "DELETE FROM experiment_facts WHERE (run, unit, source, id) = {}",
        Db::Postgres(_) => {
            "DELETE FROM experiment_facts WHERE (run, unit, source, id) IN (VALUES {})"
        }
    };
    for_each(
        change,
        sql,
        rows.iter()
            .map(|(key, ..)| key.each_ref().map(|part| part as &dyn Parameter)),
    )
    .map(drop)
}

/// Runs a statement for many tuples, whose list replaces `{}`.
fn for_each<'p, const N: usize>(
    db: &Db<'_>,
    sql: &str,
    tuples: impl Iterator<Item = [&'p dyn Parameter; N]>,
) -> SqlResult<Vec<Row>> {
    // PostgreSQL charges for each round trip, SQLite for each statement that it has not prepared.
    let at_once = match db {
        Db::Sqlite(_) => 1,
        Db::Postgres(_) => 1000,
    };
    let (mut found, mut statement, mut places) = (Vec::new(), String::new(), 0);
    for tuples in tuples.collect::<Vec<_>>().chunks(at_once) {
        if places != tuples.len() {
            places = tuples.len();
            let tuple = |row| {
                (1..=N)
                    .map(|column| format!("?{}", row * N + column))
                    .collect::<Vec<_>>()
                    .join(", ")
            };
            let list = (0..places).map(tuple).collect::<Vec<_>>().join("), (");
            statement = sql.replace("{}", &format!("({list})"));
        }
        found.extend(db.query(&statement, tuples.as_flattened(), read)?);
    }
    Ok(found)
}

/// The rows of a run that follow this key, in order. Empty at the end.
pub(super) fn page(db: &Db<'_>, [run, unit, source, id]: Key) -> SqlResult<Vec<Row>> {
    let sql = "SELECT * FROM experiment_facts
        WHERE run = ?1 AND (unit, source, id) > (?2, ?3, ?4) ORDER BY unit, source, id LIMIT ?5";
    db.query(sql, &[&run, &unit, &source, &id, &PAGE], read)
}

fn read(row: &sql::Row<'_>) -> SqlResult<Row> {
    Ok((
        [row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?],
        row.get(4)?,
        row.get(5)?,
    ))
}

/// A key before all rows of a run.
pub(super) const fn start(run: i64) -> Key {
    [run, -1, 0, 0]
}

/// The largest unit that is in the sample.
pub(super) fn last_unit(halvings: u32) -> i64 {
    i64::MAX.checked_shr(halvings).unwrap_or(0)
}
