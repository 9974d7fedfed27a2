//! The twins of a route in Envoy Gateway, which allows no cluster specifier. A rule serves the version that it leads to, and
//! has a twin for each other one. That matches the rule's own name, so it takes no request from another rule.
//!
//! Twins keep their position, and new ones go to the end: Envoy Gateway names clusters by the position of their rule, so a
//! rule that moves uses another's endpoints for a moment.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::ServiceRef;
use ombre_plan::routing::{ROUTE_HEADER, RULES_ANNOTATION, twin_value};
use serde_json::{Value, json};

use crate::claim::Claim;
use crate::manifest::{append, described, field, items, list_field, remove, text};
use crate::route::{self, Route, RouteKind};
use crate::setup::{NAME, Setup, services_of};

/// The most rules of a route, filters of a rule, and headers of a match or a filter.
const MOST: usize = 16;
const MOST_MATCHES: usize = 128;

/// The groups of [`RULES_ANNOTATION`], by the name of their rule.
type Groups = BTreeMap<String, String>;

/// Replaces the twins of a Release.
pub(crate) fn adopt(
    route: &mut Route,
    release: &Binding,
    claims: &[Claim<'_>],
    secret: &str,
    setup: &Setup<'_>,
) -> anyhow::Result<()> {
    let (mut groups, mut twins) = (Groups::new(), Vec::new());
    for claim in claims {
        let name = route.name_rule(claim.index, "");
        let Some(leg) = claim.legs().pop() else {
            continue;
        };
        let mut group = vec![member(&name, &leg.mark)];
        let mut seen = BTreeSet::from([&leg.mark]);
        let versions = release.versions.iter().zip(&leg.versions);
        for ((version, _), [named, served]) in versions.filter(|(_, [named, _])| seen.insert(named))
        {
            let own_name = format!("{name:.180}-{NAME}-{version}");
            let value = twin_value(
                secret,
                &format!("{}/{name}", route.name),
                &setup.cluster(&route.namespace, named),
            );
            let place = route.place(claim.index);
            let twin = twin(route, claim, &own_name, &value, served);
            let twin = twin.with_context(|| format!("{place}: its headers have the wrong form; `kubectl apply --dry-run=server` names the field"))?;
            check_lists(&twin, &place)?;
            group.push(member(&own_name, named));
            twins.push(twin);
        }
        groups.insert(name, group.join(" "));
    }
    let backends = BTreeSet::from_iter(services_of(release).map(|service| member("", service)));
    let is_own = |group: &str| {
        group
            .split(' ')
            .any(|member| backends.iter().any(|backend| member.ends_with(backend)))
    };
    let mut replaced = BTreeSet::from_iter(groups.keys().cloned());
    replaced.extend(
        groups_of(route)
            .into_iter()
            .filter(|(_, group)| is_own(group))
            .map(|(rule, _)| rule),
    );
    let clusters = BTreeSet::from_iter(
        services_of(release).map(|service| setup.cluster(&route.namespace, service)),
    );
    let orphans = route
        .rules()
        .iter()
        .filter_map(origin)
        .filter(|(_, cluster)| clusters.contains(*cluster));
    replaced.extend(orphans.map(|(rule, _)| rule.to_owned()));
    replace(route, &replaced, groups, twins);
    check_size(route)
}

/// Removes the twins of these rules.
pub(crate) fn abandon(route: &mut Route, rules: &BTreeSet<String>) {
    replace(route, rules, Groups::new(), Vec::new());
}

/// The names of the rules that have a mark or a twin.
pub(crate) fn adopted(route: &Route) -> BTreeSet<String> {
    let twinned = route
        .rules()
        .iter()
        .filter_map(origin)
        .map(|(rule, _)| rule.to_owned());
    groups_of(route).into_keys().chain(twinned).collect()
}

pub(crate) fn is_marked(route: &Route, rule: &str, service: &ServiceRef) -> bool {
    let group = groups_of(route).remove(rule).unwrap_or_default();
    group.split(' ').next() == Some(&member(rule, service))
}

/// The rule that a twin copies, and its cluster.
fn origin(twin: &Value) -> Option<(&str, &str)> {
    match Vec::from_iter(route::twin_value(twin)?.split('/')).as_slice() {
        [_, _, rule, cluster] => Some((rule, cluster)),
        _ => None,
    }
}

fn member(rule: &str, service: &ServiceRef) -> String {
    format!("{rule}={}:{}", service.name, service.port)
}

fn groups_of(route: &Route) -> Groups {
    let annotation = route
        .object
        .pointer("/metadata/annotations")
        .and_then(|all| all.get(RULES_ANNOTATION)?.as_str());
    let groups = annotation.unwrap_or_default().split(',').map(str::trim);
    groups
        .filter_map(|group| Some((group.split_once('=')?.0.to_owned(), group.to_owned())))
        .collect()
}

fn replace(route: &mut Route, rules: &BTreeSet<String>, new: Groups, mut twins: Vec<Value>) {
    if let Some(all) = route.rules_mut() {
        all.retain_mut(|rule| {
            if !origin(rule).is_some_and(|(own, _)| rules.contains(own)) {
                return true;
            }
            let successor = twins
                .iter()
                .position(|twin| twin.get("name") == rule.get("name"));
            successor
                .map(|position| *rule = twins.remove(position))
                .is_some()
        });
        all.extend(twins);
    }
    let before = groups_of(route);
    let mut groups = before.clone();
    groups.retain(|rule, _| !rules.contains(rule));
    groups.extend(new);
    if groups == before {
        return;
    }
    if groups.is_empty() {
        remove(&mut route.object, "/metadata/annotations", RULES_ANNOTATION);
        if route.object.pointer("/metadata/annotations") == Some(&json!({})) {
            remove(&mut route.object, "/metadata", "annotations");
        }
    } else if let Some(annotation) = field(
        &mut route.object,
        &["metadata", "annotations", RULES_ANNOTATION],
    ) {
        *annotation = json!(Vec::from_iter(groups.into_values()).join(", "));
    }
}

/// It spells out the defaults of the API server, so that it equals the twin of the stored rule.
fn twin(
    route: &Route,
    claim: &Claim<'_>,
    name: &str,
    value: &str,
    served: &ServiceRef,
) -> Option<Value> {
    let mut twin = route.rules().get(claim.index)?.clone();
    *field(&mut twin, &["name"])? = json!(name);
    let matches = list_field(&mut twin, &["matches"])?;
    let any = match route.kind {
        RouteKind::Grpc => json!({}),
        _ => json!({ "path": { "type": "PathPrefix", "value": "/" } }),
    };
    matches.resize(matches.len().max(1), any);
    for matched in matches {
        append(
            matched,
            &["headers"],
            json!({ "name": ROUTE_HEADER, "type": "Exact", "value": value }),
        )?;
    }
    let position = claim
        .backends
        .iter()
        .position(|backend| backend.is_exactly(served));
    let mut only = items(&twin, "/backendRefs")
        .get(position.unwrap_or(claim.stable))?
        .clone();
    for (name, value) in [
        ("name", json!(served.name)),
        ("port", json!(served.port)),
        ("weight", json!(1)),
    ] {
        *field(&mut only, &[name])? = value;
    }
    *field(&mut twin, &["backendRefs"])? = json!([only]);

    // A rule may have only one filter of this type.
    let is_modifier = |filter: &Value| text(filter, "/type") == Some("RequestHeaderModifier");
    let filters = list_field(&mut twin, &["filters"])?;
    if !filters.iter().any(is_modifier) {
        filters.push(json!({ "type": "RequestHeaderModifier" }));
    }
    let modifier = filters.iter_mut().find(|filter| is_modifier(filter))?;
    append(
        modifier,
        &["requestHeaderModifier", "remove"],
        json!(ROUTE_HEADER),
    )?;
    Some(twin)
}

fn check_lists(twin: &Value, place: &str) -> anyhow::Result<()> {
    let filters = items(twin, "/filters");
    let removed = filters
        .iter()
        .map(|filter| items(filter, "/requestHeaderModifier/remove"));
    let headers = items(twin, "/matches")
        .iter()
        .map(|matched| items(matched, "/headers"));
    ensure!(
        removed
            .chain(headers)
            .chain([filters])
            .all(|list| list.len() <= MOST),
        "{place}: with ombre's items one of its lists of filters or headers has more than {MOST}: shorten it"
    );
    Ok(())
}

fn check_size(route: &Route) -> anyhow::Result<()> {
    let rules = route.rules();
    let matches: usize = rules
        .iter()
        .map(|rule| items(rule, "/matches").len().max(1))
        .sum();
    ensure!(
        rules.len() <= MOST && matches <= MOST_MATCHES,
        "{}: with twins it has {} rules and {matches} matches, and may have {MOST} and {MOST_MATCHES}: split the route, or choose rules with --service",
        described(&route.object),
        rules.len()
    );
    Ok(())
}
