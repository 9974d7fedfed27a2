//! Which services the filter counts: those that are judged. Where statistics are the evidence, only the filter can tell
//! that Envoy does not route to the candidate.

use std::time::Duration;

use ombre_plan::outcomes::{CountedService, CountedVersion, build_tag};
use ombre_plan::plan::PlanBuilder;

use crate::policy::Service;

/// The longest time between two reports, in milliseconds.
const RAREST: u64 = 500;

/// Lets filters count this service, if it is judged. Call it before the service is added.
pub(super) fn add(plan: &mut PlanBuilder, service: &Service) {
    // Between releases `degrade` has nothing to judge.
    let degrade = service.rollout.as_ref().and(service.degrade.as_ref());
    let Some(degrade) = degrade else {
        return;
    };
    let settings = &degrade.settings;
    let versions = service.versions.iter().map(|version| CountedVersion {
        name: version.name.clone(),
        build: build_tag(version.build_id.as_deref()),
        cluster: version.cluster.clone(),
    });
    let counted = CountedService {
        name: service.name.clone(),
        limit: settings.limits.latency.get().saturating_mul(1000),
        versions: versions.collect(),
    };
    // With two reports in a tick, no tick goes without one.
    let period = (settings.evidence.interval.get() / 2).min(RAREST);
    plan.count(counted, Duration::from_millis(period));
    plan.count_details(degrade.counting.clone());
}
