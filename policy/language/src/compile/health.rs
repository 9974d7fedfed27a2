//! Writes what the health records decide into a plan. Nothing else in a plan depends on them.

use ombre_plan::hash::{Purpose, Seed};
use ombre_plan::plan::{HealthPlan, Plan};
use ombre_release::health::VersionRecord;

use crate::policy::{Policy, Service, SlotTables};

/// Brings the services that `is_changed` accepts in line with their health records. `plan` must be compiled from `policy`,
/// and from `stored` but for the records of those services.
pub fn follow_health(
    plan: &mut Plan,
    policy: &Policy,
    stored: &SlotTables,
    is_changed: impl Fn(&str) -> bool,
) {
    for (number, service) in policy.services.iter().enumerate() {
        if is_changed(&service.name) {
            plan.set_health(number, health(service, stored));
        }
    }
    let services = policy.services.iter();
    plan.set_shared_tokens(services.flat_map(|it| shared_tokens(it, stored)));
}

fn health(service: &Service, stored: &SlotTables) -> HealthPlan {
    let versions = (0..).zip(&service.versions);
    let members = versions.filter_map(|(number, version)| {
        let record = service.record(version, &stored.health)?;
        Some((number, version.member.as_ref()?.failover(record)))
    });
    let candidate = candidate_record(service, stored);
    HealthPlan {
        takeovers: service.takeovers(&stored.health).collect(),
        members: members.collect(),
        asked_keys: candidate
            .map(|it| it.asked_keys.clone())
            .unwrap_or_default(),
        reconnects: candidate
            .map(|it| it.reconnects.clone())
            .unwrap_or_default(),
    }
}

fn shared_tokens(service: &Service, stored: &SlotTables) -> impl Iterator<Item = (Seed, u32)> {
    let record = candidate_record(service, stored);
    let users = record.into_iter().flat_map(|it| &it.heavy_users);
    let seed = || Seed::new(Purpose::Rollout, &stored.rollout_salt(service));
    users.map(move |user| (seed(), *user))
}

fn candidate_record<'s>(service: &Service, stored: &'s SlotTables) -> Option<&'s VersionRecord> {
    service.record(service.candidate()?, &stored.health)
}
