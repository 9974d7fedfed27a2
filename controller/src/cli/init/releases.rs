//! Finds the Releases of a mesh's route, and writes them. The rules are read as the Envoy routes that they become, so
//! services and paths are found as for any Envoy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::{Context, ensure};
use ombre_kubernetes::names::{API_VERSION, ServiceRef, service_name};
use ombre_plan::routing::route_value;
use serde_json::{Value, json};
use xxhash_rust::xxh64::xxh64;

use super::adoption::{EDITED, activate, compile};
use super::coverage::Coverage;
use super::document::Part;
use super::mesh_route::{Backend, Match, MeshRoute, Path, Rule, Target};
use super::paths::PathMatch;
use super::policy::{DEGRADE, FirstPolicy, KEEPS_HEADERS, USERS, percent, plain};
use super::services::Service;
use crate::cli::bootstrap::Quoted;

/// The longest `NAMESPACE.NAME`: a route adds up to `.r9999`, and may have 64 characters.
const LONGEST_SERVICE: usize = 58;
const CANDIDATE: &str = "candidate";

/// The Release for the rules that split their requests alike.
pub(super) struct Release {
    pub(super) name: String,
    /// Its name in the policy.
    pub(super) service: String,
    /// The positions of its rules.
    pub(super) rules: BTreeSet<usize>,
    /// The stable version, and the candidate.
    pub(super) versions: [Version; 2],
    /// Whether the candidate is not a backend of the route yet.
    pub(super) is_candidate_new: bool,
    paths: Vec<String>,
    /// The candidate's, in thousandths of a percent.
    share: u64,
}

pub(super) struct Version {
    pub(super) service: ServiceRef,
    pub(super) cluster: String,
}

/// The Releases, and a sentence for each rule that keeps requests which none of them decides.
pub(super) fn find(
    route: &MeshRoute,
    rules: &[Rule],
) -> anyhow::Result<(Vec<Release>, Vec<String>)> {
    let matches = rules.iter().enumerate();
    let matches = matches.flat_map(|(at, rule)| rule.matches.iter().map(move |it| (at, rule, it)));
    let mut matches = Vec::from_iter(matches);
    matches.sort_by_key(|(.., it)| Reverse(it.rank));
    let envoy = as_envoy(
        matches
            .iter()
            .map(|(_, rule, it)| envoy_route(route, rule, it))
            .collect(),
    );
    let coverage = Coverage::of(&Part::root(&envoy));
    let (services, claims) = (&coverage.services, &coverage.claims);
    let table = coverage
        .routing
        .tables()
        .next()
        .context("it has no rules")?;
    let policy = FirstPolicy {
        coverage: &coverage,
        keeps_headers: false,
        warnings: &[],
    };
    let mut plan = activate(compile(&policy.to_string())?.plan);
    let missed = coverage.missed(table, &mut plan);

    let (mut members, mut left) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
    for (number, (read, (at, rule, _))) in table.routes.iter().zip(&matches).enumerate() {
        if let Some(service) = services.of_route(read) {
            members.entry(service).or_default().insert(*at);
        }
        let reason = match (&rule.target, read.path) {
            (Target::Answer, _) => continue,
            (Target::Left(reason), _) => reason.clone(),
            (_, PathMatch::Other(path)) => format!(
                "a Release cannot express its path `{path}`: match an exact path or a prefix, with its case"
            ),
            (_, path) if missed.contains_key(&number) => format!(
                "a Release cannot tell its requests for `{path}` from those of another rule: give it a path of its own, or the same backends"
            ),
            _ => continue,
        };
        left.insert((*at, format!("{}: {reason}", rule.place)));
    }
    let (mut releases, mut names) = (Vec::new(), BTreeSet::new());
    for (at, paths) in &claims.routes {
        let own = members.remove(at).unwrap_or_default();
        let backends = own
            .first()
            .and_then(|at| rules.get(*at))
            .map(Rule::backends);
        let found = services.all.get(*at).zip(backends);
        let found = found.and_then(|(service, backends)| roles(route, service, backends));
        let Some((stable, candidate, share)) = found else {
            continue;
        };
        let name = name(
            route,
            (claims.routes.len() > 1).then_some(&stable.name),
            &mut names,
        )?;
        let is_candidate_new = candidate.is_none();
        let candidate = candidate.cloned().unwrap_or_else(|| next_to(stable));
        releases.push(Release {
            service: service_name(&route.namespace, &name),
            name,
            rules: own,
            versions: [stable.clone(), candidate].map(|service| Version {
                cluster: route.cluster(&service),
                service,
            }),
            is_candidate_new,
            paths: paths.iter().map(|(path, _)| path.clone()).collect(),
            share,
        });
    }
    Ok((releases, left.into_iter().map(|(_, it)| it).collect()))
}

fn as_envoy(routes: Vec<Value>) -> Value {
    let manager = json!({
        "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "route_config": { "virtual_hosts": [{ "domains": ["*"], "routes": routes }] },
    });
    json!({ "static_resources": { "listeners": [{ "filter_chains": [{ "filters": [{ "typed_config": manager }] }] }] } })
}

fn envoy_route(route: &MeshRoute, rule: &Rule, matched: &Match) -> Value {
    let (kind, path) = match &matched.path {
        Path::Exact(path) => ("path", json!(path)),
        Path::Prefix(path) => ("prefix", json!(path)),
        Path::Segments(path) => ("path_separated_prefix", json!(path)),
        Path::Pattern(path) => ("safe_regex", json!({ "regex": path })),
    };
    let cluster = |it: &Backend| json!({ "name": route.cluster(&it.service), "weight": it.weight });
    let clusters = Vec::from_iter(rule.backends().iter().map(cluster));
    json!({
        "match": { kind: path, "headers": matched.is_conditional.then(|| json!([{}])) },
        "route": { "weighted_clusters": { "clusters": clusters } },
    })
}

/// The stable backend, the candidate if there is one, and its share.
fn roles<'b>(
    route: &MeshRoute,
    service: &Service<'_>,
    backends: &'b [Backend],
) -> Option<(&'b ServiceRef, Option<&'b ServiceRef>, u64)> {
    let mut backends = Vec::from_iter(backends.iter().map(|it| (route.cluster(&it.service), it)));
    backends.sort_by_key(|(cluster, it)| {
        let is_named_so =
            it.service.name.ends_with(CANDIDATE) || it.service.subset.as_deref() == Some(CANDIDATE);
        (
            it.weight == 0,
            is_named_so,
            cluster != service.stable.cluster,
        )
    });
    let candidate = backends.get(1);
    let version =
        candidate.and_then(|(cluster, _)| service.versions().find(|it| it.cluster == cluster));
    Some((
        &backends.first()?.1.service,
        candidate.map(|(_, it)| &it.service),
        version.map_or(0, |it| it.share),
    ))
}

/// The candidate of a route that has none.
fn next_to(stable: &ServiceRef) -> ServiceRef {
    let mut next = stable.clone();
    match &mut next.subset {
        Some(subset) => CANDIDATE.clone_into(subset),
        None => next.name = format!("{:.53}-{CANDIDATE}", stable.name),
    }
    next
}

/// The route's name, followed by the Service's if there are several Releases. A long name ends with a hash of itself.
fn name(
    route: &MeshRoute,
    service: Option<&String>,
    taken: &mut BTreeSet<String>,
) -> anyhow::Result<String> {
    let room = LONGEST_SERVICE.saturating_sub(route.namespace.len() + 1);
    let own = route.name.replace('.', "-");
    let wanted = service.map_or_else(|| own.clone(), |service| format!("{own}-{service}"));
    let numbered = (2..).map(|number| format!("{wanted}-{number}"));
    let name = [wanted.clone()]
        .into_iter()
        .chain(numbered)
        .find(|it| taken.insert(it.clone()));
    let name = name.unwrap_or_default();
    if name.len() <= room {
        return Ok(name);
    }
    ensure!(
        room >= 8,
        "metadata.namespace: its name leaves no room for that of a Release; use one of at most 49 characters"
    );
    let (kept, hash) = (room - 7, xxh64(name.as_bytes(), 0) >> 40);
    Ok(format!("{name:.kept$}-{hash:06x}"))
}

impl Release {
    /// What the twins of a version match.
    pub(super) fn route_value(&self, secret: &str, version: &Version) -> String {
        route_value(secret, &self.service, &version.cluster).concat()
    }

    pub(super) fn to_yaml(&self, route: &MeshRoute, hosts: &[String]) -> String {
        let hosts = Vec::from_iter(hosts.iter().map(|it| Quoted(it).to_string())).join(", ");
        let mut spec = "    routes:\n".to_owned();
        for (number, path) in (1..).zip(&self.paths) {
            let path = Quoted(path);
            let _ = writeln!(
                spec,
                "      - {{ name: r{number}, hosts: [{hosts}], path: {path} }}"
            );
        }
        spec += "    # Each version needs a twin of every rule of the route.\n    versions:\n";
        for (name, version) in ["stable", CANDIDATE].into_iter().zip(&self.versions) {
            let ServiceRef {
                name: service,
                port,
                subset,
            } = &version.service;
            let subset = subset
                .as_ref()
                .map(|it| format!(", subset: {}", Quoted(it)));
            let (service, subset) = (plain(service), subset.unwrap_or_default());
            let _ = writeln!(
                spec,
                "      - {{ name: {name}, service: {{ name: {service}, port: {port}{subset} }} }}"
            );
        }
        let _ = write!(spec, "    default: stable\n{USERS}");
        let rules = route.spec.to_string().to_ascii_lowercase();
        if EDITED.iter().any(|name| rules.contains(name)) {
            spec += KEEPS_HEADERS;
        }
        let weight = percent(self.share);
        let _ = write!(
            spec,
            "    rollout: {{ candidate: {CANDIDATE}, weight: {weight} }}\n{DEGRADE}"
        );
        // The shared lines are indented for a policy file.
        let spec = String::from_iter(spec.split_inclusive('\n').filter_map(|it| it.get(2..)));
        let (name, namespace) = (plain(&self.name), plain(&route.namespace));
        format!(
            "apiVersion: {API_VERSION}\nkind: Release\nmetadata: {{ name: {name}, namespace: {namespace} }}\nspec:\n{spec}"
        )
    }
}
