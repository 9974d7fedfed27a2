//! Resolves `stable`, `candidate` and build IDs to versions, for `X-Stage`.

use ombre_plan::plan::{PlanBuilder, VerificationPlan};
use ombre_release::builds::Usage;

use crate::policy::{Service, SlotTables};

/// Call it before the service is added.
pub(super) fn add(plan: &mut PlanBuilder, service: &Service, slots: &SlotTables) {
    let spare = service.slot_rollout.as_ref().map(|it| it.candidate);
    if spare.is_none() && service.verification == VerificationPlan::Off {
        return;
    }
    let mut candidate = service
        .rollout
        .as_ref()
        .map_or(service.default, |it| it.candidate);
    let mut aliases = Vec::new();
    // A deploy command tests its build before the release.
    if let Some((slots, spare)) = slots.builds.get(&service.name).zip(spare)
        && let Usage::Reserved(reservation) = &slots.usage
    {
        candidate = spare;
        aliases.extend(reservation.build.as_deref().zip(Some(spare)));
    }
    aliases.extend([("stable", service.default), ("candidate", candidate)]);
    // A build that is on both slots means its newest deployment.
    let numbers = [candidate]
        .into_iter()
        .chain(0..service.versions.len() as u8);
    aliases.extend(numbers.filter_map(|at| Some((service.version(at)?.build_id.as_deref()?, at))));
    plan.roles(spare, &aliases);
}
