//! Reads the facts of a run as people: all of them, or those who have changed.

use std::collections::{BTreeMap, BTreeSet};

use ombre_analysis::{Fact, Id, Person, Sign};

use super::ExperimentStore;
use super::changes::{self, Cursor, Previous};
use super::facts::{self, Row, USER, fact, last_unit};
use crate::StoreError;
use crate::sql::{Db, SqlResult};
use crate::tables::columns::{signed, unsigned};

/// The changed people that are read at once.
const AT_ONCE: usize = 100;

/// Ids as they were at a cursor, and as they are.
#[derive(Default)]
struct Versions {
    before: BTreeMap<u64, Id>,
    after: BTreeMap<u64, Id>,
}

impl ExperimentStore {
    /// The number of an id's facts from which its further goals are not read.
    pub const MAX_FACTS: usize = 1_000_000;

    /// Hands over every person of a run, as of one time, in memory that does not grow with the run.
    pub fn people(
        &self,
        run: u64,
        mut take: impl FnMut(&Person<'_>),
    ) -> Result<Cursor, StoreError> {
        let run = signed(run);
        self.database.read_at_once(|db| {
            pages(db, run, |ids| {
                let wanted: BTreeSet<_> = ids.iter().flat_map(Id::visitors).collect();
                let mut visitors = BTreeMap::new();
                rows_of(db, run, &wanted)?
                    .into_iter()
                    .for_each(|row| add(&mut visitors, row));
                let people = ids
                    .iter()
                    .filter_map(|id| Person::of(id, |hash| visitors.get(&hash)));
                people.for_each(|person| take(&person));
                Ok(())
            })?;
            changes::latest(db, run)
        })
    }

    /// Hands over the people who have changed since a cursor: as they were, and then as they are. If too much has
    /// changed, it hands over nobody and returns `None`.
    pub fn changed_people(
        &self,
        run: u64,
        since: Cursor,
        mut take: impl FnMut(Sign, &Person<'_>),
    ) -> Result<Option<Cursor>, StoreError> {
        let run = signed(run);
        self.database.read_at_once(|db| {
            let Some(previous) = changes::since(db, run, since)? else {
                return Ok(None);
            };
            let mut owners: BTreeSet<_> = previous
                .keys()
                .map(|[_, unit, ..]| unsigned(*unit))
                .collect();
            let links: Vec<_> = owners
                .iter()
                .map(|unit| [run, signed(*unit), USER])
                .collect();
            owners.extend(
                facts::get(db, &links)?
                    .into_iter()
                    .map(|([.., user], ..)| unsigned(user)),
            );
            for owners in Vec::from_iter(owners).chunks(AT_ONCE) {
                let mut versions = Versions::default();
                versions.add(rows_of(db, run, owners)?, &previous);
                let visitors = versions
                    .after
                    .values()
                    .flat_map(Id::visitors)
                    .filter(|hash| !versions.after.contains_key(hash));
                versions.add(
                    rows_of(db, run, &visitors.collect::<BTreeSet<_>>())?,
                    &previous,
                );
                for (sign, ids) in [
                    (Sign::Remove, &versions.before),
                    (Sign::Add, &versions.after),
                ] {
                    let people = owners
                        .iter()
                        .filter_map(|owner| Person::of(ids.get(owner)?, |hash| ids.get(&hash)));
                    people.for_each(|person| take(sign, &person));
                }
            }
            changes::latest(db, run).map(Some)
        })
    }

    /// Hands over the facts of each id in the sample of a run, without joining them into people.
    pub fn scan(
        &self,
        run: u64,
        halvings: u32,
        mut take: impl FnMut(&[Fact]),
    ) -> Result<(), StoreError> {
        self.database.read(|db| {
            pages(db, signed(run), |ids| {
                let sampled = ids
                    .iter()
                    .filter(|id| signed(id.hash) <= last_unit(halvings));
                sampled.for_each(|id| take(&id.facts));
                Ok(())
            })
        })
    }
}

impl Versions {
    fn add(&mut self, rows: Vec<Row>, previous: &Previous) {
        for row @ (key, at, value) in rows {
            add(&mut self.after, row);
            if let Some((at, value)) = previous.get(&key).copied().unwrap_or(Some((at, value))) {
                add(&mut self.before, (key, at, value));
            }
        }
    }
}

/// Hands over all ids of a run, a page at a time.
fn pages(db: &Db<'_>, run: i64, mut take: impl FnMut(&[Id]) -> SqlResult<()>) -> SqlResult<()> {
    let (mut rows, mut ids) = (facts::page(db, facts::start(run))?, Vec::<Id>::new());
    while let Some(&(last, ..)) = rows.last() {
        for row @ ([_, unit, source, _], ..) in rows {
            match ids.last_mut().filter(|id| id.hash == unsigned(unit)) {
                Some(id) if source > 0 && id.facts.len() >= ExperimentStore::MAX_FACTS => {}
                Some(id) => id.facts.push(fact(row)),
                None => ids.push(Id {
                    hash: unsigned(unit),
                    facts: vec![fact(row)],
                }),
            }
        }
        let unfinished = ids.pop();
        take(&ids)?;
        ids.clear();
        ids.extend(unfinished);
        rows = facts::page(db, last)?;
    }
    take(&ids)
}

pub(super) fn rows_of<'h>(
    db: &Db<'_>,
    run: i64,
    hashes: impl IntoIterator<Item = &'h u64>,
) -> SqlResult<Vec<Row>> {
    let keys: Vec<_> = hashes
        .into_iter()
        .map(|hash| [run, signed(*hash)])
        .collect();
    facts::get(db, &keys)
}

fn add(ids: &mut BTreeMap<u64, Id>, row @ ([_, unit, ..], ..): Row) {
    let hash = unsigned(unit);
    ids.entry(hash)
        .or_insert(Id {
            hash,
            facts: Vec::new(),
        })
        .facts
        .push(fact(row));
}
