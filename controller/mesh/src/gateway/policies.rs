//! The policies of a Gateway: the EnvoyExtensionPolicy that loads the filter, and the ClientTrafficPolicy that guards twins.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use ombre_envoy::CONTROLLER;
use ombre_kubernetes::mesh::Kind;
use ombre_kubernetes::names::Key;
use ombre_kubernetes::selector::Selector;
use ombre_plan::routing::ROUTE_HEADER;
use serde_json::{Value, json};
use url::Url;

use crate::catalog::{CLIENT_TRAFFIC, Catalog, EXTENSION, GATEWAY};
use crate::manifest::{
    append, described, field, identity, items, list_field, new_object, remove_items, text,
};
use crate::outcome::{File, Outcome};
use crate::route::Route;
use crate::setup::{NAME, TOKEN_VARIABLE};

const REMOVED_HEADERS: [&str; 4] = ["spec", "headers", "earlyRequestHeaders", "remove"];

/// The namespace and name of a Gateway.
pub(crate) type Gateway = Key;

/// How much of its target a policy covers. That of a listener or a rule displaces the wider one there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Section,
    Whole,
}

pub(crate) fn gateways_of(route: &Route) -> BTreeSet<Gateway> {
    let parents = items(&route.object, "/spec/parentRefs").iter();
    let parents =
        parents.filter(|parent| text(parent, "/kind").is_none_or(|kind| kind == GATEWAY.name));
    let gateway = |parent| {
        Some(Key::new(
            text(parent, "/namespace").unwrap_or(&route.namespace),
            text(parent, "/name")?,
        ))
    };
    parents.filter_map(gateway).collect()
}

/// The policies that load the filter into a Gateway or one of its listeners.
pub(crate) fn covering<'a>(gateway: &Gateway, catalog: &Catalog<'a>) -> Vec<&'a Value> {
    let mut policies = catalog.within(EXTENSION, &gateway.namespace);
    policies.retain(|policy| {
        entry_of(policy).is_some() && gateway_reach(policy, gateway, catalog).is_some()
    });
    policies
}

/// The Gateways that run the filter already.
pub(crate) fn served(catalog: &Catalog<'_>) -> BTreeSet<Gateway> {
    let named = catalog.all(EXTENSION).flat_map(|policy| {
        let targets =
            references(policy).filter(|target| text(target, "/kind") == Some(GATEWAY.name));
        targets.filter_map(|target| {
            Some(Key::new(
                text(policy, "/metadata/namespace")?,
                text(target, "/name")?,
            ))
        })
    });
    let known = catalog.all(GATEWAY).filter_map(|gateway| {
        Some(Key::new(
            text(gateway, "/metadata/namespace")?,
            text(gateway, "/metadata/name")?,
        ))
    });
    named
        .chain(known)
        .filter(|gateway| !covering(gateway, catalog).is_empty())
        .collect()
}

/// Adds `entry` to the policies that load filters.
pub(crate) fn add_plugins(
    gateways: &BTreeSet<Gateway>,
    entry: &Value,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    extend(
        EXTENSION,
        File::Plugin,
        gateways,
        catalog,
        outcome,
        |policy| {
            let list = list_field(policy, &["spec", "wasm"]).context("spec.wasm: write a list")?;
            if !list.iter().any(is_ombre) {
                list.push(entry.clone());
            }
            Ok(())
        },
    )
}

/// Removes the header of twins before a route is selected. Otherwise a client that knows the secret would start at a twin,
/// past every policy of the original rule.
pub(crate) fn add_client_traffic(
    gateways: &BTreeSet<Gateway>,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    extend(
        CLIENT_TRAFFIC,
        File::ClientTraffic,
        gateways,
        catalog,
        outcome,
        |policy| {
            append(policy, &REMOVED_HEADERS, json!(ROUTE_HEADER))
                .with_context(|| format!("{}: write a list", REMOVED_HEADERS.join(".")))
        },
    )
}

/// Lets a route's own EnvoyExtensionPolicies merge with the Gateway's, which they would displace together with the filter.
pub(crate) fn merge_route_policies(
    route: &Route,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    for policy in catalog.within(EXTENSION, &route.namespace) {
        let is_displacing =
            entry_of(policy).is_none() && policy.pointer("/spec/mergeType").is_none();
        if is_displacing
            && reach(policy, route.kind.kind(), &route.name, Some(&route.object)).is_some()
        {
            outcome.edit(File::Plugin, policy, |policy| {
                *field(policy, &["spec", "mergeType"]).context("spec: write a map")? =
                    json!("StrategicMerge");
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Takes ombre's entries out of all policies, and deletes those that `init` has created and that have nothing else.
pub(crate) fn remove_policies(catalog: &Catalog<'_>, outcome: &mut Outcome) -> anyhow::Result<()> {
    for (kind, file) in [
        (EXTENSION, File::Plugin),
        (CLIENT_TRAFFIC, File::ClientTraffic),
    ] {
        for policy in catalog.all(kind) {
            let mut plain = policy.clone();
            remove_items(&mut plain, &["spec", "wasm"], &is_ombre);
            remove_items(&mut plain, &REMOVED_HEADERS, &|name| name == ROUTE_HEADER);
            let mut fields = plain
                .get("spec")
                .and_then(Value::as_object)
                .into_iter()
                .flatten();
            if plain != *policy && fields.all(|(name, _)| name.starts_with("target")) {
                outcome.deleted.push(plain);
            } else {
                outcome.edit(file.clone(), policy, |policy| {
                    *policy = plain;
                    Ok(())
                })?;
            }
        }
    }
    Ok(())
}

/// Edits the policies of the Gateways and their listeners, and adds one for the Gateways that have none.
fn extend(
    kind: Kind,
    file: File,
    gateways: &BTreeSet<Gateway>,
    catalog: &Catalog<'_>,
    outcome: &mut Outcome,
    edit: impl Fn(&mut Value) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut uncovered = BTreeMap::<&str, Vec<&str>>::new();
    for gateway in gateways {
        let mut widest = None;
        for policy in catalog.within(kind, &gateway.namespace) {
            let reach = gateway_reach(policy, gateway, catalog);
            widest = widest.max(reach);
            if reach.is_some() {
                outcome.edit(file.clone(), policy, &edit)?;
            }
        }
        if widest != Some(Reach::Whole) {
            uncovered
                .entry(&gateway.namespace)
                .or_default()
                .push(&gateway.name);
        }
    }
    for (namespace, names) in uncovered {
        let target = |name| json!({ "group": GATEWAY.group, "kind": GATEWAY.name, "name": name });
        let name = match names
            .first()
            .filter(|_| catalog.find(kind, namespace, NAME).is_some())
        {
            Some(gateway) => format!("{NAME}-{gateway:.240}"),
            None => NAME.to_owned(),
        };
        let mut policy = new_object(kind, namespace, &name);
        *list_field(&mut policy, &["spec", "targetRefs"]).context("spec")? =
            names.iter().map(target).collect();
        edit(&mut policy)?;
        outcome.note(format!(
            "{} is new. A Gateway obeys only its oldest {}: if it has one, add that to the input and run `ombre init` again",
            described(&policy),
            kind.name
        ));
        outcome.write(file.clone(), None, policy);
    }
    Ok(())
}

fn gateway_reach(policy: &Value, gateway: &Gateway, catalog: &Catalog<'_>) -> Option<Reach> {
    reach(
        policy,
        GATEWAY,
        &gateway.name,
        catalog.find(GATEWAY, &gateway.namespace, &gateway.name),
    )
}

/// A target that is not `known` is taken to have every label.
fn reach(policy: &Value, kind: Kind, name: &str, known: Option<&Value>) -> Option<Reach> {
    let selects = |selector: &&Value| {
        known.is_none_or(|known| Selector::new(selector).matches_at(known, "/metadata/labels"))
    };
    let named = references(policy).filter(|target| text(target, "/name") == Some(name));
    let targets = named.chain(
        items(policy, "/spec/targetSelectors")
            .iter()
            .filter(selects),
    );
    let targets = targets.filter(|target| text(target, "/kind") == Some(kind.name));
    targets
        .map(|target| {
            target
                .get("sectionName")
                .map_or(Reach::Whole, |_| Reach::Section)
        })
        .max()
}

/// The filter as an entry of an EnvoyExtensionPolicy.
pub(crate) fn new_entry(filter: &Url, secret: &str) -> Value {
    json!({
        "name": NAME,
        "code": code(filter),
        "failOpen": true,
        "config": { "cluster": CONTROLLER, "secret": secret, "backend_header": true },
        "env": { "hostKeys": [TOKEN_VARIABLE] },
    })
}

/// Lets a policy's entry load another build of the filter.
pub(crate) fn set_code(policy: &mut Value, filter: &Url) {
    let entries = policy
        .pointer_mut("/spec/wasm")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    let new = code(filter);
    let url = |code: &Value| {
        code.pointer("/http/url")
            .or(code.pointer("/image/url"))
            .cloned()
    };
    for code in entries
        .filter(|entry| is_ombre(entry))
        .filter_map(|entry| entry.get_mut("code"))
    {
        if url(code) != url(&new) {
            *code = new.clone();
        }
    }
}

fn code(filter: &Url) -> Value {
    match filter.as_str().strip_prefix("oci://") {
        Some(image) => json!({ "type": "Image", "image": { "url": image } }),
        None => json!({ "type": "HTTP", "http": { "url": filter.as_str() } }),
    }
}

/// ombre's entry in an EnvoyExtensionPolicy.
pub(crate) fn entry_of(policy: &Value) -> Option<&Value> {
    let [_, kind, ..] = identity(policy);
    items(policy, "/spec/wasm")
        .iter()
        .find(|entry| kind == EXTENSION.name && is_ombre(entry))
}

pub(crate) fn secret_of(policy: &Value) -> Option<&str> {
    text(entry_of(policy)?, "/config/secret")
}

fn is_ombre(entry: &Value) -> bool {
    text(entry, "/name") == Some(NAME) || text(entry, "/config/cluster") == Some(CONTROLLER)
}

/// What a policy names as its targets, in the current field or the deprecated one.
fn references(policy: &Value) -> impl Iterator<Item = &Value> {
    items(policy, "/spec/targetRefs")
        .iter()
        .chain(policy.pointer("/spec/targetRef"))
}
