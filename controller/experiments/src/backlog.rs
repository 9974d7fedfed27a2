//! Reports that wait in memory for the store. A filter sends its next report only after the last was accepted, so refusing
//! them during an outage would hide a harmful group.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_plan::experiments::{ObservationReport, Observations};
use ombre_release::duration::Moment;
use ombre_store::{Delivery, StoredStratum};

/// The most rows of waiting reports, about 16 MB. Further ones count for health, and as lost.
const CAPACITY: usize = 500_000;
/// The most strata whose health is kept. An experiment has one for each change of its weights.
const MOST_STRATA: usize = 4096;

#[derive(Default)]
pub(super) struct Backlog {
    /// Oldest first: the store drops a report that comes after its successor.
    reports: Vec<Delivery>,
    rows: usize,
    /// By run, observations that only say how many sightings were dropped.
    lost: BTreeMap<u64, Observations>,
    /// The requests of the held reports, by run and stratum.
    health: BTreeMap<(u64, i64), StoredStratum>,
}

impl Backlog {
    pub(super) fn hold(&mut self, report: ObservationReport, now: Moment) {
        report
            .observed
            .iter()
            .for_each(|observed| self.count(observed, now));
        if self.rows >= CAPACITY {
            return report
                .observed
                .iter()
                .for_each(|observed| self.lose(observed));
        }
        let report = Delivery::Report(report);
        self.rows += report.size();
        self.reports.push(report);
    }

    pub(super) fn lose(&mut self, observed: &Observations) {
        let known = self.lost.entry(observed.stratum.run);
        let known = known
            .or_insert_with(|| Observations::new(Arc::clone(&observed.stratum), observed.since_ms));
        known.lost = known
            .lost
            .saturating_add(observed.lost)
            .saturating_add(observed.sightings.len() as u32);
    }

    /// The health of a run that the store does not have.
    pub(super) fn health(&self, run: u64) -> Vec<StoredStratum> {
        self.health
            .range((run, 0)..=(run, i64::MAX))
            .map(|(_, stratum)| stratum.clone())
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reports.is_empty() && self.lost.is_empty()
    }

    /// Everything that waits. Follow it with [`Self::stored`] or [`Self::put_back`].
    pub(super) fn take(&mut self) -> Vec<Delivery> {
        let lost = std::mem::take(&mut self.lost).into_values();
        self.reports
            .drain(..)
            .chain(lost.map(|lost| Delivery::Observed(vec![lost])))
            .collect()
    }

    pub(super) fn stored(&mut self) {
        self.rows = self.reports.iter().map(Delivery::size).sum();
        self.health.clear();
    }

    /// Takes back what a failed commit had taken. The first reports that are `refused` wait too, although filters repeat them:
    /// if only some tables fail, other writes would succeed without them, and seem to end the outage.
    pub(super) fn put_back(&mut self, mut taken: Vec<Delivery>, refused: Vec<Delivery>) {
        while let Some(Delivery::Observed(lost)) = taken.last() {
            lost.iter().for_each(|lost| self.lose(lost));
            taken.pop();
        }
        if taken.is_empty() {
            taken.extend(
                refused
                    .into_iter()
                    .filter(|it| matches!(it, Delivery::Report(_))),
            );
            self.rows += taken.iter().map(Delivery::size).sum::<usize>();
        }
        self.reports.splice(..0, taken);
    }

    fn count(&mut self, observed: &Observations, now: Moment) {
        let key = (
            observed.stratum.run,
            StoredStratum::id_of(&observed.stratum),
        );
        if self.health.len() < MOST_STRATA || self.health.contains_key(&key) {
            let new = || StoredStratum::new(&observed.stratum, observed.since_ms);
            self.health
                .entry(key)
                .or_insert_with(new)
                .count(observed, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use ombre_plan::experiments::{GroupCounts, Sighted, Sighting, Stratum};
    use ombre_plan::outcomes::ReportHead;

    use super::*;

    fn report(sequence: u64) -> ObservationReport {
        let stratum = Stratum {
            run: 7,
            resumed_ms: 0,
            groups: vec![("control".to_owned(), 1)],
        };
        let mut observed = Observations::new(Arc::new(stratum), 0);
        observed.sightings = vec![
            Sighting {
                unit: 1,
                at_ms: 0,
                what: Sighted::Exposure(0)
            };
            CAPACITY / 2
        ];
        observed.groups = vec![GroupCounts {
            buckets: [[1, 0, 0]; 32],
            latencies: Vec::new(),
        }];
        ObservationReport {
            head: ReportHead {
                sequence,
                ..ReportHead::default()
            },
            observed: vec![observed],
        }
    }

    #[test]
    fn reports_keep_their_order_and_the_overflow_counts_as_lost() {
        let mut backlog = Backlog::default();
        for sequence in 1..=4 {
            // Each arrives during a failing commit.
            let taken = backlog.take();
            backlog.hold(report(sequence), Moment::default());
            backlog.put_back(taken, Vec::new());
        }
        assert_eq!(backlog.health(7)[0].health[0].requests, 4 * 32);
        let [
            Delivery::Report(first),
            Delivery::Report(second),
            Delivery::Observed(lost),
        ] = &backlog.take()[..]
        else {
            panic!("other deliveries")
        };
        assert_eq!(
            (
                first.head.sequence,
                second.head.sequence,
                lost[0].lost as usize
            ),
            (1, 2, CAPACITY)
        );
        backlog.stored();
        assert!(backlog.is_empty() && backlog.health(7).is_empty());
    }

    #[test]
    fn refused_report_waits_once_and_refused_events_do_not() {
        let mut backlog = Backlog::default();
        for _ in 0..3 {
            let taken = backlog.take();
            backlog.put_back(
                taken,
                vec![Delivery::Events(Vec::new()), Delivery::Report(report(1))],
            );
        }
        assert!(backlog.health(7).is_empty());
        assert!(matches!(backlog.take()[..], [Delivery::Report(_)]));
    }
}
