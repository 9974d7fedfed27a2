//! The features of a named unit, by the code and the plan that Envoys run.

use std::collections::BTreeSet;
use std::sync::Arc;

use ombre_delivery::policies::compiled::Compiled;
use ombre_language::experiments::{ExperimentSpec, GroupSpec};
use ombre_language::raw::Feature;
use ombre_plan::experiments::{Observations, Sighted, Sighting};
use ombre_plan::headers::HeaderMap;
use ombre_plan::plan::Cohort;
use ombre_plan::targeting::KnownClient;
use serde_json::Value;

/// A unit, and what audiences may ask about it.
pub struct Subject {
    /// `None` gets the default groups, like a request without a unit.
    pub unit: Option<String>,
    /// In the host's serialization.
    pub headers: Vec<u8>,
    pub client: KnownClient,
}

/// The group that a unit gets in one experiment.
pub struct Membership<'p> {
    pub experiment: &'p ExperimentSpec,
    pub group: &'p GroupSpec,
    cohort: Cohort,
}

/// The names of the features of any of its groups.
pub fn features(experiment: &ExperimentSpec) -> BTreeSet<&str> {
    let names = experiment.groups.iter().flat_map(|it| it.features.keys());
    names.map(String::as_str).collect()
}

/// A feature in JSON.
pub fn feature_value(feature: &Feature) -> Value {
    match feature {
        Feature::Flag(flag) => Value::Bool(*flag),
        Feature::Text(text) => Value::String(text.clone()),
        Feature::Null => Value::Null,
    }
}

/// The groups of a unit in the service at this position.
pub fn memberships<'p>(
    policy: &'p Compiled,
    service: usize,
    subject: &Subject,
) -> Vec<Membership<'p>> {
    let Some(plan) = policy.plan.services().get(service) else {
        return Vec::new();
    };
    let groups = match &subject.unit {
        Some(unit) => plan.evaluate(
            unit.as_bytes(),
            HeaderMap::new(&subject.headers),
            &subject.client,
        ),
        None => (0..plan.layers.len())
            .filter_map(|layer| plan.cohort(layer, None))
            .collect(),
    };
    let found = groups.into_iter().filter_map(|(cohort, served)| {
        let (layer, position) = cohort.experiment();
        let at = policy
            .experiments
            .binary_search_by_key(&[service, layer, position], |it| it.position);
        let experiment = policy.experiments.get(at.ok()?)?;
        let (_, name) = served.label.split_once('=')?;
        let group = experiment.groups.iter().find(|it| it.name == name)?;
        Some(Membership {
            experiment,
            group,
            cohort,
        })
    });
    found.collect()
}

impl Membership<'_> {
    /// Whether the hash of the unit chose the group, and not an audience, a stop or a shipment.
    pub fn is_split(&self) -> bool {
        self.cohort.slot.is_some() && self.cohort.group() < self.experiment.groups.len()
    }

    /// The exposure of the unit to this group, if it counts.
    pub fn exposure(&self, unit: &str, at_ms: u64) -> Option<Observations> {
        let measured = self.experiment.measured.as_ref();
        let counts = self.cohort.slot.is_some() && self.experiment.interventions.end.is_none();
        let measured = measured.filter(|it| it.goals.is_some() && counts)?;
        let mut observed = Observations::new(Arc::clone(&measured.stratum), at_ms);
        observed.sightings.push(Sighting {
            unit: measured.key.hash(unit.as_bytes()),
            at_ms,
            what: match self.is_split() {
                true => Sighted::Exposure(self.cohort.group().try_into().ok()?),
                false => Sighted::Withheld,
            },
        });
        Some(observed)
    }
}
