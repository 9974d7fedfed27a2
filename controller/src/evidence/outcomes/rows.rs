//! From the tallies of all Envoys to the rows by which a release is judged.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{
    Batch, NamedUnits, Origin, Outcome, Tally, build_tag, diverted_to, elsewhere_of,
};
use ombre_release::evidence::Sides;
use ombre_release::fleet::ReleaseSpec;
use ombre_release::samples::{Bin, Details, EnvoyOutcomes, Outcomes, Row};

use super::Reported;
use super::envoys::ByEnvoy;
use crate::evidence::source::{Rows, Source, SourceRow};

/// The units that have rows of their own in a tick.
const JUDGED: NamedUnits = NamedUnits::new(24, 8);
/// The same for each Envoy.
const OF_AN_ENVOY: NamedUnits = NamedUnits::new(2, 2);

/// The requests of both versions of a release since its last tick.
#[derive(Clone, Debug, Default)]
pub(in crate::evidence) struct ReleaseTallies {
    candidate: Tally,
    stable: Tally,
    envoys: ByEnvoy<EnvoyTallies>,
}

#[derive(Clone, Debug, Default)]
struct EnvoyTallies {
    zone: String,
    candidate: Tally,
    stable: Tally,
}

impl ReleaseTallies {
    /// Adds the requests of this service. Those of an earlier build of the candidate say nothing about this one.
    pub(in crate::evidence) fn add(&mut self, service: &str, spec: &ReleaseSpec, new: &Reported) {
        self.add_named(service, spec, new, str::to_owned);
        for (node, batch) in new.envoys.iter() {
            for (is_candidate, tally) in sides(batch, service, spec, str::to_owned) {
                let Some(own) = self.envoys.entry(node) else {
                    break;
                };
                let sum = if is_candidate {
                    &mut own.candidate
                } else {
                    &mut own.stable
                };
                sum.merge_totals(tally, NamedUnits::REPORTED);
                if !batch.zone().is_empty() {
                    batch.zone().clone_into(&mut own.zone);
                }
            }
        }
    }

    /// The same for the requests that Envoy routed outside the service.
    pub(in crate::evidence) fn add_elsewhere(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        new: &Reported,
    ) {
        self.add_named(service, spec, new, elsewhere_of);
    }

    /// The same for the requests that a test diverted to the stable version.
    pub(in crate::evidence) fn add_diverted(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        new: &Reported,
    ) {
        self.add_named(service, spec, new, diverted_to);
    }

    fn add_named(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        new: &Reported,
        name: fn(&str) -> String,
    ) {
        for (is_candidate, tally) in sides(&new.batch, service, spec, name) {
            let sum = if is_candidate {
                &mut self.candidate
            } else {
                &mut self.stable
            };
            sum.merge(tally);
        }
    }

    /// What is known beside the rows; `None` if nothing is.
    pub(in crate::evidence) fn details(&self, spec: &ReleaseSpec) -> Option<Details> {
        let envoys = self.envoys.iter().map(|(node, own)| EnvoyOutcomes {
            node: node.to_owned(),
            zone: own.zone.clone(),
            outcomes: Outcomes {
                candidate: rows(own.candidate.clone(), OF_AN_ENVOY, spec),
                stable: rows(own.stable.clone(), OF_AN_ENVOY, spec),
            },
        });
        let mut details = Details {
            candidate_users: self.candidate.users(),
            stable_users: self.stable.users(),
            envoys: envoys.collect(),
            exemplars: self.candidate.exemplars().to_vec(),
        };
        details.envoys.sort_by(|a, b| a.node.cmp(&b.node));
        (details != Details::default()).then_some(details)
    }

    pub(in crate::evidence) fn into_outcomes(self, spec: &ReleaseSpec) -> Outcomes {
        Outcomes {
            candidate: rows(self.candidate, JUDGED, spec),
            stable: rows(self.stable, JUDGED, spec),
        }
    }
}

impl Source for ReleaseTallies {
    type Input = Reported;

    fn rows(&mut self, spec: &ReleaseSpec, reported: &Reported) -> Rows {
        let Outcomes { candidate, stable } = std::mem::take(self).into_outcomes(spec);
        let [candidate, stable] =
            [candidate, stable].map(|rows| rows.into_iter().map(SourceRow::Itemized).collect());
        Rows {
            sides: Sides { candidate, stable },
            envoys: reported.fresh.len(),
            silent: reported.silent,
        }
    }
}

/// The tallies of both versions of a release, each with whether it is the candidate's.
fn sides<'b>(
    batch: &'b Batch,
    service: &str,
    spec: &ReleaseSpec,
    name: fn(&str) -> String,
) -> impl Iterator<Item = (bool, &'b Tally)> {
    let attempt = &spec.attempt;
    let (candidate, stable) = (name(&attempt.candidate), name(&attempt.stable));
    let own_build = build_tag(attempt.build_id.as_deref());
    batch
        .service(service)
        .filter_map(move |(version, build, tally)| {
            let is_candidate = version == candidate && build == own_build;
            (is_candidate || version == stable).then_some((version != stable, tally))
        })
}

fn rows(mut tally: Tally, named: NamedUnits, spec: &ReleaseSpec) -> Vec<Row> {
    let limit = spec.settings.limits.latency.get().saturating_mul(1000);
    tally.trim(named);
    let mut shapes: BTreeMap<Origin<'_>, Vec<_>> = BTreeMap::new();
    for (origin, shape, count) in tally.shapes() {
        shapes.entry(origin).or_default().push((shape, count));
    }
    let outcomes: Vec<_> = tally.origins().collect();
    let alike = outcomes.chunk_by(|(a, ..), (b, ..)| a == b);
    let rows = alike.filter_map(|outcomes| {
        let (origin, ..) = outcomes.first()?;
        let shapes = shapes.remove(origin).unwrap_or_default();
        Some(Row {
            shapes,
            ..row(*origin, outcomes, limit)
        })
    });
    let mut rows: Vec<Row> = rows.collect();
    // A full tally forgets the routes of its endings and of its shapes separately.
    rows.extend(shapes.into_iter().map(|(origin, shapes)| Row {
        shapes,
        ..row(origin, &[], limit)
    }));
    rows
}

fn row(origin: Origin<'_>, outcomes: &[(Origin<'_>, Outcome<'_>, u64)], limit: u64) -> Row {
    let timed = outcomes.iter();
    let timed = timed.filter_map(|(_, outcome, count)| Some((outcome.latency?, *count)));
    let bins = timed.clone().map(|(latency, count)| {
        let range = latency.range(limit);
        let (lower, width) = (range.start, range.end - range.start);
        (Bin { lower, width }, count)
    });
    let slow = timed.filter(|(latency, _)| latency.is_slow);
    let mut row = Row {
        route: origin.route.to_owned(),
        decided: origin.decided,
        unit: origin.unit,
        minted: origin.minted,
        latency: bins.collect(),
        slow: slow.fold(0, |sum, (_, count)| count.saturating_add(sum)),
        ..Row::default()
    };
    for (_, outcome, count) in outcomes {
        let sum = row.endings.entry(outcome.ending).or_default();
        *sum = sum.saturating_add(*count);
    }
    row
}
