//! Stores what filters and applications have sent, many deliveries in one transaction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::experiments::{ObservationReport, Observations};
use ombre_plan::outcomes::ReportHead;
use ombre_release::duration::Moment;

use super::changes::Changes;
use super::counters::{self, Counter};
use super::duplicates::{Duplicates, corrected};
use super::facts::{self, Key, Merge, Row, VISITOR, last_unit};
use super::runs::{self, StoredStratum};
use super::{Event, ExperimentStore};
use crate::StoreError;
use crate::sql::{SqlResult, Transaction};
use crate::tables::columns::{signed, unsigned};

const IS_SEEN: &str = "run = column1 AND unit = column2 AND source <= 0 LIMIT 1";

/// Something to store.
#[derive(Clone, Debug)]
pub enum Delivery {
    /// From a filter, which may send it again.
    Report(ObservationReport),
    /// From this controller.
    Observed(Vec<Observations>),
    /// From an application.
    Events(Vec<Event>),
    /// Events that replace the stored ones with their ids.
    Corrections(Vec<Event>),
    /// Events whose time and value do not matter. See [`Event::ANY_UNIT`].
    Deletions(Vec<Event>),
    /// By run, the number of rows that were not valid.
    Rejections(BTreeMap<u64, u64>),
}

/// What the store knows of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventStatus {
    /// It is stored, or repeats an earlier event of the batch.
    pub is_known: bool,
    /// Its unit is in the sample, and was neither exposed nor linked.
    pub is_unmatched: bool,
}

/// The changes of one transaction.
struct Intake<'c> {
    change: &'c Transaction<'c>,
    now: Moment,
    /// The largest unit in the sample of each run.
    samples: BTreeMap<u64, i64>,
    /// The received and the lost sightings of each run.
    totals: BTreeMap<u64, [u64; 2]>,
    strata: BTreeMap<[i64; 2], StoredStratum>,
    sightings: BTreeMap<Key, (Merge, Row)>,
    changes: Changes,
}

impl Delivery {
    /// Roughly the number of rows that it takes.
    pub fn size(&self) -> usize {
        match self {
            Self::Events(events) | Self::Corrections(events) | Self::Deletions(events) => {
                events.len()
            }
            Self::Rejections(counts) => counts.len(),
            Self::Report(ObservationReport { observed, .. }) | Self::Observed(observed) => {
                observed.iter().map(Observations::size).sum()
            }
        }
    }
}

impl ExperimentStore {
    /// Stores all deliveries or none. Returns for each the positions of its events whose id was known.
    pub fn write(
        &self,
        deliveries: &[Delivery],
        now: Moment,
    ) -> Result<Vec<Vec<usize>>, StoreError> {
        self.check()?;
        self.database.write(|change| {
            let mut intake = Intake {
                change,
                now,
                samples: BTreeMap::new(),
                totals: BTreeMap::new(),
                strata: BTreeMap::new(),
                sightings: BTreeMap::new(),
                changes: Changes::default(),
            };
            let known = deliveries.iter().map(|delivery| intake.add(delivery));
            let known = known.collect::<SqlResult<_>>()?;
            for (run, sightings) in &intake.totals {
                runs::touch(change, signed(*run), *sightings, now)?;
            }
            for ([run, _], stratum) in &intake.strata {
                stratum.store(change, *run)?;
            }
            intake.store_sightings()?;
            intake.changes.store(change).map(|()| known)
        })
    }

    /// Whether each event is stored.
    pub fn has_events(&self, events: &[Event]) -> Result<Vec<bool>, StoreError> {
        let stored = self.database.read(|db| Duplicates::find(db, events))?;
        Ok(events.iter().map(|event| stored.contains(event)).collect())
    }

    /// Those of these units that were exposed or linked.
    pub fn seen(&self, run: u64, units: impl Iterator<Item = u64>) -> Result<Vec<u64>, StoreError> {
        let keys: Vec<_> = units.map(|unit| [signed(run), signed(unit)]).collect();
        let rows = self.database.read(|db| facts::select(db, &keys, IS_SEEN))?;
        Ok(rows
            .iter()
            .map(|([_, unit, ..], ..)| unsigned(*unit))
            .collect())
    }

    /// Looks events up without storing them.
    pub fn look_up(&self, events: &[Event]) -> Result<Vec<EventStatus>, StoreError> {
        let mut samples = BTreeMap::new();
        for run in events
            .iter()
            .map(|event| event.run)
            .collect::<BTreeSet<_>>()
        {
            samples.insert(run, self.run(run)?.last_sampled());
        }
        self.database.read(|db| {
            let mut duplicates = Duplicates::find(db, events)?;
            let unit = |event: &Event| [signed(event.run), signed(event.unit)];
            let units: Vec<_> = events.iter().map(unit).collect();
            let seen = facts::select(db, &units, IS_SEEN)?;
            let seen: BTreeSet<_> = seen
                .into_iter()
                .map(|([run, unit, ..], ..)| [run, unit])
                .collect();
            Ok(events
                .iter()
                .map(|event| EventStatus {
                    is_known: duplicates.repeats(event),
                    is_unmatched: Some(&event.unit) <= samples.get(&event.run)
                        && !seen.contains(&unit(event)),
                })
                .collect())
        })
    }
}

impl Intake<'_> {
    fn add(&mut self, delivery: &Delivery) -> SqlResult<Vec<usize>> {
        let observed = match delivery {
            Delivery::Events(events) => return self.add_events(events),
            Delivery::Corrections(events) => {
                let known = self.delete_events(&corrected(self.change, events)?)?;
                // Of several corrections of one event, the last counts.
                let last_first: Vec<_> = events.iter().rev().copied().collect();
                return self.add_events(&last_first).map(|_| known);
            }
            Delivery::Deletions(events) => return self.delete_events(events),
            Delivery::Rejections(counts) => {
                return self.add_rejections(counts).map(|()| Vec::new());
            }
            Delivery::Report(report) if !self.is_new(&report.head)? => return Ok(Vec::new()),
            Delivery::Report(report) => &report.observed,
            Delivery::Observed(observed) => observed,
        };
        observed.iter().try_for_each(|it| self.add_observed(it))?;
        Ok(Vec::new())
    }

    /// Whether no controller has stored this report. A filter sends the next one only after that.
    fn is_new(&self, head: &ReportHead) -> SqlResult<bool> {
        let sql = "INSERT INTO experiment_senders AS known VALUES (?1, ?2, ?3) ON CONFLICT (sender)
            DO UPDATE SET report = excluded.report, used = excluded.used WHERE known.report < excluded.report";
        let (sender, now) = (head.epoch.cast_signed(), signed(self.now.unix_millis()));
        Ok(self
            .change
            .execute(sql, &[&sender, &signed(head.sequence), &now])?
            > 0)
    }

    fn add_observed(&mut self, observed: &Observations) -> SqlResult<()> {
        let (run, id) = (
            observed.stratum.run,
            StoredStratum::id_of(&observed.stratum),
        );
        let [received, lost] = self.totals.entry(run).or_default();
        *received += observed.sightings.len() as u64;
        *lost += u64::from(observed.lost);
        self.last_unit(run)?;
        let mut logins = 0;
        for (merge, row @ (key @ [_, _, source, _], ..)) in observed
            .sightings
            .iter()
            .flat_map(|sighting| facts::rows(run, id, *sighting))
        {
            logins += i64::from(source == VISITOR);
            self.sightings
                .entry(key)
                .and_modify(|(_, known)| *known = merge.of(*known, row))
                .or_insert((merge, row));
        }
        counters::add(
            self.change,
            [signed(run), Counter::Logins as i64, 0],
            logins,
        )?;
        let stratum =
            match self.strata.entry([signed(run), id]) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => {
                    let stored = StoredStratum::read(self.change, signed(run), Some(id))?.pop();
                    place.insert(stored.unwrap_or_else(|| {
                        StoredStratum::new(&observed.stratum, observed.since_ms)
                    }))
                }
            };
        stratum.count(observed, self.now);
        Ok(())
    }

    /// A user id outside the sample is kept if one of its visitor ids is inside.
    fn store_sightings(&mut self) -> SqlResult<()> {
        let is_sampled = |run: i64, unit| Some(&unit) <= self.samples.get(&run.cast_unsigned());
        let mut outside: Vec<_> = self
            .sightings
            .keys()
            .filter(|[run, unit, ..]| !is_sampled(*run, *unit))
            .map(|[run, unit, ..]| [*run, *unit, VISITOR])
            .collect();
        outside.dedup();
        let links = facts::get(self.change, &outside)?
            .into_iter()
            .map(|(key, ..)| key)
            .chain(self.sightings.keys().copied());
        let linked: BTreeSet<_> = links
            .filter(|[run, _, source, id]| *source == VISITOR && is_sampled(*run, *id))
            .map(|[run, unit, ..]| [run, unit])
            .collect();
        self.sightings.retain(|[run, unit, ..], _| {
            is_sampled(*run, *unit) || linked.contains(&[*run, *unit])
        });
        let keys: Vec<_> = self.sightings.keys().copied().collect();
        let stored: BTreeMap<_, _> = facts::get(self.change, &keys)?
            .into_iter()
            .map(|row| (row.0, row))
            .collect();
        let merged = self.sightings.iter().map(|(key, (merge, row))| {
            let before = stored.get(key).copied();
            (before.map_or(*row, |before| merge.of(before, *row)), before)
        });
        self.changes.put(self.change, merged)
    }

    fn add_events(&mut self, events: &[Event]) -> SqlResult<Vec<usize>> {
        let mut kept = BTreeMap::new();
        for run in events
            .iter()
            .map(|event| event.run)
            .collect::<BTreeSet<_>>()
        {
            // An order can arrive before the report that links its user to a visitor in the sample.
            let last = self.last_unit(run)?;
            let awaits_links = last < i64::MAX
                && !counters::read(self.change, signed(run), Counter::Logins)?.is_empty();
            kept.insert(run, if awaits_links { i64::MAX } else { last });
        }
        let mut duplicates = Duplicates::find(self.change, events)?;
        let sampled = events
            .iter()
            .enumerate()
            .filter(|(_, event)| Some(&signed(event.unit)) <= kept.get(&event.run));
        let (new, known): (Vec<_>, Vec<_>) =
            sampled.partition(|(_, event)| !duplicates.repeats(event));
        self.changes.put(
            self.change,
            new.iter().map(|(_, event)| (event.row(), None)),
        )?;
        Ok(known.into_iter().map(|(at, _)| at).collect())
    }

    fn delete_events(&mut self, events: &[Event]) -> SqlResult<Vec<usize>> {
        let mut stored = Duplicates::find(self.change, events)?;
        self.changes.delete(self.change, &stored.rows)?;
        let known = events
            .iter()
            .enumerate()
            .filter(|(_, event)| stored.take(event));
        Ok(known.map(|(at, _)| at).collect())
    }

    fn add_rejections(&mut self, counts: &BTreeMap<u64, u64>) -> SqlResult<()> {
        for (run, count) in counts {
            self.totals.entry(*run).or_default();
            counters::add(
                self.change,
                [signed(*run), Counter::Rejected as i64, 0],
                signed(*count),
            )?;
        }
        Ok(())
    }

    fn last_unit(&mut self, run: u64) -> SqlResult<i64> {
        Ok(match self.samples.entry(run) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(place) => *place.insert(last_unit(runs::touch(
                self.change,
                signed(run),
                [0, 0],
                self.now,
            )?)),
        })
    }
}
