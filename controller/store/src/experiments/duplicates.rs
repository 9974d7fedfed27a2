//! Finds the stored events that posted ones repeat. An id identifies an event only within one person, because trackers
//! count ids for each device, and exports use the id of a product.

use std::collections::{BTreeMap, BTreeSet};

use super::Event;
use super::facts::{self, Key, Row, USER, VISITOR};
use crate::sql::{Db, SqlResult};
use crate::tables::columns::signed;

const SAME_ID: &str = "run = column1 AND id = column2 AND id < 0";
/// The most linked ids that are searched. A placeholder such as `anonymous` has thousands.
const MAX_LINKS: usize = 16;

/// The stored counterparts of a batch of events.
pub(super) struct Duplicates {
    pub(super) rows: Vec<Row>,
    /// By run and unit, the ids that logins link to it.
    links: BTreeMap<[i64; 2], Vec<i64>>,
    known: BTreeSet<Key>,
}

impl Duplicates {
    pub(super) fn find(db: &Db<'_>, events: &[Event]) -> SqlResult<Self> {
        let (mut units, mut bare_ids) = (BTreeSet::new(), BTreeSet::new());
        for event in events {
            let ([run, unit, _, id], ..) = event.row();
            match event.unit {
                Event::ANY_UNIT => bare_ids.insert([run, id]),
                _ => units.insert([run, unit]),
            };
        }
        let rows = facts::select(db, &Vec::from_iter(bare_ids), SAME_ID)?;
        let of_any = |&([run, _, source, id], ..): &Row| [run, signed(Event::ANY_UNIT), source, id];
        let mut this = Self {
            known: rows.iter().map(of_any).collect(),
            rows,
            links: BTreeMap::new(),
        };
        let is_link = format!(
            "run = column1 AND unit = column2 AND source BETWEEN {VISITOR} AND {USER} LIMIT {MAX_LINKS}"
        );
        for ([run, unit, _, other], ..) in facts::select(db, &Vec::from_iter(units), &is_link)? {
            this.links.entry([run, unit]).or_default().push(other);
        }
        let keys: BTreeSet<_> = events.iter().flat_map(|event| this.keys(event)).collect();
        this.rows.extend(facts::get(db, &Vec::from_iter(keys))?);
        this.known.extend(this.rows.iter().map(|(key, ..)| *key));
        Ok(this)
    }

    pub(super) fn contains(&self, event: &Event) -> bool {
        self.keys(event).any(|key| self.known.contains(&key))
    }

    /// Whether the event is stored, or was passed to this function before.
    pub(super) fn repeats(&mut self, event: &Event) -> bool {
        self.contains(event) || !self.known.insert(event.row().0)
    }

    /// Whether the event is stored, and was not passed to this function before.
    pub(super) fn take(&mut self, event: &Event) -> bool {
        let found = self.keys(event).find(|key| self.known.contains(key));
        found.is_some_and(|key| self.known.remove(&key))
    }

    fn keys(&self, event: &Event) -> impl Iterator<Item = Key> {
        let ([run, unit, source, id], ..) = event.row();
        let linked = self.links.get(&[run, unit]).into_iter().flatten().copied();
        linked
            .chain([unit])
            .map(move |unit| [run, unit, source, id])
    }
}

/// The events that corrections replace. A correction can change the unit only if no id of its batch belongs to several,
/// apart from one copy under an unknown unit, which is the mistake that it corrects.
pub(super) fn corrected(db: &Db<'_>, events: &[Event]) -> SqlResult<Vec<Event>> {
    let keys: BTreeSet<_> = events.iter().map(|event| event.row().0).collect();
    let ids: BTreeSet<_> = keys.iter().map(|&[run, .., id]| [run, id]).collect();
    let mut are_unique = ids.len() == keys.len();
    let ids = Vec::from_iter(ids);
    for sighting in ["IS NULL", "IS NOT NULL"] {
        let condition = format!("{SAME_ID} AND (SELECT 1 FROM experiment_facts AS seen
            WHERE seen.run = column1 AND seen.unit = experiment_facts.unit AND seen.source <= 0 LIMIT 1) {sighting} LIMIT 2");
        let mut found = BTreeSet::new();
        are_unique = are_unique
            && facts::select(db, &ids, &condition)?
                .iter()
                .all(|&([run, .., id], ..)| found.insert([run, id]));
    }
    let mut replaced = events.to_vec();
    if are_unique {
        for event in &mut replaced {
            event.unit = Event::ANY_UNIT;
        }
    }
    Ok(replaced)
}
