//! Finds the routes that an earlier run of `ombre init` adopted, and that a new result leaves to Envoy.

use std::mem;

use ombre_plan::routing::ROUTE_HEADER;
use serde_json::{Map, Value};

use crate::api_version::ApiVersion;
use crate::changes::table_obstacle;
use crate::configuration::Configuration;
use crate::flags::Flags;
use crate::marks::clusters_of;
use crate::model::Model;
use crate::routes::Action;

/// A route that forwards requests.
struct RouteSummary<'v> {
    place: String,
    /// Its listener, its domains and its match. Its number changes with every route before it.
    identity: (String, Vec<&'v str>, Option<Map<String, Value>>),
    /// Its own clusters, or the fallback of its specifier.
    clusters: Vec<&'v str>,
    is_adopted: bool,
    /// Whether no route of its table can be adopted.
    is_blocked: bool,
}

/// The places of those routes in `result`. A route that the operator has deleted is not among them. The remembered flags
/// stand in for an `earlier` output that is missing, as in a fresh checkout.
pub fn routes(
    earlier: Option<&Configuration>,
    result: &Configuration,
    flags: &Flags,
) -> Vec<String> {
    let (before, after) = (
        earlier.map(summaries).unwrap_or_default(),
        summaries(result),
    );
    let versions = ApiVersion::all(flags).unwrap_or_default();
    let homes = Vec::from_iter(flags.homes().chain(versions.iter().map(|it| it.home)));
    // A route whose match was edited is recognized by its cluster.
    let is_gone = |old: &&RouteSummary<'_>| {
        old.is_adopted && after.iter().all(|new| new.identity != old.identity)
    };
    let orphaned = Vec::from_iter(
        before
            .iter()
            .filter(is_gone)
            .flat_map(|it| it.clusters.clone()),
    );
    let was_adopted = |new: &&RouteSummary<'_>| {
        let leads_to = |clusters: &[&str]| new.clusters.iter().any(|it| clusters.contains(it));
        let mut same = before
            .iter()
            .filter(|old| old.identity == new.identity)
            .peekable();
        match same.peek() {
            Some(_) => same.all(|old| old.is_adopted),
            None if earlier.is_some() => leads_to(&orphaned),
            None => new.is_blocked && leads_to(&homes),
        }
    };
    let left = after.iter().filter(|it| !it.is_adopted);
    left.filter(was_adopted)
        .map(|it| it.place.clone())
        .collect()
}

fn summaries(configuration: &Configuration) -> Vec<RouteSummary<'_>> {
    let model = Model::of(configuration);
    let mut found = Vec::new();
    for table in &model.tables {
        let is_blocked = table_obstacle(&model, table).is_some();
        let mut follows_twin = false;
        for (host, route) in table
            .routes()
            .filter(|(_, it)| !matches!(it.action, Action::Answer))
        {
            // In an output of 0.7.0, a route is adopted if it follows its twin, which matches the filter's header.
            let headers = route.part.items("match.headers");
            if headers
                .iter()
                .any(|it| it.text("name") == Some(ROUTE_HEADER))
            {
                follows_twin = true;
                continue;
            }
            let has_twin = mem::take(&mut follows_twin);
            let matched = route.part.get("match").map(|it| it.without(&[]));
            found.push(RouteSummary {
                place: table.place_of(host, route),
                identity: (table.place.clone(), host.domains.clone(), matched),
                clusters: clusters_of(table, route).collect(),
                is_adopted: (has_twin || table.follows_filter(route)) && !route.is_exempt,
                is_blocked,
            });
        }
    }
    found
}
