//! Where requests go that the filter does not decide: when it has crashed, or when Envoy starts without the controller.

use std::collections::{BTreeMap, BTreeSet};

use super::{FIX, Findings, Known, Notes, Service, is_served};
use crate::installation::{add_last_known, socket_of};
use crate::model::Model;
use crate::target::Target;

/// The `on_no_match` of a cluster specifier.
pub(super) struct Fallback<'v> {
    place: String,
    /// The service that the specifier is named after.
    pub(super) service: &'v str,
    pub(super) clusters: Vec<&'v str>,
    /// Whether its routes ask for an API version, which need not be the default one.
    pub(super) is_marked: bool,
    /// The clusters that the filter can choose.
    pub(super) versions: Vec<&'v str>,
}

pub(super) fn all<'v>(model: &Model<'v>) -> Vec<Fallback<'v>> {
    let mut found = Vec::new();
    for table in &model.tables {
        found.extend(table.specifiers.iter().map(|specifier| Fallback {
            place: format!(
                "the cluster specifier `{}` of {}",
                specifier.name, table.place
            ),
            service: specifier.service(),
            is_marked: specifier.api().is_some(),
            clusters: Vec::from_iter(specifier.fallback),
            versions: specifier.versions().collect(),
        }));
    }
    found
}

/// The services that a configuration implies, for a check without the policy.
pub(super) fn implied_targets(model: &Model<'_>) -> Vec<Target> {
    let mut targets = BTreeMap::<&str, Target>::new();
    for fallback in all(model) {
        let target = targets.entry(fallback.service).or_insert_with(|| Target {
            name: fallback.service.to_owned(),
            stable: fallback
                .clusters
                .first()
                .copied()
                .unwrap_or_default()
                .to_owned(),
            ..Target::default()
        });
        for cluster in fallback.versions {
            if !target.has(cluster) {
                target.versions.push(cluster.to_owned());
            }
        }
    }
    targets.into_values().collect()
}

pub(super) fn check(model: &Model<'_>, known: &Known, found: &mut Findings) {
    let fallbacks = all(model);
    let mut notes = Notes::default();
    for fallback in &fallbacks {
        if fallback.clusters.is_empty() {
            found.fault(format!(
                "{}: it falls back to no cluster, so requests fail while the filter has no policy{FIX}",
                fallback.place
            ));
        }
        for cluster in &fallback.clusters {
            check_cluster(model, fallback, cluster, known, found, &mut notes);
        }
    }
    check_pinned(model, known, &mut notes);
    found.notes.extend(notes.lines());
    let clusters = fallbacks
        .iter()
        .flat_map(|fallback| fallback.clusters.iter().copied());
    check_start(model, &clusters.collect(), found);
}

fn check_cluster(
    model: &Model<'_>,
    fallback: &Fallback<'_>,
    cluster: &str,
    known: &Known,
    found: &mut Findings,
    notes: &mut Notes,
) {
    let place = &fallback.place;
    let start = format!("it falls back to `{cluster}`");
    if !model.may_have(cluster) {
        return found.fault(format!(
            "{place}: {start}, which Envoy lacks, so its requests fail while the filter has no policy: name the stable cluster"
        ));
    }
    if fallback.is_marked {
        return;
    }
    let named = known
        .services
        .iter()
        .find(|service| service.target.name == fallback.service);
    let owners = || {
        known
            .services
            .iter()
            .filter(|service| service.target.has(cluster))
    };
    let is_stable = |service: &&Service| service.target.stable == cluster;
    let owner = named.filter(|service| service.target.has(cluster));
    let Some(service) = owner.or_else(|| owners().find(is_stable).or_else(|| owners().next()))
    else {
        if let Some(Target { name, stable, .. }) = named.map(|service| &service.target) {
            found.fault(foreign(name, cluster, stable));
        } else if !known.services.is_empty() {
            notes.add(
                place.clone(),
                format!(
                    "{start}, which no service of the policy has, so all its requests go there"
                ),
            );
        }
        return;
    };
    let Target {
        name,
        stable,
        bind,
        versions,
        ..
    } = &service.target;
    let when = "when the filter has crashed, or Envoy starts without a policy";
    if let Some(text) = service.target.slot_fallback(cluster) {
        found.note(text);
    } else if service.candidate.as_deref() == Some(cluster) {
        found.fault(format!(
            "{place}: {start}, the candidate of {name}, which gets requests even after a rollback {when}: lead it only to `{stable}`{FIX}"
        ));
    } else if stable != cluster {
        let text = format!(
            "{start}, which gets requests of {name} {when}, and does not lead to `{stable}`, the cluster of its default version{FIX}"
        );
        // `removals` reports the cluster of a former version.
        let is_removed =
            fallback.versions.contains(&cluster) && versions.iter().all(|it| it != cluster);
        if bind.iter().all(|bound| bound != cluster) {
            found.fault(format!("{place}: {text}"));
        } else if !is_removed {
            notes.add(place.clone(), text);
        }
    }
}

/// The sentence for a fallback outside its service.
pub(super) fn foreign(service: &str, cluster: &str, stable: &str) -> String {
    format!(
        "routes of {service} fall back to `{cluster}`, which is not a cluster of {service}, so they may ignore its releases and lead there without a policy: lead them to `{stable}`{FIX}"
    )
}

/// Names the routes that reach a candidate without the filter.
fn check_pinned(model: &Model<'_>, known: &Known, notes: &mut Notes) {
    for table in &model.tables {
        for (host, route) in table
            .routes()
            .filter(|(_, route)| !table.follows_filter(route))
        {
            let split = route.action.split();
            for service in &known.services {
                if let Some(cluster) = service
                    .candidate
                    .as_deref()
                    .filter(|cluster| split.contains_key(cluster))
                {
                    let text = format!(
                        "it leads to `{cluster}`, the candidate of {}, and rollbacks do not reach it",
                        service.target.name
                    );
                    notes.add(table.place_of(host, route), text);
                }
            }
        }
    }
}

/// Says what this Envoy does when it starts while the controller is down.
fn check_start(model: &Model<'_>, clusters: &BTreeSet<&str>, found: &mut Findings) {
    let start = "if it starts while the controller is down";
    if is_served(model) {
        return found.note(format!(
            "{start}, it has no listeners until the controller returns"
        ));
    }
    let Some(controller) = model.controller().filter(|_| !clusters.is_empty()) else {
        return;
    };
    let clusters = Vec::from_iter(clusters.iter().copied()).join("`, `");
    let effect = format!(
        "{start}, it sends requests to `{clusters}`, and ignores releases, rules and disabled routes"
    );
    if socket_of(controller).is_none() {
        found.note(format!(
            "{effect}: only an Envoy on the controller's machine can read the last policy"
        ));
    } else if add_last_known(controller).is_some() {
        found.fault(format!(
            "{effect}: add the upstream filter `ombre_last_known` to the cluster `{}`, as in `ombre example minimal`",
            model.controller_name()
        ));
    }
}
