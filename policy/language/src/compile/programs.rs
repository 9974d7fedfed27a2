//! Which services give a [program's token](ombre_plan::programs) a build.

use ombre_plan::plan::PlanBuilder;
use ombre_plan::programs::Programs;
use ombre_plan::vocabulary::UnitSource;

use crate::policy::{Policy, Service, SlotTables};

pub(super) fn add(plan: &mut PlanBuilder, policy: &Policy, stored: &SlotTables) {
    let services = (0..).zip(&policy.services);
    let services = services.filter(|(_, it)| buckets_tokens(policy, it));
    let services = Vec::from_iter(services.map(|(number, _)| number));
    let Some(secret) = stored.json_secret.filter(|_| !services.is_empty()) else {
        return;
    };
    plan.programs(Programs {
        key: secret.derive("programs"),
        services,
        shared: Vec::new(),
    });
}

/// Only the evidence of a release shows which token is a shared key. Behind a service, a context's unit also decides
/// experiments and migrations.
fn buckets_tokens(policy: &Policy, service: &Service) -> bool {
    let links = &service.chain.links;
    let behind = || links.callees.iter().filter_map(|it| policy.service(it));
    let is_judged = |it: &Service| it.rollout.is_some() && it.degrade.is_some();
    service.units.contains(&UnitSource::Mint)
        && !service.mint.only_for_pages
        && (is_judged(service) || behind().any(is_judged))
        && !links.has_experiment_behind
        && !behind().any(|it| it.life_cycle.splits_users())
}
