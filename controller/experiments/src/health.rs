//! The health of an experiment's groups: their totals over all strata, and which of them harms its users now.

use ombre_analysis::{Harm, harm};
use ombre_language::experiments::ExperimentSpec;
use ombre_plan::outcomes::Latency;
use ombre_release::duration::Moment;
use ombre_store::{GroupHealth, StoredStratum};

/// The health of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    pub(super) totals: GroupHealth,
    /// With the name of the group that does better.
    pub(super) harm: Option<(Harm, String)>,
}

/// In the order of the groups.
pub(super) fn of(spec: &ExperimentSpec, strata: &[StoredStratum], now: Moment) -> Vec<Health> {
    let current = spec
        .measured
        .as_ref()
        .filter(|_| spec.interventions.end.is_none());
    let current = current.map(|it| StoredStratum::id_of(&it.stratum));
    // Only requests of the same time are compared, and a resumed group starts afresh.
    let current = strata.iter().find(|it| Some(it.id) == current);
    let groups = spec.groups.iter().enumerate().map(|(at, group)| {
        let mut totals = GroupHealth::default();
        for stratum in strata {
            let mut stored = stratum.groups.iter().zip(&stratum.health);
            if let Some((_, health)) = stored.find(|((name, _), _)| *name == group.name) {
                totals.add_totals(health);
            }
        }
        let harm = current.and_then(|stratum| harm_of(stratum, at, now));
        Health { totals, harm }
    });
    groups.collect()
}

/// A group is compared with the control, which would take its units, and the control with all others.
fn harm_of(stratum: &StoredStratum, at: usize, now: Moment) -> Option<(Harm, String)> {
    let own = stratum.health.get(at)?;
    let groups = stratum.groups.iter().zip(&stratum.health).enumerate();
    let mut references = groups.filter(|(other, _)| (*other == 0) != (at == 0));
    references.find_map(|(_, ((name, _), reference))| {
        Some((
            harm(&own.recent, &reference.recent, now.unix_millis())?,
            name.clone(),
        ))
    })
}

impl Health {
    /// The latency below which this share of the answers is, in milliseconds: the middle of its bin.
    pub(super) fn percentile(&self, share: f64) -> Option<f64> {
        let bins = &self.totals.latencies;
        let (rank, mut below) = (bins.iter().map(|it| *it as f64).sum::<f64>() * share, 0.0);
        let (bin, _) = (0..=u8::MAX).zip(bins).find(|(_, count)| {
            below += **count as f64;
            below >= rank && below > 0.0
        })?;
        let micros = Latency::range_of(bin);
        Some(micros.start.midpoint(micros.end) as f64 / 1000.0)
    }
}
