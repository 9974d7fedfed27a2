//! Adds up the rows of all sources. Recordings and the judge have these totals beside the itemized rows.

use ombre_plan::share::Share;
use ombre_release::evidence::Side;
use ombre_release::fleet::{ReleaseSamples, ReleaseSpec, RouteSamples};
use ombre_release::samples::{Counts, CoverageMerge, Gap, Outcomes, Row, Sample};

use super::source::{Rows, SourceRow};

/// The totals of a release. The first source is the preferred one.
pub(super) fn totals(spec: &ReleaseSpec, sources: &[Rows]) -> ReleaseSamples {
    let total = |side, route| total(sources, side, route, spec.settings.evidence.coverage);
    let critical = spec.critical.keys().map(|name| {
        let samples = RouteSamples {
            candidate: total(Side::Candidate, Some(name.as_str())),
            stable: total(Side::Stable, Some(name.as_str())),
        };
        (name.clone(), samples)
    });
    ReleaseSamples {
        critical: critical.collect(),
        candidate: total(Side::Candidate, None),
        stable: total(Side::Stable, None),
    }
}

/// The itemized rows of all sources.
pub(super) fn itemized(sources: Vec<Rows>) -> Outcomes {
    let mut outcomes = Outcomes::default();
    let itemized = |row| match row {
        SourceRow::Itemized(row) => Some(row),
        SourceRow::Summed { .. } => None,
    };
    for Rows { sides, .. } in sources {
        (outcomes.candidate).extend(sides.candidate.into_iter().filter_map(itemized));
        (outcomes.stable).extend(sides.stable.into_iter().filter_map(itemized));
    }
    outcomes
}

/// An Envoy whose requests are unknown is taken to be as busy as one of the preferred source.
fn total(sources: &[Rows], side: Side, route: Option<&str>, coverage: Share) -> Sample {
    let Some((preferred, others)) = sources.split_first() else {
        return Sample::Unknown(Gap::Missing);
    };
    let own = sum(&preferred.sides[side], route);
    if others.is_empty() && preferred.silent == 0 {
        return own;
    }
    let requests = |sample: &Sample| match sample {
        Sample::Counted(counts) => Some(counts.requests),
        Sample::Idle | Sample::Unknown(_) => None,
    };
    let (envoys, counted) = (preferred.envoys as u64, requests(&own).unwrap_or(0));
    let each = counted.checked_div(envoys).unwrap_or(0).max(1);
    let estimate = |envoys: usize| each.saturating_mul(envoys as u64);
    let mut merge = CoverageMerge::default();
    if envoys > 0 {
        merge.add(&own, counted.max(envoys));
    }
    for source in sources.iter().filter(|source| source.silent > 0) {
        merge.add(&Sample::Unknown(Gap::Missing), estimate(source.silent));
    }
    for source in others.iter().filter(|source| source.envoys > 0) {
        let sample = sum(&source.sides[side], route);
        let weight = requests(&sample).unwrap_or_else(|| estimate(source.envoys));
        merge.add(&sample, weight);
    }
    merge.close(coverage)
}

fn sum(rows: &[SourceRow], wanted: Option<&str>) -> Sample {
    let mut itemized: Vec<&Row> = Vec::new();
    for row in rows {
        match row {
            SourceRow::Summed { route, sample } if route.as_deref() == wanted => {
                return sample.clone();
            }
            SourceRow::Itemized(row) if wanted.is_none_or(|route| route == row.route) => {
                itemized.push(row);
            }
            SourceRow::Summed { .. } | SourceRow::Itemized(_) => {}
        }
    }
    Sample::fresh(Counts::from_iter(itemized))
}

#[cfg(test)]
mod tests {
    use ombre_release::evidence::Sides;

    use super::*;

    fn counted(requests: u64, absent: u64) -> Sample {
        Sample::Counted(Counts {
            requests,
            absent,
            ..Counts::default()
        })
    }

    fn source(sample: &Sample, envoys: usize, silent: usize) -> Rows {
        let row = || {
            let sample = sample.clone();
            vec![SourceRow::Summed {
                route: None,
                sample,
            }]
        };
        Rows {
            sides: Sides {
                candidate: row(),
                stable: row(),
            },
            envoys,
            silent,
        }
    }

    #[test]
    fn missing_envoy_is_as_busy_as_one_that_reports() {
        let unknown = Sample::Unknown(Gap::Missing);
        for (name, silent, other, expected) in [
            ("all report", 0, source(&unknown, 0, 0), counted(10, 0)),
            ("one is silent", 1, source(&unknown, 0, 0), counted(10, 10)),
            (
                "statistics",
                0,
                source(&counted(7, 0), 1, 0),
                counted(17, 0),
            ),
            ("none of them", 0, source(&unknown, 1, 0), counted(10, 10)),
        ] {
            let sources = [source(&counted(10, 0), 1, silent), other];
            let found = total(&sources, Side::Stable, None, Share::whole_percent(80));
            assert_eq!(found, expected, "{name}");
        }
    }
}
