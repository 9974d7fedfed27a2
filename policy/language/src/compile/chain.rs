//! Compiles a service's place in its call chain.

use std::collections::{BTreeSet, HashMap};

use ombre_plan::chain::{ChainPlan, ContextKey, GroupFeatures};
use ombre_plan::plan::PlanBuilder;
use ombre_plan::vocabulary::SentHeaders;

use crate::policy::{Policy, Service, SlotTables, features};

/// The linked services and the members of a policy by name, each with its number.
#[derive(Default)]
pub(super) struct Chains<'p>(HashMap<&'p str, (u32, &'p Service)>);

impl<'p> Chains<'p> {
    pub(super) fn of(policy: &'p Policy) -> Self {
        let linked = (0..)
            .zip(&policy.services)
            .filter(|(_, service)| service.chain.is_linked() || service.front.is_some());
        Self(
            linked
                .map(|(number, service)| (service.name.as_str(), (number, service)))
                .collect(),
        )
    }

    /// Call it before the service is added. A key is part of its issuer, so a plan without that service lacks it.
    pub(super) fn add(&self, plan: &mut PlanBuilder, service: &Service, slots: &SlotTables) {
        if !service.chain.is_linked() && service.assignments.is_empty() {
            return;
        }
        let links = &service.chain.links;
        let is_caller = !links.callees.is_empty() || links.callers.contains(&service.name);
        let secret = slots
            .secret
            .filter(|_| is_caller && service.headers.sent == SentHeaders::All);
        let list = |colors: &BTreeSet<String>| colors.iter().cloned().collect();

        let with_members = self.with_members(&links.callees);
        let features = service.labelled_groups().map(|(label, group)| {
            GroupFeatures::new(&label, features::member_list(&group.features))
        });
        plan.chain(ChainPlan {
            key: secret.map(|secret| ContextKey::derive(secret, &service.name)),
            callers: self.numbers(&links.callers, |_| true),
            callees: self.numbers(&links.callees, |_| true),
            releasing_callees: self.numbers(&with_members, |callee| callee.rollout.is_some()),
            has_experiment_behind: links.has_experiment_behind,
            excludes_units: service.excludes_units() || links.has_exclusion_behind,
            features: features.collect(),
            assignments: service.assignments.clone(),
            mapped_colors: list(&links.mapped_colors),
            audience_colors: list(&links.audience_colors),
            group_colors: list(&links.group_colors),
        });
    }

    fn with_members(&self, names: &[String]) -> Vec<String> {
        let services = names.iter().filter_map(|name| self.0.get(name.as_str()));
        let members = services.flat_map(|(_, service)| service.members());
        let members = members.map(|(_, member)| &member.name);
        names.iter().chain(members).cloned().collect()
    }

    fn numbers(&self, names: &[String], is_wanted: fn(&Service) -> bool) -> Vec<u32> {
        let services = names.iter().filter_map(|name| self.0.get(name.as_str()));
        services
            .filter(|(_, service)| is_wanted(service))
            .map(|(number, _)| *number)
            .collect()
    }
}
