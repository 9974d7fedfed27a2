//! Adds what filters have reported to the statistics of the other Envoys. No Envoy counts in both.

use ombre_plan::share::Share;
use ombre_release::fleet::ReleaseSamples;
use ombre_release::samples::{CoverageMerge, Gap, Outcomes, Row, Sample};

/// The Envoys of a release, by what is known of their requests.
#[derive(Clone, Copy)]
pub(super) struct Coverage {
    pub(super) reporting: usize,
    /// Those that have stopped reporting a moment ago.
    pub(super) silent: usize,
    pub(super) by_statistics: usize,
    pub(super) needed: Share,
}

impl Coverage {
    pub(super) fn add(self, totals: &mut ReleaseSamples, reported: &Outcomes) {
        let add = |total: &mut Sample, rows: &[Row], route: Option<&String>| {
            let rows = rows
                .iter()
                .filter(|row| route.is_none_or(|route| *route == row.route));
            *total = self.total(&Sample::fresh(rows.collect()), total);
        };
        add(&mut totals.candidate, &reported.candidate, None);
        add(&mut totals.stable, &reported.stable, None);
        for (name, route) in &mut totals.critical {
            add(&mut route.candidate, &reported.candidate, Some(name));
            add(&mut route.stable, &reported.stable, Some(name));
        }
    }

    /// An Envoy whose requests are unknown is taken to be as busy as one that reports.
    fn total(self, reported: &Sample, statistics: &Sample) -> Sample {
        let requests = |sample: &Sample| match sample {
            Sample::Counted(counts) => Some(counts.requests),
            Sample::Idle | Sample::Unknown(_) => None,
        };
        let reporting = self.reporting as u64;
        let counted = requests(reported).unwrap_or(0);
        let each = counted.checked_div(reporting).unwrap_or(0).max(1);
        let estimate = |envoys: usize| each.saturating_mul(envoys as u64);
        let mut merge = CoverageMerge::default();
        if reporting > 0 {
            merge.add(reported, counted.max(reporting));
        }
        if self.silent > 0 {
            merge.add(&Sample::Unknown(Gap::Missing), estimate(self.silent));
        }
        if self.by_statistics > 0 {
            merge.add(
                statistics,
                requests(statistics).unwrap_or(estimate(self.by_statistics)),
            );
        }
        merge.close(self.needed)
    }
}

#[cfg(test)]
mod tests {
    use ombre_release::samples::Counts;

    use super::*;

    fn counted(requests: u64, absent: u64) -> Sample {
        Sample::Counted(Counts {
            requests,
            absent,
            ..Counts::default()
        })
    }

    #[test]
    fn missing_envoy_is_as_busy_as_one_that_reports() {
        let unknown = Sample::Unknown(Gap::Missing);
        for (name, silent, statistics, by_statistics, expected) in [
            ("all report", 0, &unknown, 0, counted(10, 0)),
            ("one is silent", 1, &unknown, 0, counted(10, 10)),
            ("statistics", 0, &counted(7, 0), 1, counted(17, 0)),
            ("none of them", 0, &unknown, 1, counted(10, 10)),
        ] {
            let coverage = Coverage {
                reporting: 1,
                silent,
                by_statistics,
                needed: Share::whole_percent(80),
            };
            assert_eq!(
                coverage.total(&counted(10, 0), statistics),
                expected,
                "{name}"
            );
        }
    }
}
