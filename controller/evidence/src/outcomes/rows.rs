//! From the tallies of all Envoys to the rows by which a release is judged.

use ombre_plan::outcomes::{Batch, NamedUnits, Tally, TallyKind, build_tag};
use ombre_release::fleet::ReleaseSpec;
use ombre_release::samples::{Details, EnvoyOutcomes, Outcomes, Row, rows_of};

use super::Reported;
use super::envoys::ByEnvoy;

/// The units that have rows of their own in a tick.
const JUDGED: NamedUnits = NamedUnits::new(24, 8);
/// The same for each Envoy.
const OF_AN_ENVOY: NamedUnits = NamedUnits::new(2, 2);

/// The requests of both versions of a release since its last tick.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReleaseTallies {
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
    pub(crate) fn add(&mut self, service: &str, spec: &ReleaseSpec, new: &Reported) {
        self.add_kind(service, spec, new, TallyKind::Requests);
        for (node, batch) in new.envoys.iter() {
            for (is_candidate, tally) in sides(batch, service, spec, TallyKind::Requests) {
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

    /// The same for the requests in the tallies of one kind.
    pub(crate) fn add_kind(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        new: &Reported,
        kind: TallyKind,
    ) {
        self.add_batch(service, spec, &new.batch, kind);
    }

    pub(super) fn add_batch(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        batch: &Batch,
        kind: TallyKind,
    ) {
        for (is_candidate, tally) in sides(batch, service, spec, kind) {
            let sum = if is_candidate {
                &mut self.candidate
            } else {
                &mut self.stable
            };
            sum.merge(tally);
        }
    }

    /// What is known beside the rows; `None` if nothing is.
    pub(crate) fn details(&self, spec: &ReleaseSpec) -> Option<Details> {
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
            exemplars: Vec::from_iter(self.candidate.exemplars().iter().map(|it| it.redacted())),
        };
        details.envoys.sort_by(|a, b| a.node.cmp(&b.node));
        (details != Details::default()).then_some(details)
    }

    pub(crate) fn into_outcomes(self, spec: &ReleaseSpec) -> Outcomes {
        Outcomes {
            candidate: rows(self.candidate, JUDGED, spec),
            stable: rows(self.stable, JUDGED, spec),
        }
    }
}

/// The tallies of both versions of a release, each with whether it is the candidate's.
fn sides<'b>(
    batch: &'b Batch,
    service: &str,
    spec: &ReleaseSpec,
    kind: TallyKind,
) -> impl Iterator<Item = (bool, &'b Tally)> {
    let attempt = &spec.attempt;
    let (candidate, stable) = (&attempt.candidate, &attempt.stable);
    let own_build = build_tag(attempt.build_id.as_deref());
    batch
        .tallies(service, kind)
        .filter_map(move |(version, build, tally)| {
            let is_candidate = version == candidate && build == own_build;
            (is_candidate || version == stable).then_some((version != stable, tally))
        })
}

fn rows(mut tally: Tally, named: NamedUnits, spec: &ReleaseSpec) -> Vec<Row> {
    tally.trim(named);
    rows_of(&tally, spec.settings.limits.latency)
}
