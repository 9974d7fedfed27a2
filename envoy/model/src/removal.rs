//! Takes ombre out of a configuration. Every route that followed the filter then leads to the stable cluster of its API
//! version.

use ombre_language::policy::ServiceApis;
use ombre_plan::routing::ROUTE_HEADER;

use crate::adjustments;
use crate::document::Part;
use crate::edits::Edit;
use crate::filters::GRPC_STATS;
use crate::marks::{Mark, apis_of, clusters_of};
use crate::model::{Model, Table};
use crate::rescue;
use crate::routes::Route;
use crate::specifier::Specifier;
use crate::target::{Target, owner};
use crate::unmanaged;
use crate::version_path::path_version;

/// Why ombre cannot be taken out.
#[derive(Debug, thiserror::Error)]
pub enum RemovalError {
    /// One route has the requests of several services.
    #[error(
        "{0} serves several services, which only ombre tells apart: give each service a route of its own first"
    )]
    Shared(String),
    /// Nothing names the cluster of a route.
    #[error("{0} has no default cluster, and the policy names none: pass the policy with --policy")]
    NoCluster(String),
    /// Envoy lacks the stable cluster.
    #[error(
        "{place} has to lead to `{cluster}`, which is currently stable but is not in the configuration: add that cluster"
    )]
    Missing {
        /// The route.
        place: String,
        /// The stable cluster.
        cluster: String,
    },
}

pub(crate) fn edits(
    model: &Model<'_>,
    (targets, apis): (&[Target], &[ServiceApis]),
) -> Result<Vec<Edit>, RemovalError> {
    let mut edits = Vec::new();
    for table in &model.tables {
        for (host, route) in table.routes() {
            let Some(specifier) = table.specifier_of(route) else {
                continue;
            };
            let place = table.place_of(host, route);
            edits.extend(Mark::remove(&route.part));
            let cluster = match asked_cluster(table, route, targets, apis) {
                Some(cluster) => cluster,
                None => stable(specifier, targets, &place)?,
            };
            if !model.may_have(cluster) {
                let cluster = cluster.to_owned();
                return Err(RemovalError::Missing { place, cluster });
            }
            edits.extend(route.lead_to("cluster", cluster));
        }
        let plugins = table
            .specifiers
            .iter()
            .filter(|specifier| !specifier.is_inline);
        let plugins = Vec::from_iter(plugins.map(|specifier| specifier.part.clone()));
        edits.extend(Edit::remove_from(
            &table.part,
            "cluster_specifier_plugins",
            &plugins,
        ));
        for level in table.part.descendants() {
            edits.extend(remove_items(&level, "request_headers_to_remove", |name| {
                name.value == ROUTE_HEADER
            }));
            let overrides = level.entries("typed_per_filter_config").into_iter();
            let own = Vec::from_iter(
                overrides
                    .filter_map(|(name, config)| (name == model.filter_name).then_some(config)),
            );
            edits.extend(Edit::remove_from(&level, "typed_per_filter_config", &own));
            if own.iter().any(unmanaged::is_mark) {
                edits.extend(unmanaged::forward_tokens(&level));
            }
        }
    }
    for manager in &model.managers {
        let filters = manager.chains.iter().flat_map(|chain| chain.own_filters());
        let all = manager.chains.iter().flat_map(|chain| &chain.filters);
        let filters = filters.chain(all.filter(|filter| filter.name == GRPC_STATS));
        edits.extend(filters.map(|filter| Edit::remove(&filter.part)));
        let is_guard = |extension: &Part<'_>| extension.text("name") == Some("ombre_guard");
        let guards = remove_items(&manager.part, "early_header_mutation_extensions", is_guard);
        edits.extend(guards);
    }
    edits.extend(poller(model).into_iter().flatten());
    let rescues = model
        .clusters
        .iter()
        .filter(|(name, _)| rescue::is_own(name));
    edits.extend(rescues.map(|(_, cluster)| Edit::remove(cluster)));
    edits.extend(adjustments::undo(model));
    edits.extend(controller(model));
    Ok(edits)
}

/// The cluster of the API version that all requests of a route ask for: by its mark, or by the version in its path.
fn asked_cluster<'c>(
    table: &Table<'c>,
    route: &Route<'c>,
    targets: &[Target],
    all: &'c [ServiceApis],
) -> Option<&'c str> {
    let specifier = table.specifier_of(route);
    let marked = specifier.and_then(|it| it.api());
    let target = clusters_of(table, route).find_map(|it| owner(targets, it));
    let apis = target.and_then(|it| apis_of(all, &it.name));
    let in_path =
        || path_version(&route.path.to_string()).filter(|_| apis.is_some_and(|it| it.reads_path));
    let api = marked.or_else(in_path).and_then(|it| apis?.api(it));
    let stable = api.map(|it| it.stable.as_str());
    stable.or_else(|| marked.and(specifier?.fallback))
}

/// A sentence for each API version whose clients no route of the result can keep.
pub(crate) fn lost_versions(plain: &Model<'_>, all: &[ServiceApis]) -> Vec<String> {
    let routes = plain.tables.iter().flat_map(Table::routes);
    let routed = Vec::from_iter(routes.flat_map(|(_, it)| it.action.split().into_keys()));
    let mut found = Vec::new();
    for apis in all {
        let Some((default, others)) = apis.apis.split_first() else {
            continue;
        };
        let (service, reached) = (&apis.service, &default.stable);
        for api in others.iter().filter(|it| plain.may_have(&it.stable)) {
            let (number, cluster) = (api.number.short(), &api.stable);
            if !routed.contains(&cluster.as_str()) {
                found.push(format!(
                    "no route leads to {number} of {service}, so its clients get `{reached}` from now on: to keep them, add a route to `{cluster}` that matches their requests, and keep that cluster"
                ));
            } else if apis.marks.is_none() {
                found.push(format!(
                    "only routes with {number} in their path still lead to `{cluster}`: clients that ask for it in another way get `{reached}` from now on"
                ));
            }
        }
    }
    found
}

/// The stable cluster of a specifier's service, or else its fallback.
fn stable<'c>(
    specifier: &Specifier<'c>,
    targets: &'c [Target],
    place: &str,
) -> Result<&'c str, RemovalError> {
    let named = targets.iter().find(|target| target.name == specifier.name);
    let own = named.or_else(|| owner(targets, specifier.fallback?));
    let keys = specifier.keys.iter();
    let mut owners = keys.filter_map(|key| owner(targets, key.cluster));
    if named.is_none() && owners.any(|target| Some(target) != own) {
        return Err(RemovalError::Shared(place.to_owned()));
    }
    own.map(|target| target.stable.as_str())
        .or(specifier.fallback)
        .ok_or_else(|| RemovalError::NoCluster(place.to_owned()))
}

fn remove_items(map: &Part<'_>, list: &str, is_removed: impl Fn(&Part<'_>) -> bool) -> Vec<Edit> {
    let items = Vec::from_iter(map.items(list).into_iter().filter(is_removed));
    // A single item is the whole field.
    let is_single = map.get(list).is_some_and(|field| !field.value.is_array());
    if is_single {
        items.iter().map(Edit::remove).collect()
    } else {
        Edit::remove_from(map, list, &items)
    }
}

fn poller(model: &Model<'_>) -> Option<Vec<Edit>> {
    let own = &model.poller.as_ref()?.part;
    Some(remove_items(
        &model.bootstrap,
        "bootstrap_extensions",
        |extension| extension.pointer == own.pointer,
    ))
}

/// Removes the controller's cluster, and the statistics sinks that send to it.
fn controller(model: &Model<'_>) -> Vec<Edit> {
    let name = model.controller_name();
    let is_sink = |sink: &Part<'_>| {
        sink.descendants()
            .iter()
            .any(|map| map.text("cluster_name") == Some(&name))
    };
    let mut edits = remove_items(&model.bootstrap, "stats_sinks", is_sink);
    let routes = model.tables.iter().flat_map(Table::routes);
    let is_routed = routes
        .into_iter()
        .any(|(_, route)| route.action.split().contains_key(name.as_str()));
    let Some(cluster) = model.controller().filter(|_| !is_routed) else {
        return edits;
    };
    edits.push(Edit::remove(cluster));
    let lists = model
        .bootstrap
        .get("static_resources.clusters")
        .filter(|list| list.value.is_array());
    let resources = model
        .bootstrap
        .get("static_resources")
        .filter(|_| model.bootstrap.has("dynamic_resources"));
    edits.extend(lists.iter().chain(&resources).map(Edit::prune));
    edits
}
