//! Versions with `on_no_hosts: default`: the default version takes their requests while their cluster has no host.

use std::collections::BTreeSet;

use ombre_plan::decisions::DecisionTable;

use super::{Compiled, follow_on};
use crate::policy::Policy;
use crate::raw::OnNoHosts;

/// A version that falls back to the default version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lane<'p> {
    /// Its service.
    pub service: &'p str,
    /// Its name.
    pub version: &'p str,
    /// Its cluster.
    pub cluster: &'p str,
    /// The default version of the service.
    pub default: &'p str,
    /// The cluster of that version.
    pub default_cluster: &'p str,
}

impl Lane<'_> {
    /// Whether it falls back while these clusters have no host. It does not if the default version has none either.
    pub fn falls_back(&self, hostless: &BTreeSet<String>) -> bool {
        hostless.contains(self.cluster) && !hostless.contains(self.default_cluster)
    }
}

impl Policy {
    /// The versions that fall back to the default version while they have no host.
    pub fn lanes(&self) -> impl Iterator<Item = Lane<'_>> {
        self.services.iter().flat_map(|service| {
            let default = service.version(service.default);
            let lanes = service
                .versions
                .iter()
                .filter(|it| it.on_no_hosts == OnNoHosts::Default);
            lanes.filter_map(move |version| {
                Some(Lane {
                    service: &service.name,
                    version: &version.name,
                    cluster: &version.cluster,
                    default: &default?.name,
                    default_cluster: &default?.cluster,
                })
            })
        })
    }
}

impl Compiled {
    /// The clusters that had no host when `published` was made, if these are the same decisions without lanes.
    pub fn hostless_in(&self, policy: &Policy, published: &DecisionTable) -> BTreeSet<String> {
        let tables = self.table.services.iter().zip(&published.services);
        let mut hostless = BTreeSet::new();
        for (service, (own, published)) in policy.services.iter().zip(tables) {
            let is_own = |version| own.degraded.iter().any(|(of, _)| *of == version);
            let fallen = published.degraded.iter().filter(|(of, _)| !is_own(*of));
            let fallen = fallen.filter_map(|(of, _)| service.version(*of));
            let lanes = fallen.filter(|version| version.on_no_hosts == OnNoHosts::Default);
            hostless.extend(lanes.map(|version| version.cluster.clone()));
        }
        hostless
    }

    /// These decisions while the clusters in `hostless` have no host. What a release or a person decided stands, and so
    /// a frozen version does not pass its writes on.
    #[must_use]
    pub fn with_lanes(mut self, policy: &Policy, hostless: &BTreeSet<String>) -> Self {
        let mut is_changed = false;
        for lane in policy.lanes().filter(|lane| lane.falls_back(hostless)) {
            if let Some(holds) = self.decisions.services.get_mut(lane.service)
                && !holds.frozen.contains_key(lane.version)
                && !holds.degraded.contains_key(lane.version)
                && !holds.degraded.values().any(|to| to == lane.version)
            {
                holds
                    .degraded
                    .insert(lane.version.to_owned(), lane.default.to_owned());
                follow_on(&mut holds.degraded);
                is_changed = true;
            }
        }
        if is_changed {
            self.table = self.decisions.table(policy);
        }
        self
    }
}
