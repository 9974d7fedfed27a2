//! From the tallies of all Envoys to the rows by which a release is judged.

use ombre_plan::outcomes::{Fingerprint, NamedUnits, Outcome, Tally, build_tag, elsewhere_of};
use ombre_release::fleet::ReleaseSpec;
use ombre_release::samples::{Bin, Outcomes, Row};

use super::Reported;

/// The units that have rows of their own in a tick.
const JUDGED: NamedUnits = NamedUnits::new(24, 8);

/// The requests of both versions of a release since its last tick.
#[derive(Clone, Debug, Default)]
pub(in crate::evidence) struct ReleaseTallies {
    candidate: Tally,
    stable: Tally,
}

impl ReleaseTallies {
    /// Adds the requests of this service. Those of an earlier build of the candidate say nothing about this one.
    pub(in crate::evidence) fn add(&mut self, service: &str, spec: &ReleaseSpec, new: &Reported) {
        self.add_named(service, spec, new, str::to_owned);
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

    fn add_named(
        &mut self,
        service: &str,
        spec: &ReleaseSpec,
        new: &Reported,
        name: fn(&str) -> String,
    ) {
        let attempt = &spec.attempt;
        let (candidate, stable) = (name(&attempt.candidate), name(&attempt.stable));
        for (version, build, tally) in new.batch.service(service) {
            if version == stable {
                self.stable.merge(tally);
            } else if version == candidate && build == build_tag(attempt.build_id.as_deref()) {
                self.candidate.merge(tally);
            }
        }
    }

    pub(in crate::evidence) fn into_outcomes(self, spec: &ReleaseSpec) -> Outcomes {
        let limit = spec.settings.limits.latency.get().saturating_mul(1000);
        Outcomes {
            candidate: rows(self.candidate, limit),
            stable: rows(self.stable, limit),
        }
    }
}

fn rows(mut tally: Tally, limit: u64) -> Vec<Row> {
    tally.trim(JUDGED);
    let outcomes: Vec<(Outcome<'_>, u64)> = tally.outcomes().collect();
    let alike = outcomes
        .chunk_by(|(a, _), (b, _)| (a.unit, a.route, a.decided) == (b.unit, b.route, b.decided));
    alike.filter_map(|outcomes| row(outcomes, limit)).collect()
}

fn row(outcomes: &[(Outcome<'_>, u64)], limit: u64) -> Option<Row> {
    let (first, _) = outcomes.first()?;
    let timed = outcomes.iter();
    let timed = timed.filter_map(|(outcome, count)| Some((outcome.latency?, *count)));
    let bins = timed.clone().map(|(latency, count)| {
        let range = latency.range(limit);
        let (lower, width) = (range.start, range.end - range.start);
        (Bin { lower, width }, count)
    });
    let slow = timed.filter(|(latency, _)| latency.is_slow);
    let mut row = Row {
        route: first.route.to_owned(),
        decided: first.decided,
        unit: first.unit.map(Fingerprint::get),
        latency: bins.collect(),
        slow: slow.fold(0, |sum, (_, count)| count.saturating_add(sum)),
        ..Row::default()
    };
    for (outcome, count) in outcomes {
        let sum = row.endings.entry(outcome.ending).or_default();
        *sum = sum.saturating_add(*count);
    }
    Some(row)
}
