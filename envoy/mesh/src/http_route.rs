//! Reads Gateway API's HTTPRoute, and adds twins. They go to the end: precedence does not depend on the order, and Envoy
//! Gateway names clusters by the position of their rule, so that a rule that moves would use another's endpoints for a moment.

use std::num::NonZeroU16;

use anyhow::{Context, ensure};
use ombre_kubernetes::names::ServiceRef;
use ombre_plan::routing::{BACKEND_HEADER, ROUTE_HEADER};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::manifest::{self, append, field, items, list_field, text};
use crate::releases::{Release, Version};
use crate::route::{Backend, Match, MeshRoute, Path, Rule, Target};

pub(crate) const RULES: &str = "rules";
/// The most rules of a route, filters of a rule, and headers of a match or a filter.
const MOST: usize = 16;
const MOST_MATCHES: usize = 128;
const LONGEST_NAME: usize = 253;
/// The value of [`BACKEND_HEADER`] on a rule that leads to no version.
const NO_VERSION: &str = "none";

#[derive(Default, Deserialize)]
#[serde(default, expecting = "a match")]
struct RawMatch {
    path: RawPath,
    #[serde(flatten)]
    conditions: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(
    default,
    deny_unknown_fields,
    expecting = "`path: { type: .., value: .. }`"
)]
struct RawPath {
    r#type: PathType,
    value: Option<String>,
}

/// From the lowest precedence to the highest.
#[derive(Clone, Copy, Default, Deserialize)]
enum PathType {
    #[default]
    PathPrefix,
    RegularExpression,
    Exact,
}

#[derive(Deserialize)]
#[serde(expecting = "a map with `name` and `port`")]
struct BackendRef {
    group: Option<String>,
    kind: Option<String>,
    namespace: Option<String>,
    name: String,
    port: Option<NonZeroU16>,
    weight: Option<u32>,
}

pub(crate) fn rules(route: &MeshRoute) -> anyhow::Result<Vec<Rule>> {
    route.rules(RULES, |rule, place| {
        let mut matches: Vec<RawMatch> = manifest::list(rule, place, "matches")?;
        matches.resize_with(matches.len().max(1), RawMatch::default);
        let backends: Vec<BackendRef> = manifest::list(rule, place, "backendRefs")?;
        Ok((
            matches.into_iter().map(Match::from).collect(),
            Target::of(backends.into_iter().map(|it| backend(route, it))),
        ))
    })
}

impl From<RawMatch> for Match {
    fn from(raw: RawMatch) -> Self {
        let value = raw.path.value.unwrap_or_else(|| "/".to_owned());
        let is_conditional = raw.conditions.values().any(|it| *it != json!([]));
        let rank = (raw.path.r#type as u8, value.len(), is_conditional);
        let path = match raw.path.r#type {
            PathType::PathPrefix if value == "/" => Path::Prefix(value),
            PathType::PathPrefix => Path::Segments(value.trim_end_matches('/').to_owned()),
            PathType::RegularExpression => Path::Pattern(value),
            PathType::Exact => Path::Exact(value),
        };
        Self {
            path,
            is_conditional,
            rank,
        }
    }
}

fn backend(route: &MeshRoute, backend: BackendRef) -> Result<Backend, String> {
    let (name, namespace) = (backend.name, &route.namespace);
    let is_own = backend.group.is_none_or(|it| it.is_empty())
        && backend.kind.is_none_or(|it| it == "Service")
        && backend.namespace.is_none_or(|it| it == *namespace);
    if !is_own {
        return Err(format!(
            "`{name}` is not a Service in the namespace `{namespace}`: route to a Service, in an HTTPRoute of its namespace"
        ));
    }
    let Some(port) = backend.port else {
        return Err(format!("its backend `{name}` has no port: add `port`"));
    };
    Ok(Backend {
        service: ServiceRef {
            name,
            port: port.get(),
            subset: None,
        },
        weight: backend.weight.unwrap_or(1),
    })
}

/// All rules, with their twins.
pub(crate) fn with_twins(
    route: &MeshRoute,
    rules: &[Rule],
    releases: &[Release],
    secret: &str,
) -> anyhow::Result<Vec<Value>> {
    let (mut all, mut twins) = (Vec::new(), Vec::new());
    for (at, rule) in rules.iter().enumerate() {
        let is_own = |release: &Release| release.rules.contains(&at);
        let original = original(route, rule, releases.iter().any(is_own));
        let original = original.with_context(|| rule.malformed())?;
        let wanted = releases
            .iter()
            .filter(|it| is_own(it) || is_outranked(at, rule, rules, it));
        let versions = wanted.flat_map(|it| it.versions.iter().map(move |version| (it, version)));
        for (number, (release, version)) in (1..).zip(versions) {
            let twin = copy(&original, number, &release.route_value(secret, version));
            let twin = match is_own(release) {
                true => twin.and_then(|it| lead_to(it, rule, version)),
                false => twin,
            };
            let twin = twin.with_context(|| rule.malformed())?;
            check_lists(&twin, rule)?;
            twins.push(twin);
        }
        check_lists(&original, rule)?;
        all.push(original);
    }
    all.extend(twins);
    let matches: usize = all
        .iter()
        .map(|it| items(it, "/matches").len().max(1))
        .sum();
    ensure!(
        all.len() <= MOST && matches <= MOST_MATCHES,
        "spec.rules: with twins it has {} rules and {matches} matches, and an HTTPRoute may have {MOST} and {MOST_MATCHES}: split the route, or choose rules with --service",
        all.len()
    );
    Ok(all)
}

/// Of rules with one path, the one with most headers wins. So a twin of the Release could take the requests of this rule,
/// unless that has copies with the same header.
fn is_outranked(at: usize, rule: &Rule, rules: &[Rule], release: &Release) -> bool {
    // An HTTPRouteFilter may match cookies.
    let has_extension = |it: &Value| text(it, "/type") == Some("ExtensionRef");
    let is_extended = items(&rule.value, "/filters").iter().any(has_extension);
    let overlaps = |own: &Match, other: &Match| match (&own.path, &other.path) {
        (Path::Pattern(own), Path::Pattern(other)) => own.len() == other.len(),
        (own, other) => own == other,
    };
    let twinned = release
        .rules
        .iter()
        .filter_map(|at| Some((*at, rules.get(*at)?)));
    let mut others = twinned.flat_map(|(at, rule)| rule.matches.iter().map(move |it| (at, it)));
    others.any(|(other_at, other)| {
        let wins = |own: &Match| own.is_conditional || is_extended || at < other_at;
        rule.matches
            .iter()
            .any(|own| overlaps(own, other) && wins(own))
    })
}

/// A rule that forwards removes the secret, and names its backend.
fn original(route: &MeshRoute, rule: &Rule, has_twins: bool) -> Option<Value> {
    let mut original = rule.value.clone();
    if matches!(rule.target, Target::Answer) {
        return Some(original);
    }
    let modifier = filter(
        &mut original,
        "RequestHeaderModifier",
        "requestHeaderModifier",
    )?;
    append(modifier, &["remove"], json!(ROUTE_HEADER))?;
    match Vec::from_iter(rule.backends().iter().filter(|it| it.weight > 0)).as_slice() {
        _ if !has_twins => name_backend(&mut original, NO_VERSION)?,
        [only] => name_backend(&mut original, &route.cluster(&only.service))?,
        _ => {}
    }
    Some(original)
}

/// The same rule for requests with this value of [`ROUTE_HEADER`].
fn copy(original: &Value, number: u32, value: &str) -> Option<Value> {
    let mut copy = original.clone();
    if let Some(Value::String(name)) = copy.get_mut("name") {
        let suffix = format!("-twin-{number}");
        *name = name
            .chars()
            .take(LONGEST_NAME - suffix.len())
            .collect::<String>()
            + &suffix;
    }
    let matches = list_field(&mut copy, &["matches"])?;
    let any = json!({ "path": { "type": "PathPrefix", "value": "/" } });
    matches.resize(matches.len().max(1), any);
    for matched in matches {
        append(
            matched,
            &["headers"],
            json!({ "name": ROUTE_HEADER, "value": value }),
        )?;
    }
    Some(copy)
}

fn lead_to(mut twin: Value, rule: &Rule, version: &Version) -> Option<Value> {
    let mut only = rule.model("backendRefs", &version.service)?;
    *field(&mut only, &["name"])? = json!(version.service.name);
    *field(&mut only, &["port"])? = json!(version.service.port);
    *field(&mut twin, &["backendRefs"])? = json!([only]);
    name_backend(&mut twin, &version.cluster)?;
    Some(twin)
}

fn name_backend(rule: &mut Value, cluster: &str) -> Option<()> {
    let modifier = filter(rule, "ResponseHeaderModifier", "responseHeaderModifier")?;
    let headers = list_field(modifier, &["set"])?;
    headers.retain(|it| text(it, "/name") != Some(BACKEND_HEADER));
    headers.push(json!({ "name": BACKEND_HEADER, "value": cluster }));
    Some(())
}

/// The settings of a rule's filter of this type. It may have only one.
fn filter<'r>(rule: &'r mut Value, kind: &str, settings: &str) -> Option<&'r mut Value> {
    let is_wanted = |filter: &Value| text(filter, "/type") == Some(kind);
    let filters = list_field(rule, &["filters"])?;
    if !filters.iter().any(is_wanted) {
        filters.push(json!({ "type": kind }));
    }
    field(filters.iter_mut().find(|it| is_wanted(it))?, &[settings])
}

fn check_lists(extended: &Value, rule: &Rule) -> anyhow::Result<()> {
    let filters = items(extended, "/filters");
    let edits = [
        "/requestHeaderModifier/remove",
        "/responseHeaderModifier/set",
    ];
    let edits = filters
        .iter()
        .flat_map(|it| edits.map(|list| items(it, list)));
    let headers = items(extended, "/matches")
        .iter()
        .map(|it| items(it, "/headers"));
    ensure!(
        edits
            .chain(headers)
            .chain([filters])
            .all(|it| it.len() <= MOST),
        "{}: with ombre's items one of its lists of filters or headers has more than {MOST}: shorten it",
        rule.place
    );
    Ok(())
}
