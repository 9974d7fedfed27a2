//! Deletes facts to keep a run within its limits, a part at a time, so that writers wait only briefly.

use std::collections::{BTreeMap, BTreeSet};

use ombre_analysis::FactKind;
use ombre_release::duration::Moment;

use super::ExperimentStore;
use super::changes::leave_gap;
use super::counters::{self, Counter};
use super::facts::{self, last_unit};
use super::people::rows_of;
use crate::StoreError;
use crate::tables::columns::signed;

impl ExperimentStore {
    /// Deletes the facts before this time of people who were never exposed, such as users outside the audience.
    /// Nobody is exposed after the run has `ended`, so later actions do not count as unmatched.
    pub fn delete_strays(
        &self,
        run: u64,
        before: Moment,
        ended: Option<u64>,
    ) -> Result<(), StoreError> {
        let (stored, before) = (self.run(run)?, before.unix_millis());
        let since = stored
            .strata
            .first()
            .map_or(i64::MAX, |stratum| signed(stratum.since_ms));
        let (last, mut strays) = (last_unit(stored.halvings), Vec::new());
        self.people(run, |person| {
            let expired = person
                .ids()
                .filter(|id| id.facts.iter().any(|fact| fact.at_ms < before));
            strays.extend(expired.filter(|_| !person.was_assigned()).map(|id| id.hash));
        })?;
        let run = signed(run);
        strays.chunks(2000).try_for_each(|hashes| {
            self.database.write(|change| {
                let mut rows = rows_of(change, run, hashes)?;
                let exposed: Vec<_> = rows
                    .iter()
                    .filter_map(|([_, unit, source, _], ..)| (*source == 0).then_some(*unit))
                    .collect();
                rows.retain(|([_, unit, ..], at, _)| {
                    *at < signed(before) && !exposed.contains(unit)
                });
                let mut counts = BTreeMap::new();
                for &([_, unit, source, _], at, _) in &rows {
                    let counter = if at < since || ended.is_some_and(|end| at > signed(end)) {
                        Counter::Early
                    } else {
                        Counter::Unmatched
                    };
                    *counts.entry([run, counter as i64, source]).or_default() +=
                        i64::from(source > 0 && unit <= last);
                }
                counts
                    .into_iter()
                    .try_for_each(|(key, count)| counters::add(change, key, count))?;
                facts::delete(change, &rows)?;
                leave_gap(change, run)
            })
        })
    }

    /// Keeps at most so many facts of each id for each goal. Events are in the order of their hashes, so the rest is a
    /// uniform sample, and the same one if they are sent again.
    pub fn trim(&self, run: u64, most: usize) -> Result<(), StoreError> {
        let mut heavy = Vec::new();
        self.people(run, |person| {
            for id in person.ids().filter(|id| id.facts.len() > most) {
                let keys = id.facts.iter().filter_map(|fact| match fact.kind {
                    FactKind::Goal(source, _) => {
                        Some([signed(run), signed(id.hash), source.into()])
                    }
                    _ => None,
                });
                heavy.extend(keys.collect::<BTreeSet<_>>());
            }
        })?;
        let sql = "DELETE FROM experiment_facts WHERE run = ?1 AND unit = ?2 AND source = ?3 AND id IN (
            SELECT id FROM experiment_facts WHERE run = ?1 AND unit = ?2 AND source = ?3 ORDER BY id LIMIT 20000 OFFSET ?4)";
        for [run, unit, source] in heavy {
            let delete_some = || {
                self.database.write(|change| {
                    let dropped = change.execute(sql, &[&run, &unit, &source, &(most as i64)])?;
                    counters::add(
                        change,
                        [run, Counter::Dropped as i64, source],
                        dropped as i64,
                    )?;
                    leave_gap(change, run).map(|()| dropped)
                })
            };
            while delete_some()? > 0 {}
        }
        Ok(())
    }

    /// Deletes the facts of all units after this one that meet a condition.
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
        while let Some(&([_, last, ..], ..)) =
            self.database.read(|db| facts::page(db, after))?.last()
        {
            self.database.write(|change| {
                change.execute(&sql, &[&run, &after[1], &last])?;
                leave_gap(change, run)
            })?;
            after[1] = last;
        }
        Ok(())
    }
}
