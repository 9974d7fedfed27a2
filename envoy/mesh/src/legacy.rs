//! The twins that 43b4065 wrote: one for each version of a rule, which match the name of their Release.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail};
use ombre_kubernetes::binding::Binding;
use ombre_plan::routing::{BACKEND_HEADER, ROUTE_HEADER};
use serde_json::{Value, json};

use crate::catalog::RELEASE;
use crate::manifest::{field, remove_items, text};
use crate::outcome::{File, Outcome};
use crate::route::{Route, twin_value};
use crate::setup::{Setup, services_of};

/// The service that a rule matches, as `NAMESPACE.NAME`, if it is such a twin.
fn service(rule: &Value) -> Option<&str> {
    match Vec::from_iter(twin_value(rule)?.split('/')).as_slice() {
        [_, service, _] => Some(service),
        _ => None,
    }
}

/// Removes these twins and the header edits that came with them, and returns the services that they matched.
pub(crate) fn strip(route: &mut Route) -> BTreeSet<String> {
    let services = BTreeSet::from_iter(route.rules().iter().filter_map(service).map(str::to_owned));
    let Some(rules) = route.rules_mut().filter(|_| !services.is_empty()) else {
        return services;
    };
    rules.retain(|rule| service(rule).is_none());
    let is_secret = |name: &Value| name == ROUTE_HEADER;
    let names_backend = |header: &Value| text(header, "/name") == Some(BACKEND_HEADER);
    for rule in rules.iter_mut().filter(|rule| twin_value(rule).is_none()) {
        remove_items(rule, &["headers", "request", "remove"], &is_secret);
        for filter in rule
            .get_mut("filters")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            remove_items(filter, &["requestHeaderModifier", "remove"], &is_secret);
            remove_items(filter, &["responseHeaderModifier", "set"], &names_backend);
        }
        remove_items(rule, &["filters"], &|filter| {
            filter.as_object().is_some_and(|fields| fields.len() == 1)
        });
    }
    services
}

/// Removes the twins of all routes, and binds their Releases. Returns whether there were any.
pub(crate) fn convert(
    routes: &mut [Route],
    setup: &mut Setup<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<bool> {
    let mut twinned = BTreeMap::new();
    for route in routes {
        let stem = route.stem();
        twinned.extend(
            strip(route)
                .into_iter()
                .map(|service| (service, stem.clone())),
        );
    }
    for (service, stem) in &twinned {
        let Some(position) = setup
            .releases
            .iter()
            .position(|release| release.key.service() == *service)
        else {
            outcome.note(format!("the input lacks the Release `{service}` of the twins: if the cluster has it, add it and run `ombre init` again, so that it keeps its settings"));
            continue;
        };
        bind(position, File::Release(stem.clone()), setup, outcome)?;
    }
    if !twinned.is_empty() {
        outcome.note(setup.mesh.profile().conversion.to_owned());
    }
    Ok(!twinned.is_empty())
}

fn bind(
    position: usize,
    file: File,
    setup: &mut Setup<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let Some(release) = setup
        .releases
        .get(position)
        .filter(|release| release.bound.is_empty())
    else {
        return Ok(());
    };
    let (key, stable) = (
        release.key.clone(),
        release
            .versions
            .first()
            .context("a Release has no version")?
            .1
            .clone(),
    );
    let overlaps = |other: &&Binding| {
        other.key != key
            && services_of(other).any(|service| services_of(release).any(|own| own == service))
    };
    if let Some(other) = setup.releases_in(&key.namespace).find(overlaps) {
        bail!(
            "the Releases `{key}` and `{}` have the same Service, which can be bound to only one: merge them",
            other.key
        );
    }
    let original = setup
        .catalog
        .find(RELEASE, &key.namespace, &key.name)
        .context("no Release")?;
    let mut bound = original.clone();
    *field(&mut bound, &["spec", "bind"]).context("spec: write a map")? = json!([stable]);
    let spec = bound.get("spec").unwrap_or(&Value::Null).to_string();
    setup.releases.splice(
        position..=position,
        [Binding::parse(key.clone(), &spec, setup.mesh.proxy())?],
    );
    outcome.write(file, Some(original), bound);
    outcome.note(format!(
        "the Release `{key}` now takes every rule that leads to `{}`: list in `except_rules` those that it must not. Its proxies need the filter of this version first",
        stable.name
    ));
    Ok(())
}
