//! Stores what filters and applications have sent, many deliveries in one transaction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use ombre_plan::experiments::{ObservationReport, Observations};
use ombre_plan::outcomes::ReportHead;
use ombre_release::duration::Moment;

use super::facts::{self, Merge, Sightings, last_unit};
use super::runs::{self, StoredStratum};
use super::{Event, ExperimentStore};
use crate::StoreError;
use crate::sql::{SqlResult, Transaction};
use crate::tables::columns::signed;

/// Something to store.
#[derive(Clone, Debug)]
pub enum Delivery {
    /// From a filter, which may send it again.
    Report(ObservationReport),
    /// From this controller.
    Observed(Vec<Observations>),
    /// From an application.
    Events(Vec<Event>),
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
    sightings: Sightings,
}

impl Delivery {
    /// Roughly the number of rows that it takes.
    pub fn size(&self) -> usize {
        match self {
            Self::Events(events) => events.len(),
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
        self.database.require_space()?;
        self.database.write(|change| {
            let mut intake = Intake {
                change,
                now,
                samples: BTreeMap::new(),
                totals: BTreeMap::new(),
                strata: BTreeMap::new(),
                sightings: Sightings::default(),
            };
            let known = deliveries.iter().map(|delivery| intake.add(delivery));
            let known = known.collect::<SqlResult<_>>()?;
            for (run, sightings) in &intake.totals {
                runs::touch(change, signed(*run), *sightings, now)?;
            }
            for ([run, _], stratum) in &intake.strata {
                stratum.store(change, *run)?;
            }
            intake.sightings.store(change).map(|()| known)
        })
    }
}

impl Intake<'_> {
    fn add(&mut self, delivery: &Delivery) -> SqlResult<Vec<usize>> {
        let observed = match delivery {
            Delivery::Events(events) => return self.add_events(events),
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
        let last = self.last_unit(run)?;
        for sighting in observed
            .sightings
            .iter()
            .filter(|it| signed(it.unit) <= last)
        {
            self.sightings.add(run, id, *sighting);
        }
        // Counts from a clock that is ahead would stay recent for too long.
        let at_ms = observed.since_ms.min(self.now.unix_millis());
        let stratum = match self.strata.entry([signed(run), id]) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let stored = StoredStratum::read(self.change, signed(run), Some(id))?.pop();
                place.insert(stored.unwrap_or_else(|| StoredStratum::new(&observed.stratum, at_ms)))
            }
        };
        stratum.since_ms = stratum.since_ms.min(at_ms);
        for (health, counts) in stratum.health.iter_mut().zip(&observed.groups) {
            health.add(counts, at_ms);
        }
        Ok(())
    }

    fn add_events(&mut self, events: &[Event]) -> SqlResult<Vec<usize>> {
        let mut sampled = Vec::new();
        for (at, event) in events.iter().enumerate() {
            if signed(event.unit) <= self.last_unit(event.run)? {
                sampled.push((at, event.row()));
            }
        }
        let rows = Vec::from_iter(sampled.iter().map(|(_, row)| *row));
        let mut added = BTreeSet::from_iter(facts::insert(self.change, Merge::Keep, &rows)?);
        sampled.retain(|(_, ([run, _, _, id], ..))| !added.remove(&[*run, *id]));
        Ok(sampled.into_iter().map(|(at, _)| at).collect())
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
