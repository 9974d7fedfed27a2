//! Reads the routes of a virtual host: which requests go to which clusters, and whether a policy can take that over.

use std::collections::BTreeSet;

use ombre_plan::routing::ROUTE_HEADER;
use serde_json::Value;

use super::document::{Part, is_field};
use super::paths::PathMatch;
use crate::envoys::config_dump::CONTROLLER;

/// The fields of a match that are about the path alone.
const OF_PATHS: [&str; 5] = [
    "prefix",
    "path",
    "path_separated_prefix",
    "safe_regex",
    "case_sensitive",
];

pub(super) struct Route<'v> {
    pub(super) part: Part<'v>,
    pub(super) path: PathMatch<'v>,
    /// Whether a request needs more than its path, such as a header, to take it.
    pub(super) is_conditional: bool,
    pub(super) action: Action<'v>,
}

pub(super) enum Action<'v> {
    /// Envoy answers by itself.
    Answer,
    /// It forwards in a way that a policy cannot take over, for this reason.
    Left(&'static str),
    Forward(Vec<Destination<'v>>),
}

/// One of the clusters of a route.
#[derive(Clone)]
pub(super) struct Destination<'v> {
    pub(super) cluster: &'v str,
    pub(super) weight: u64,
    /// The route whose settings its requests get.
    pub(super) route: &'v Value,
    /// Its item of `weighted_clusters`, if that has settings of its own.
    pub(super) settings: Option<&'v Value>,
}

/// What decides whether a route can be taken over, beside the route itself.
pub(super) struct Reader<'v> {
    /// The clusters that lead to Envoy's admin interface.
    admin: BTreeSet<&'v str>,
    runtime: String,
}

fn leads_to_admin(cluster: &Part<'_>, root: &Part<'_>) -> bool {
    let place = |address: Part<'_>| {
        let host = address.text("socket_address.address").unwrap_or_default();
        let is_local =
            ["localhost", "0.0.0.0", "::", "::1"].contains(&host) || host.starts_with("127.");
        let host = address
            .text("pipe.path")
            .unwrap_or(if is_local { "" } else { host });
        (host.to_owned(), address.number("socket_address.port_value"))
    };
    let endpoints = cluster.items("load_assignment.endpoints");
    let endpoints = endpoints.iter().flat_map(|it| it.items("lb_endpoints"));
    let mut places = endpoints
        .filter_map(|it| it.get("endpoint.address"))
        .map(place);
    root.get("admin.address")
        .map(place)
        .is_some_and(|admin| places.any(|it| it == admin))
}

impl<'v> Reader<'v> {
    pub(super) fn new(root: &Part<'v>, clusters: &[Part<'v>]) -> Self {
        let admin = clusters
            .iter()
            .filter(|cluster| leads_to_admin(cluster, root));
        Self {
            admin: admin.filter_map(|cluster| cluster.text("name")).collect(),
            runtime: root
                .get("layered_runtime")
                .map_or_else(String::new, |it| it.value.to_string()),
        }
    }

    pub(super) fn routes(&self, host: &Part<'v>) -> Vec<Route<'v>> {
        let is_twin = |route: &Part<'_>| {
            route
                .items("match.headers")
                .iter()
                .any(|it| it.text("name") == Some(ROUTE_HEADER))
        };
        let mut parts = host
            .items("routes")
            .into_iter()
            .filter(|it| !is_twin(it))
            .peekable();
        let mut routes = Vec::new();
        while let Some(part) = parts.next() {
            let Some(matched) = part.get("match") else {
                continue;
            };
            let pair = parts
                .peek()
                .and_then(|next| self.fraction_pair(&part, next));
            let mut conditions = matched.fields().filter(|(key, value)| {
                let is_taken = OF_PATHS.iter().any(|it| is_field(key, it))
                    || pair.is_some() && is_field(key, "runtime_fraction");
                !is_taken && value.as_array().is_none_or(|list| !list.is_empty())
            });
            let is_conditional = conditions.next().is_some();
            let action = match pair {
                Some(pair) => {
                    parts.next();
                    Action::Forward(pair)
                }
                None if matched.get("runtime_fraction").is_some()
                    && part.get("route").is_some() =>
                {
                    Action::Left("its `runtime_fraction` is not a fixed split with the next route")
                }
                None => self.action(&part),
            };
            routes.push(Route {
                path: PathMatch::of(&matched),
                part,
                is_conditional,
                action,
            });
        }
        routes
    }

    fn action(&self, route: &Part<'v>) -> Action<'v> {
        let Some(action) = route.get("route") else {
            return Action::Answer;
        };
        let entries = action.items("weighted_clusters.clusters");
        let destination = |cluster, weight, settings| Destination {
            cluster,
            weight,
            route: route.value,
            settings,
        };
        let weighted = entries.iter().map(|entry| {
            let has_settings = entry
                .fields()
                .any(|(key, _)| key != "name" && key != "weight");
            let weight = entry
                .number("weight")
                .unwrap_or_default()
                .min(u32::MAX.into());
            Some(destination(
                entry.text("name")?,
                weight,
                has_settings.then_some(entry.value),
            ))
        });
        let single = action
            .text("cluster")
            .map(|cluster| Some(destination(cluster, 1, None)));
        let found: Vec<Destination<'v>> = weighted
            .chain(single)
            .collect::<Option<_>>()
            .unwrap_or_default();
        let names = BTreeSet::from_iter(found.iter().map(|it| it.cluster));
        let is_name = |name: &&str| {
            (1..=256).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_graphic())
        };
        let has = |field: &str| action.get(&format!("weighted_clusters.{field}")).is_some();
        Action::Left(if found.iter().all(|it| it.weight == 0) {
            "it does not name its cluster"
        } else if !names.is_disjoint(&self.admin) {
            "it leads to Envoy's admin interface"
        } else if names.contains(CONTROLLER) {
            "it leads to ombre's controller"
        } else if !names.iter().all(is_name) {
            "a policy needs cluster names of at most 256 visible ASCII characters"
        } else if names.len() < found.len() {
            "it splits one cluster into subsets"
        } else if entries
            .iter()
            .any(|it| it.get("typed_per_filter_config").is_some())
        {
            "its clusters have filter settings of their own"
        } else if has("header_name") || has("use_hash_policy") {
            "it splits by a header or a hash of its own"
        } else if self.is_overridden(action.text("weighted_clusters.runtime_key_prefix")) {
            "`layered_runtime` may override its weights"
        } else {
            return Action::Forward(found);
        })
    }

    /// A route for a fraction of the requests, and the same route for the rest.
    fn fraction_pair(&self, first: &Part<'v>, next: &Part<'v>) -> Option<Vec<Destination<'v>>> {
        let fraction = first.get("match.runtime_fraction")?;
        let rest = first
            .get("match")?
            .fields()
            .filter(|(key, _)| !is_field(key, "runtime_fraction"));
        let filters = |route: &Part<'v>| route.get("typed_per_filter_config").map(|it| it.value);
        let is_same = rest.eq(next.get("match")?.fields()) && filters(first) == filters(next);
        let unit = fraction
            .get("default_value.denominator")
            .map(|it| it.value.to_string().to_ascii_uppercase());
        let all: u64 = match unit.as_deref().map(|it| it.trim_matches('"')) {
            None | Some("HUNDRED" | "0") => 100,
            Some("TEN_THOUSAND" | "1") => 10_000,
            Some(_) => 1_000_000,
        };
        let weight = fraction
            .number("default_value.numerator")
            .unwrap_or_default()
            .min(all);
        let (Action::Forward(some), Action::Forward(others)) =
            (self.action(first), self.action(next))
        else {
            return None;
        };
        let ([some], [others]) = (some.as_slice(), others.as_slice()) else {
            return None;
        };
        let is_fixed = is_same
            && some.cluster != others.cluster
            && !self.is_overridden(fraction.text("runtime_key"));
        let weighted = |(it, weight): (&Destination<'v>, u64)| Destination {
            weight,
            ..it.clone()
        };
        is_fixed.then(|| {
            [(others, all - weight), (some, weight)]
                .map(weighted)
                .into()
        })
    }

    /// Keys of the runtime may be nested, and its files are not at hand.
    fn is_overridden(&self, key: Option<&str>) -> bool {
        let first = key.and_then(|key| key.split('.').next());
        first.is_some_and(|first| {
            [first, "disk", "rtds"]
                .iter()
                .any(|it| self.runtime.contains(it))
        })
    }
}

impl Route<'_> {
    /// Its position in its virtual host, from 1.
    pub(super) fn number(&self) -> usize {
        let at = self.part.pointer.rsplit('/').next();
        at.and_then(|it| it.parse().ok())
            .map_or(1, |at: usize| at + 1)
    }
}
