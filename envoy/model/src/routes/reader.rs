//! Reads routes, and finds what keeps a release from taking one over.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Destination, Route};
use crate::document::{Part, is_field};
use crate::paths::PathMatch;
use crate::unmanaged::is_mark;

/// The fields of a match that are about the path alone.
const OF_PATHS: [&str; 6] = [
    "prefix",
    "path",
    "path_separated_prefix",
    "safe_regex",
    "path_match_policy",
    "case_sensitive",
];

/// What decides whether a route can be taken over, beside the route itself.
pub(crate) struct Reader<'v> {
    /// The clusters that are no service, each with the reason.
    reserved: BTreeMap<String, &'static str>,
    runtime: String,
    filter_name: &'v str,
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

/// Whether the request names the upstream host.
fn is_forward_proxy(cluster: &Part<'_>) -> bool {
    let kind = cluster
        .text("cluster_type.typed_config.@type")
        .unwrap_or_default();
    kind.contains("dynamic_forward_proxy")
        || cluster
            .text("type")
            .is_some_and(|kind| kind.eq_ignore_ascii_case("ORIGINAL_DST"))
}

impl<'v> Reader<'v> {
    pub(crate) fn new(
        root: &Part<'v>,
        clusters: &BTreeMap<&'v str, Part<'v>>,
        controller: String,
        filter_name: &'v str,
    ) -> Self {
        let mut reserved = BTreeMap::from([(controller, "it leads to ombre's controller")]);
        for (name, cluster) in clusters {
            if leads_to_admin(cluster, root) {
                reserved.insert((*name).to_owned(), "it leads to Envoy's admin interface");
            } else if is_forward_proxy(cluster) {
                reserved.insert(
                    (*name).to_owned(),
                    "it leads to whichever host the request names",
                );
            }
        }
        let runtime = root
            .get("layered_runtime")
            .map(|layers| layers.value.to_string());
        Self {
            reserved,
            runtime: runtime.unwrap_or_default(),
            filter_name,
        }
    }

    pub(crate) fn routes(&self, table: &Part<'v>, host: &Part<'v>) -> Vec<Route<'v>> {
        let mut routes = self.list(host.items("routes"));
        for part in host.get("matcher").iter().flat_map(Part::descendants) {
            match part.typed() {
                (url, route) if url.ends_with(".v3.Route") => routes.extend(self.list(vec![route])),
                (url, list) if url.ends_with(".v3.RouteList") => {
                    routes.extend(self.list(list.items("routes")))
                }
                _ => {}
            }
        }
        for (number, route) in (1..).zip(&mut routes) {
            if host.has("matcher") {
                (route.number, route.is_conditional) = (number, true);
            }
            let levels =
                [&route.part, host, table].map(|level| level.entries("typed_per_filter_config"));
            let own = levels
                .iter()
                .flatten()
                .find(|(name, _)| *name == self.filter_name);
            route.is_exempt = own.is_some_and(|(_, config)| {
                config.flag("disabled") == Some(true) && !is_mark(config)
            });
        }
        routes
    }

    fn list(&self, parts: Vec<Part<'v>>) -> Vec<Route<'v>> {
        let mut routes = Vec::<Route<'v>>::new();
        for (number, part) in (1..).zip(parts) {
            routes.extend(self.route(part, number));
            if let [.., first, rest] = routes.as_mut_slice()
                && let Some(pair) = self.fraction_pair(first, rest)
            {
                (rest.fraction, rest.action) = (Some(first.part.clone()), Action::Forward(pair));
                routes.swap_remove(routes.len() - 2);
            }
        }
        routes
    }

    fn route(&self, part: Part<'v>, number: usize) -> Option<Route<'v>> {
        let (matched, action) = (part.get("match")?, action(&part));
        let is_condition =
            |name: &str| !OF_PATHS.iter().any(|path| is_field(name, path)) && matched.has(name);
        Some(Route {
            fraction: None,
            number,
            path: PathMatch::of(&matched),
            is_conditional: matched.fields().any(|(name, _)| is_condition(name)),
            obstacle: self.obstacle(&part, &action),
            action,
            is_exempt: false,
            part,
        })
    }

    fn obstacle(&self, route: &Part<'v>, action: &Action<'v>) -> Option<&'static str> {
        let found = match action {
            Action::Forward(found) => found,
            Action::Answer => return None,
            Action::Specifier(_) => {
                return Some("a cluster specifier of its own chooses the cluster");
            }
            Action::Other => return Some("it does not name its cluster"),
        };
        let names = BTreeSet::from_iter(found.iter().map(|to| to.cluster));
        let is_name = |name: &&str| {
            (1..=256).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let has = |field: &str| route.has(&format!("route.weighted_clusters.{field}"));
        let mut settings = found.iter().filter_map(|to| to.settings.as_ref());
        Some(
            if let Some(reason) = names.iter().find_map(|name| self.reserved.get(*name)) {
                reason
            } else if !names.iter().all(is_name) {
                "a policy needs cluster names of at most 256 visible ASCII characters"
            } else if names.len() < found.len() {
                "it splits one cluster into subsets"
            } else if route.has("route.metadata_match")
                || settings.clone().any(|entry| entry.has("metadata_match"))
            {
                "its `metadata_match` picks some hosts of a cluster, which a release would bypass"
            } else if self.is_switched(route) {
                "`layered_runtime` may override its `runtime_fraction`"
            } else if settings
                .clone()
                .any(|entry| entry.has("typed_per_filter_config"))
            {
                "its clusters have filter settings of their own"
            } else if has("header_name") || has("use_hash_policy") {
                "it splits by a header or a hash of its own"
            } else if self.is_overridden(route.text("route.weighted_clusters.runtime_key_prefix")) {
                "`layered_runtime` may override its weights"
            } else if settings.next().is_some() {
                "its weighted clusters have settings of their own, which one route for all versions cannot keep"
            } else {
                return None;
            },
        )
    }

    /// A route for a fraction of the requests, and the same route for the rest.
    fn fraction_pair(&self, first: &Route<'v>, rest: &Route<'v>) -> Option<Vec<Destination<'v>>> {
        let fraction = first.part.get("match.runtime_fraction")?;
        let settings = |route: &Part<'v>| {
            let matched = route.get("match")?.without(&["runtime_fraction"]);
            let action = route.get("route").filter(|action| action.has("cluster"))?;
            Some([
                matched,
                action.without(&["cluster"]),
                route.without(&["name", "match", "route"]),
            ])
        };
        let ([some], [others]) = (first.action.destinations(), rest.action.destinations()) else {
            return None;
        };
        let is_fixed = settings(&first.part)? == settings(&rest.part)?
            && rest.obstacle.is_none()
            && !rest.part.has("match.runtime_fraction")
            && some.cluster != others.cluster
            && !self.reserved.contains_key(some.cluster)
            && !self.is_switched(&first.part);
        let unit = fraction
            .get("default_value.denominator")
            .map(|unit| unit.value.to_string().to_ascii_uppercase());
        let all: u64 = match unit.as_deref().map(|unit| unit.trim_matches('"')) {
            None | Some("HUNDRED" | "0") => 100,
            Some("TEN_THOUSAND" | "1") => 10_000,
            Some(_) => 1_000_000,
        };
        let weight = fraction
            .number("default_value.numerator")
            .unwrap_or_default()
            .min(all);
        let weighted = |to: &Destination<'v>, weight| Destination {
            weight,
            ..to.clone()
        };
        is_fixed.then(|| vec![weighted(others, all - weight), weighted(some, weight)])
    }

    /// With an admin layer, an operator can set the key of a fraction at any time.
    fn is_switched(&self, route: &Part<'v>) -> bool {
        let Some(fraction) = route.get("match.runtime_fraction") else {
            return false;
        };
        let key = fraction.text("runtime_key");
        self.is_overridden(key) || key.is_some() && self.runtime.contains("admin")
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

fn action<'v>(route: &Part<'v>) -> Action<'v> {
    let Some(action) = route.get("route") else {
        return Action::Answer;
    };
    let inline = action.text("inline_cluster_specifier_plugin.extension.name");
    if let Some(name) = action.text("cluster_specifier_plugin").or(inline) {
        return Action::Specifier(name);
    }
    let weighted = action
        .items("weighted_clusters.clusters")
        .into_iter()
        .map(|entry| {
            Some(Destination {
                cluster: entry.text("name")?,
                weight: entry
                    .number("weight")
                    .unwrap_or_default()
                    .min(u32::MAX.into()),
                settings: (!entry.without(&["name", "weight"]).is_empty()).then_some(entry),
            })
        });
    let single = action.text("cluster").map(|cluster| {
        Some(Destination {
            cluster,
            weight: 1,
            settings: None,
        })
    });
    let found: Option<Vec<_>> = weighted.chain(single).collect();
    found
        .filter(|found| found.iter().any(|to| to.weight > 0))
        .map_or(Action::Other, Action::Forward)
}
