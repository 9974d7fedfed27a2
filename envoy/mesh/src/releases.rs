//! Finds the Releases of a mesh's route, and writes them. The rules are read as the Envoy routes that they become, so
//! services and paths are found as for any Envoy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::ensure;
use ombre_envoy::document::Part;
use ombre_envoy::paths::PathMatch;
use ombre_envoy::placement::EDITED;
use ombre_envoy::policy::{DEGRADE, KEEPS_HEADERS, Quoted, USER_HEADER, percent, plain, users};
use ombre_envoy::routes::split;
use ombre_envoy::services::Service;
use ombre_kubernetes::names::{API_VERSION, ServiceRef, service_name};
use ombre_plan::routing::route_value;
use serde_json::{Value, json};
use xxhash_rust::xxh64::xxh64;

use crate::coverage::{Coverage, Entry};
use crate::route::{Backend, Match, MeshRoute, Path, Rule, Target};

/// The longest `NAMESPACE.NAME`: a route adds up to `.r9999`, and may have 64 characters.
const LONGEST_SERVICE: usize = 58;
const CANDIDATE: &str = "candidate";

/// The Release for the rules that split their requests alike.
pub(crate) struct Release {
    pub(crate) name: String,
    /// Its name in the policy.
    pub(crate) service: String,
    /// The positions of its rules.
    pub(crate) rules: BTreeSet<usize>,
    /// The stable version, and the candidate.
    pub(crate) versions: [Version; 2],
    /// Whether the candidate is not a backend of the route yet.
    pub(crate) is_candidate_new: bool,
    paths: Vec<String>,
    /// The candidate's, in thousandths of a percent.
    pub(crate) share: u64,
}

pub(crate) struct Version {
    pub(crate) service: ServiceRef,
    pub(crate) cluster: String,
}

/// The Releases, and a sentence for each rule that keeps requests which none of them decides.
pub(crate) fn find(
    route: &MeshRoute,
    rules: &[Rule],
) -> anyhow::Result<(Vec<Release>, Vec<String>)> {
    let matches = rules.iter().enumerate();
    let matches = matches.flat_map(|(at, rule)| rule.matches.iter().map(move |it| (at, rule, it)));
    let mut matches = Vec::from_iter(matches);
    matches.sort_by_key(|(.., it)| Reverse(it.rank));
    let envoy = Vec::from_iter(matches.iter().map(|(_, rule, matched)| {
        let clusters = rule
            .backends()
            .iter()
            .map(|backend| (route.cluster(&backend.service), u64::from(backend.weight)));
        (
            envoy_match(matched),
            Vec::from_iter(clusters),
            matched.is_conditional,
        )
    }));
    let entries = envoy.iter().map(|(matched, clusters, is_conditional)| {
        let weights = Vec::from_iter(
            clusters
                .iter()
                .map(|(cluster, weight)| (cluster.as_str(), *weight)),
        );
        let split = split(&weights);
        Entry {
            path: PathMatch::of(&Part::root(matched)),
            is_conditional: *is_conditional,
            split: (split.len() == weights.len() && split.values().any(|share| *share > 0))
                .then_some(split),
        }
    });
    let coverage = Coverage::of(entries.collect());
    let (services, claims, missed) = (&coverage.services, &coverage.claims, coverage.missed()?);

    let (mut members, mut left) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
    for (number, ((read, service), (at, rule, _))) in
        coverage.entries.iter().zip(&matches).enumerate()
    {
        if let Some(service) = *service {
            members.entry(service).or_default().insert(*at);
        }
        let reason = match (&rule.target, read.path) {
            (Target::Answer, _) => continue,
            (Target::Left(reason), _) => reason.clone(),
            (_, PathMatch::Other(path)) => format!(
                "a Release cannot express its path `{path}`: match an exact path or a prefix, with its case"
            ),
            (_, path) if missed.contains(&number) => format!(
                "a Release cannot tell its requests for `{path}` from those of another rule: give it a path of its own, or the same backends"
            ),
            _ => continue,
        };
        left.insert((*at, format!("{}: {reason}", rule.place)));
    }
    let (mut releases, mut names) = (Vec::new(), BTreeSet::new());
    for (at, paths) in claims {
        let own = members.remove(at).unwrap_or_default();
        let backends = own
            .first()
            .and_then(|at| rules.get(*at))
            .map(Rule::backends);
        let found = services.get(*at).zip(backends);
        let found = found.and_then(|(service, backends)| roles(route, service, backends));
        let Some((stable, candidate, share)) = found else {
            continue;
        };
        let name = name(
            route,
            (claims.len() > 1).then_some(&stable.name),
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
            paths: paths.clone(),
            share,
        });
    }
    Ok((releases, left.into_iter().map(|(_, it)| it).collect()))
}

fn envoy_match(matched: &Match) -> Value {
    let (kind, path) = match &matched.path {
        Path::Exact(path) => ("path", json!(path)),
        Path::Prefix(path) => ("prefix", json!(path)),
        Path::Segments(path) => ("path_separated_prefix", json!(path)),
        Path::Pattern(path) => ("safe_regex", json!({ "regex": path })),
    };
    json!({ kind: path })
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
    pub(crate) fn route_value(&self, secret: &str, version: &Version) -> String {
        route_value(secret, &self.service, &version.cluster).concat()
    }

    pub(crate) fn to_yaml(&self, route: &MeshRoute, hosts: &[String]) -> String {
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
        let _ = write!(spec, "    default: stable\n{}", users(&[USER_HEADER]));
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
