//! What another policy would change: its fields, and the users who get another version or another group.

mod audiences;
mod users;

use std::collections::BTreeSet;

use ombre_plan::decisions::DecisionTable;
use schemars::JsonSchema;
use serde::Serialize;

use crate::compile::compile;
pub use crate::load::{FieldChange, Fields};
use crate::policy::{Policy, SlotTables};
pub use users::{Shares, UserChanges};

/// A policy with everything that decides about users beside it.
#[derive(Clone, Copy, Debug)]
pub struct Side<'a> {
    /// The policy.
    pub policy: &'a Policy,
    /// The fields of its files.
    pub fields: &'a Fields,
    /// The slots of its groups.
    pub slots: &'a SlotTables,
    /// What releases and people decide under it.
    pub decisions: &'a DecisionTable,
}

/// What happens to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// It is new.
    Added,
    /// It is not in the policy any more.
    Removed,
    /// It works otherwise.
    Changed,
}

/// The changes of one service.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ServiceChange {
    /// The service.
    pub service: String,
    /// What happens to it.
    pub change: ChangeKind,
    /// The fields that differ, by place.
    pub fields: Vec<FieldChange>,
    /// The users who are moved. `null` for a service that is added or removed.
    pub users: Option<UserChanges>,
    /// The rules, limits and lists that differ, in sentences.
    pub audiences: Vec<String>,
}

/// The services that work otherwise under another policy. `released` has those whose release changes, which a policy alone
/// does not show. A field that is only written in another way changes nothing.
#[must_use]
pub fn changed_services(
    before: &Side<'_>,
    after: &Side<'_>,
    released: &BTreeSet<String>,
) -> Vec<ServiceChange> {
    let names = [before, after].map(|side| side.policy.services.iter().map(|it| &it.name));
    let names: BTreeSet<&String> = names.into_iter().flatten().collect();
    let mut changed = Vec::new();
    for name in names {
        let change = match [before, after].map(|side| side.policy.service(name)) {
            [None, _] => ChangeKind::Added,
            [_, None] => ChangeKind::Removed,
            [Some(_), Some(_)] if released.contains(name) || before.differs(after, name) => {
                ChangeKind::Changed
            }
            _ => continue,
        };
        changed.push((name, change));
    }
    let sample = users::sample_for(changed.len());
    let changed = changed.into_iter().map(|(name, change)| ServiceChange {
        service: name.clone(),
        change,
        fields: before.fields.changes_of(after.fields, name),
        users: users::compare(before, after, name, sample),
        audiences: audiences::compare(before.policy.service(name), after.policy.service(name)),
    });
    changed.collect()
}

/// The fields outside of services that differ: clusters, listeners and the token of traces.
#[must_use]
pub fn other_changes(before: &Side<'_>, after: &Side<'_>) -> Vec<FieldChange> {
    let mut changes = before.fields.other_changes(after.fields);
    // A default that is written now changes no cluster.
    if before.policy.clusters == after.policy.clusters {
        changes.retain(|change| !change.field.starts_with("clusters["));
    }
    changes
}

impl Side<'_> {
    /// Whether filters, listeners or the controller treat a service otherwise.
    fn differs(&self, other: &Self, name: &str) -> bool {
        let alone = |side: &Self| {
            let mut service = side.policy.service(name).cloned();
            // Between releases, an edit changes the next one.
            if let Some(service) = &mut service {
                service.rollout = service.planned_rollout().cloned();
            }
            let home = service
                .as_ref()
                .and_then(|it| it.rollout.as_ref()?.home.clone());
            let policy = Policy {
                services: service.into_iter().collect(),
                methods: side.policy.methods.clone(),
                ..Policy::default()
            };
            let plan = compile(&policy, side.slots).encode(&DecisionTable::default());
            let degrade = side.policy.service(name).and_then(|it| it.degrade.as_ref());
            (
                plan,
                policy.releases(),
                side.policy.service(name).map(|it| it.chain.behind.clone()),
                policy.terms_of(name),
                Vec::from_iter(policy.health().map(|(_, spec)| spec)),
                home,
                Vec::from_iter(
                    policy
                        .experiments(side.slots)
                        .into_iter()
                        .map(|spec| (spec.evaluation, spec.protocol)),
                ),
                degrade.map(|it| (it.settings.clone(), it.apply_urls.clone())),
                Vec::from_iter(policy.lanes().map(|it| it.version.to_owned())),
                Vec::from_iter(policy.route_timeouts().into_iter().cloned()),
            )
        };
        alone(self) != alone(other)
    }
}

#[cfg(test)]
mod tests;
