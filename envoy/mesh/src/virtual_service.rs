//! Reads Istio's VirtualService, and adds twins. Istio keeps the order of rules, so twins stand directly before theirs.

use std::num::NonZeroU16;

use anyhow::Context;
use ombre_kubernetes::names::ServiceRef;
use ombre_plan::routing::ROUTE_HEADER;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::manifest::{self, append, field, list_field};
use crate::releases::{Release, Version};
use crate::route::{Backend, Match, MeshRoute, Path, Rule, Target};

pub(crate) const RULES: &str = "http";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "a match")]
struct RawMatch {
    uri: Uri,
    ignore_uri_case: bool,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "`exact`, `prefix` or `regex`")]
struct Uri {
    exact: Option<String>,
    prefix: Option<String>,
    regex: Option<String>,
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `destination`")]
struct Weighted {
    destination: Destination,
    #[serde(default)]
    weight: u32,
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `host`")]
struct Destination {
    host: String,
    subset: Option<String>,
    port: Option<Port>,
}

#[derive(Deserialize)]
#[serde(expecting = "`port: { number: .. }`")]
struct Port {
    number: NonZeroU16,
}

/// The hosts that clients send. A Service of the route's namespace has four names.
pub(crate) fn hosts(route: &MeshRoute) -> anyhow::Result<Vec<String>> {
    let (namespace, domain) = (&route.namespace, &route.cluster_domain);
    let names = |host: String| match service_of(route, &host) {
        Some(name) => vec![
            name.to_owned(),
            format!("{name}.{namespace}"),
            format!("{name}.{namespace}.svc"),
            format!("{name}.{namespace}.svc.{domain}"),
        ],
        None => vec![host],
    };
    let hosts: Vec<String> = manifest::list(&route.spec, "spec", "hosts")?;
    Ok(hosts.into_iter().flat_map(names).collect())
}

/// The Service of the route's namespace that a host names. Istio completes only hosts without a dot.
fn service_of<'h>(route: &MeshRoute, host: &'h str) -> Option<&'h str> {
    let suffix = format!(".{}.svc.{}", route.namespace, route.cluster_domain);
    Some(host.strip_suffix(&suffix).unwrap_or(host)).filter(|it| !it.contains(['.', '*']))
}

pub(crate) fn rules(route: &MeshRoute) -> anyhow::Result<Vec<Rule>> {
    route.rules(RULES, |rule, place| {
        let mut matches: Vec<RawMatch> = manifest::list(rule, place, "match")?;
        matches.resize_with(matches.len().max(1), RawMatch::default);
        let mut weighted: Vec<Weighted> = manifest::list(rule, place, "route")?;
        if let [only] = weighted.as_mut_slice() {
            only.weight = 1;
        }
        let target = match rule.get("delegate") {
            Some(_) => Target::Left(format!(
                "it delegates: run `ombre init --host HOST` on the delegate, or remove `{ROUTE_HEADER}` in its rules"
            )),
            None => Target::of(weighted.into_iter().map(|it| backend(route, it))),
        };
        Ok((matches.into_iter().map(Match::from).collect(), target))
    })
}

impl From<RawMatch> for Match {
    fn from(raw: RawMatch) -> Self {
        let Uri {
            exact,
            prefix,
            regex,
        } = raw.uri;
        let path = match (exact.map(Path::Exact)).or(prefix.map(Path::Prefix)) {
            Some(Path::Exact(text) | Path::Prefix(text)) if raw.ignore_uri_case && text != "/" => {
                Path::Pattern(text)
            }
            Some(path) => path,
            None => regex.map_or_else(|| Path::Prefix("/".to_owned()), Path::Pattern),
        };
        let is_condition = |key: &String| !["name", "statPrefix"].contains(&key.as_str());
        Self {
            path,
            is_conditional: raw.others.keys().any(is_condition),
            rank: Default::default(),
        }
    }
}

fn backend(route: &MeshRoute, weighted: Weighted) -> Result<Backend, String> {
    let Destination { host, subset, port } = weighted.destination;
    let name = service_of(route, &host).ok_or_else(|| {
        let namespace = &route.namespace;
        format!("`{host}` is not a Service in the namespace `{namespace}`: route to it in a VirtualService of its namespace, by its short name")
    })?;
    let port = port.ok_or_else(|| {
        format!("its destination `{host}` has no port: add `port: {{ number: .. }}` with the Service's port")
    })?;
    Ok(Backend {
        service: ServiceRef {
            name: name.to_owned(),
            port: port.number.get(),
            subset: subset.filter(|it| !it.is_empty()),
        },
        weight: weighted.weight,
    })
}

/// All rules, with their twins.
pub(crate) fn with_twins(
    rules: &[Rule],
    releases: &[Release],
    secret: &str,
) -> anyhow::Result<Vec<Value>> {
    let mut all = Vec::new();
    for (at, rule) in rules.iter().enumerate() {
        let mut original = rule.value.clone();
        if !matches!(rule.target, Target::Answer) {
            let removed = ["headers", "request", "remove"];
            append(&mut original, &removed, json!(ROUTE_HEADER))
                .with_context(|| rule.malformed())?;
        }
        for release in releases.iter().filter(|it| it.rules.contains(&at)) {
            for version in &release.versions {
                let value = release.route_value(secret, version);
                all.push(twin(rule, &original, version, &value).with_context(|| rule.malformed())?);
            }
        }
        all.push(original);
    }
    Ok(all)
}

/// It keeps the rule's name, by which an EnvoyFilter may patch it.
fn twin(rule: &Rule, original: &Value, version: &Version, value: &str) -> Option<Value> {
    let mut twin = original.clone();
    let matches = list_field(&mut twin, &["match"])?;
    matches.resize(matches.len().max(1), Value::Null);
    for matched in matches {
        *field(matched, &["headers", ROUTE_HEADER])? = json!({ "exact": value });
    }
    let ServiceRef { name, port, subset } = &version.service;
    let mut destination = json!({ "host": name, "port": { "number": port } });
    if let Some(subset) = subset {
        *field(&mut destination, &["subset"])? = json!(subset);
    }
    let mut only = rule.model("route", &version.service)?;
    *field(&mut only, &["destination"])? = destination;
    *field(&mut twin, &["route"])? = json!([only]);
    Some(twin)
}
