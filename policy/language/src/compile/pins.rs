//! Gives a service its pins. The members of a release group share one, so that an open page keeps its API too.

use ombre_plan::plan::PlanBuilder;
use ombre_plan::refusals::Refusals;
use ombre_plan::share::Share;

use crate::policy::{Policy, Service, SlotTables, Version};

pub(super) fn add(plan: &mut PlanBuilder, policy: &Policy, service: &Service) {
    let members = members(policy, service);
    let pinning = members
        .iter()
        .filter(|it| it.planned_rollout().is_some_and(|it| it.pins_pages));
    let Some(owner) = pinning.clone().min_by_key(|it| &it.name) else {
        return;
    };
    plan.pin_pages(&owner.name, &builds(service, owner));
    // A page from before the release has the pin of the member that served it.
    for member in pinning.filter(|it| it.name != owner.name) {
        plan.follow_pins(&member.name, &builds(service, member));
    }
    if let Some(users) = members
        .iter()
        .filter_map(|it| it.rollout.as_ref())
        .filter_map(|it| {
            it.are_pins_suspended
                .then_some(Share::FULL)
                .or(it.moved_pages)
        })
        .max()
    {
        plan.move_pages(users);
    }
}

/// Lets filters clear what browsers keep of the service's refused builds.
pub(super) fn add_refusals(plan: &mut PlanBuilder, service: &Service, stored: &SlotTables) {
    let slots = stored.builds.get(&service.name);
    let refused = slots.iter().flat_map(|it| it.refused());
    if let Some(refusals) = Refusals::of(refused.map(|(build, at)| (build, at.unix_millis()))) {
        plan.refusals(refusals);
    }
}

/// For each version of a service, the build by which a pin of `owner` selects it.
fn builds<'p>(service: &'p Service, owner: &'p Service) -> Vec<&'p str> {
    let candidate = service.rollout.as_ref().map(|it| it.candidate);
    let builds = service
        .versions
        .iter()
        .zip(0..=u8::MAX)
        .map(|(own, number)| {
            let counterpart = match number {
                _ if number == service.default => owner.stable(),
                _ if Some(number) == candidate => owner.candidate(),
                _ => None,
            };
            build(counterpart.unwrap_or(own))
        });
    builds.collect()
}

/// The service, and the members of its group that are releasing a new build with it.
fn members<'p>(policy: &'p Policy, service: &'p Service) -> Vec<&'p Service> {
    let is_releasing = |it: &Service| it.rollout.as_ref().is_some_and(|it| !it.is_return);
    let Some(group) = service.group().filter(|_| is_releasing(service)) else {
        return vec![service];
    };
    policy
        .services
        .iter()
        .filter(|it| it.group() == Some(group) && is_releasing(it))
        .collect()
}

fn build(version: &Version) -> &str {
    version.build_id.as_deref().unwrap_or(&version.name)
}
