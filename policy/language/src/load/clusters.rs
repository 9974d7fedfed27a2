//! Checks the names of clusters in versions and listeners, and that no Envoy gets two listeners with one
//! address.

use std::collections::BTreeSet;

use crate::policy::names::Unique;
use crate::policy::{Cluster, Policy, Service, Version};
use crate::raw::Hint;
use crate::report::{Field, Report};

/// How many names an error lists.
const MAX_NAMES: usize = 10;

/// `names` includes invalid clusters: their own problems are reported already.
pub(super) fn check(report: &Report, policy: &Policy, names: &Unique) {
    if names.0.is_empty() {
        if let Some(listener) = policy.listeners.first() {
            let at = report.at(listener.place.clone());
            at.error("needs `clusters`: add the clusters of all versions and of `default_cluster`");
        }
        return;
    }
    for version in policy.services.iter().flat_map(|service| &service.versions) {
        let at = report.at(version.cluster_place.clone());
        check_name(&at, names, &version.cluster);
    }
    for service in &policy.services {
        let bind_at = report.at(service.place.clone()).key("bind");
        for (at, cluster) in bind_at.items(&service.bind) {
            check_name(&at, names, cluster);
        }
    }
    for service in policy
        .services
        .iter()
        .filter(|it| it.planned_rollout().is_some())
    {
        hint_at_unchecked(report, service, &policy.clusters);
    }
    for (index, listener) in policy.listeners.iter().enumerate() {
        let at = report.at(listener.place.clone());
        check_name(&at.key("default_cluster"), names, &listener.default_cluster);
        let address = listener.address;
        let mut before = policy.listeners.iter().take(index);
        let clash =
            before.find(|other| other.address == address && other.nodes.overlap(&listener.nodes));
        if let Some(other) = clash {
            let (at, name) = (at.key("address"), &other.name);
            at.error(format!("`{address}` is also the address of listener `{name}`: give another, or other `nodes`"));
        }
    }
}

/// Without probes only failed requests show that a host is down, also on the version that has to take over.
fn hint_at_unchecked(report: &Report, service: &Service, clusters: &[Cluster]) {
    let unchecked = clusters.iter().filter(|it| it.health_check.is_none());
    let unchecked: BTreeSet<&str> = unchecked.map(|it| it.name.as_str()).collect();
    for Version {
        cluster,
        cluster_place: place,
        ..
    } in &service.versions
    {
        if unchecked.contains(cluster.as_str()) {
            report.at(place.clone()).hint(&service.allow, Hint::NoHealthCheck, format!(
                "`{cluster}` has `health_check: off`, so that only failed requests show when its hosts are down: remove that field"
            ));
        }
    }
}

fn check_name(at: &Field<'_>, names: &Unique, name: &str) {
    if !names.0.contains_key(name) {
        let first = names.0.keys().take(MAX_NAMES);
        let first: Vec<_> = first.map(|name| format!("`{name}`")).collect();
        let first = first.join(", ");
        let more = if names.0.len() > MAX_NAMES {
            ", ..."
        } else {
            ""
        };
        at.error(format!("`{name}` is not among `clusters`, which has {first}{more}: add it there, or correct the name"));
    }
}
