//! The EnvoyFilter that puts a cluster specifier on the adopted rules of one route. It stands beside the plugin, and finds
//! a rule by its name alone: that ends with the route's, so no rule of another route has it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail};
use ombre_kubernetes::binding::Binding;
use ombre_plan::routing::{ROUTE_HEADER, route_value};
use serde_json::{Value, json};

use super::plugin::{controller_of, covering, namespace_of, secret_of};
use super::specifier::SpecifierKind;
use super::{Scope, references};
use crate::catalog::{ENVOY_FILTER, SERVICE, VIRTUAL_SERVICE};
use crate::claim::{Claim, Leg};
use crate::manifest::{described, items, list_field, new_object, text};
use crate::outcome::{File, Outcome};
use crate::route::{DEFAULT_RULE, Route, RouteKind};
use crate::setup::{NAME, Setup, is_external};

const SIDECAR: &str = "SIDECAR_OUTBOUND";
const GATEWAY: &str = "GATEWAY";
const PATCHES: &str = "/spec/configPatches";
const RULE: &str = "/match/routeConfiguration/vhost/route/name";
const SPECIFIER: &str = "/patch/value/route/inline_cluster_specifier_plugin/extension";
const REPLACES: &str = "/patch/value/metadata/filter_metadata/ombre/replaces";
const LONGEST_NAME: usize = 253;

/// The plugin for each namespace and context in which a route needs patches.
type Homes<'p> = BTreeMap<(String, &'static str), &'p Value>;

/// The EnvoyFilters of one route, by namespace.
pub(crate) struct Filters {
    name: String,
    pub(crate) objects: BTreeMap<String, Value>,
    /// Whether patches were removed or added, even if the same ones.
    is_touched: bool,
}

pub(crate) fn filter_name(route: &Route) -> String {
    format!("{NAME}.{}", route.id())
}

/// What the names of a route's adopted rules end with.
pub(crate) fn suffix(route: &Route) -> String {
    format!(".{}", route.id())
}

/// The service of each patch that `init` has written into an EnvoyFilter.
pub(crate) fn services(filter: &Value) -> impl Iterator<Item = &str> {
    items(filter, PATCHES).iter().filter_map(service_of)
}

fn service_of(patch: &Value) -> Option<&str> {
    text(patch.pointer(SPECIFIER)?, "/name")?.strip_prefix("ombre/")
}

impl Filters {
    pub(crate) fn of(route: &Route, setup: &Setup<'_>) -> Self {
        Self::named(filter_name(route), setup)
    }

    pub(crate) fn named(name: String, setup: &Setup<'_>) -> Self {
        let found = setup.catalog.named(ENVOY_FILTER, &name).into_iter();
        let objects = found
            .map(|filter| (namespace_of(filter).to_owned(), filter.clone()))
            .collect();
        Self {
            name,
            objects,
            is_touched: false,
        }
    }

    /// Whether a rule was patched while it led to this cluster.
    pub(crate) fn has(&self, rule: &str, cluster: &str) -> bool {
        let mut patches = self
            .objects
            .values()
            .flat_map(|filter| items(filter, PATCHES));
        patches.any(|patch| {
            text(patch, REPLACES) == Some(cluster)
                && text(patch, RULE).is_some_and(|name| name.starts_with(rule))
        })
    }

    /// Removes the patches of the services that `is_removed` accepts.
    pub(crate) fn remove(&mut self, is_removed: impl Fn(&str) -> bool) {
        for filter in self.objects.values_mut() {
            self.is_touched |= services(filter).any(&is_removed);
            if let Some(Value::Array(patches)) = filter.pointer_mut(PATCHES) {
                patches.retain(|patch| !service_of(patch).is_some_and(&is_removed));
            }
        }
    }

    /// Keeps those that have changed, and deletes the empty ones. `route` is theirs, if it is known.
    pub(crate) fn finish(
        self,
        route: Option<&Route>,
        plugins: &[Value],
        setup: &Setup<'_>,
        outcome: &mut Outcome,
    ) {
        if !self.is_touched {
            return;
        }
        let (name, catalog) = (&self.name, setup.catalog);
        let stem = route.map_or_else(|| name.replacen("ombre.", "", 1), Route::stem);
        let mut referenced = BTreeSet::new();
        for (namespace, mut filter) in self.objects {
            let original = catalog.find(ENVOY_FILTER, &namespace, name);
            match filter.pointer_mut(PATCHES).and_then(Value::as_array_mut) {
                Some(patches) if !patches.is_empty() => {
                    patches.sort_by_cached_key(|patch| patch.get("match").map(Value::to_string));
                }
                _ => {
                    outcome.deleted.extend(original.cloned());
                    continue;
                }
            }
            let clusters = gateway_clusters(&filter, plugins);
            references::annotate(&mut filter, &clusters);
            referenced.extend(clusters);
            outcome.write(File::Patch(stem.clone()), original, filter);
        }
        if referenced.is_empty() {
            outcome
                .deleted
                .extend(catalog.named(VIRTUAL_SERVICE, name).into_iter().cloned());
        } else if let Some(route) = route {
            references::write_placeholder(name, route, &referenced, catalog, outcome);
        }
    }

    /// Names the rules that a Release claims, and replaces its patches.
    pub(crate) fn adopt(
        &mut self,
        route: &mut Route,
        release: &Binding,
        claims: &[Claim<'_>],
        plugins: &[Value],
        setup: &Setup<'_>,
    ) -> anyhow::Result<()> {
        let homes = match claims {
            [] => Homes::new(),
            _ => self.homes(route, plugins, setup)?,
        };
        let service = release.key.service();
        self.remove(|own| own == service);
        self.is_touched |= !claims.is_empty();
        for claim in claims {
            let mut versions = release.versions.iter().filter_map(|(_, version)| {
                setup.catalog.find(SERVICE, &route.namespace, &version.name)
            });
            if let Some(alias) = versions.find(|service| is_external(service)) {
                bail!(
                    "{} is an ExternalName, for which Istio has no cluster: give the version another Service",
                    described(alias)
                );
            }
            let legs = claim.legs();
            let mut tables = Vec::new();
            for name in name_routes(route, claim.index, setup)? {
                tables.extend(
                    legs.iter()
                        .map(|leg| (route_match(route, &name, leg, setup), leg)),
                );
            }
            for ((namespace, context), plugin) in &homes {
                let filter = self
                    .objects
                    .entry(namespace.clone())
                    .or_insert_with(|| new_object(ENVOY_FILTER, namespace, &self.name));
                let patches = list_field(filter, &["spec", "configPatches"])
                    .context("spec.configPatches: write a list")?;
                let secret = secret_of(plugin).unwrap_or_default();
                for (table, leg) in &tables {
                    for kind in SpecifierKind::ALL {
                        let matched = json!({ "context": context, "proxy": { "proxyVersion": kind.proxy_versions() }, "routeConfiguration": table });
                        let value = action(kind, leg, release, secret, setup);
                        patches.retain(|patch| patch.get("match") != Some(&matched));
                        patches.push(json!({ "applyTo": "HTTP_ROUTE", "match": matched, "patch": { "operation": "MERGE", "value": value } }));
                    }
                }
            }
        }
        Ok(())
    }

    /// A copy of the EnvoyFilter in another namespace serves the sidecars there.
    fn homes<'p>(
        &self,
        route: &Route,
        plugins: &'p [Value],
        setup: &Setup<'_>,
    ) -> anyhow::Result<Homes<'p>> {
        let mut homes = Homes::new();
        for scope in &Scope::of(route, setup) {
            let plugin = covering(plugins, scope)
                .with_context(|| format!("no WasmPlugin of ombre selects {}", scope.described()))?;
            let context = if scope.is_sidecars() {
                SIDECAR
            } else {
                GATEWAY
            };
            homes.insert((namespace_of(plugin).to_owned(), context), plugin);
        }
        let of_sidecars = homes
            .iter()
            .find(|((_, context), _)| *context == SIDECAR)
            .map(|(_, plugin)| *plugin);
        for (namespace, filter) in &self.objects {
            let is_copy = items(filter, PATCHES)
                .iter()
                .any(|patch| text(patch, "/match/context") == Some(SIDECAR));
            if let Some(home) = of_sidecars.filter(|_| is_copy) {
                let plugin = covering(plugins, &Scope::Sidecars(namespace.clone())).unwrap_or(home);
                homes.insert((namespace.clone(), SIDECAR), plugin);
            }
        }
        Ok(homes)
    }
}

/// Names a rule, and returns the names of the Envoy routes that it becomes.
fn name_routes(
    route: &mut Route,
    index: usize,
    setup: &Setup<'_>,
) -> anyhow::Result<BTreeSet<String>> {
    if route.kind == RouteKind::Service {
        return Ok([DEFAULT_RULE.to_owned()].into());
    }
    let before = route
        .rule_name(index)
        .map(|name| route_names(route, index, name));
    let name = route.name_rule(index, &suffix(route));
    if name.len().max(filter_name(route).len()) > LONGEST_NAME {
        bail!(
            "{}: with the route's name, its name has more than {LONGEST_NAME} characters: shorten one of them",
            route.place(index)
        );
    }
    let names = route_names(route, index, &name);
    let Some(before) = before.filter(|before| *before != names) else {
        return Ok(names);
    };
    for filter in setup
        .catalog
        .all(ENVOY_FILTER)
        .filter(|filter| services(filter).next().is_none())
    {
        let has = |names: &BTreeSet<String>| {
            items(filter, PATCHES)
                .iter()
                .any(|patch| text(patch, RULE).is_some_and(|own| names.contains(own)))
        };
        if has(&before) && !has(&names) {
            bail!(
                "{}: it gets the name `{name}`, and {} patches it by the old one: add a copy of that patch with the new name",
                route.place(index),
                described(filter)
            );
        }
    }
    Ok(names)
}

/// Istio appends the name of a match to that of its rule.
fn route_names(route: &Route, index: usize, rule: &str) -> BTreeSet<String> {
    let matches = route
        .rules()
        .get(index)
        .map_or(&[][..], |rule| items(rule, "/match"));
    let name = |matched| match text(matched, "/name").filter(|name| !name.is_empty()) {
        Some(name) => format!("{rule}.{name}"),
        None => rule.to_owned(),
    };
    matches
        .iter()
        .chain(matches.is_empty().then_some(&Value::Null))
        .map(name)
        .collect()
}

/// The `routeConfiguration` of a patch's match.
fn route_match(route: &Route, name: &str, leg: &Leg, setup: &Setup<'_>) -> Value {
    let rule = json!({ "name": name, "action": "ROUTE" });
    let vhost = match route.kind {
        RouteKind::Service => {
            let host = format!("{}.{}.svc.{}", route.name, route.namespace, setup.domain);
            json!({ "domainName": host, "route": rule })
        }
        _ => json!({ "route": rule }),
    };
    match leg.listener {
        Some(port) => json!({ "portNumber": port, "vhost": vhost }),
        None => json!({ "vhost": vhost }),
    }
}

/// The keys have the form of twins, so that the filter reads both alike.
fn action(
    kind: SpecifierKind,
    leg: &Leg,
    release: &Binding,
    secret: &str,
    setup: &Setup<'_>,
) -> Value {
    let service = release.key.service();
    let cluster = |backend| setup.cluster(&release.key.namespace, backend);
    let [mark, fallback] = leg.fallback.each_ref().map(cluster);
    let keys = leg.versions.iter().map(|[named, served]| {
        (
            route_value(secret, &service, &cluster(named)).concat(),
            cluster(served),
        )
    });
    json!({
        "route": { "inline_cluster_specifier_plugin": kind.plugin(&format!("{NAME}/{service}"), keys.collect(), &fallback) },
        "metadata": { "filter_metadata": { NAME: { "cluster": mark, "replaces": cluster(&leg.mark) } } },
        "request_headers_to_remove": [ROUTE_HEADER],
    })
}

/// The clusters that the patches of gateways lead to, and with those the controller's.
fn gateway_clusters(filter: &Value, plugins: &[Value]) -> BTreeSet<String> {
    let of_gateways = items(filter, PATCHES)
        .iter()
        .filter(|patch| text(patch, "/match/context") == Some(GATEWAY));
    let mut clusters = BTreeSet::new();
    of_gateways
        .filter_map(|patch| patch.pointer(SPECIFIER))
        .for_each(|specifier| collect_clusters(specifier, &mut clusters));
    let mut beside = plugins
        .iter()
        .filter(|plugin| namespace_of(plugin) == namespace_of(filter));
    clusters.extend(
        beside
            .find_map(controller_of)
            .filter(|_| !clusters.is_empty()),
    );
    clusters.into_iter().map(str::to_owned).collect()
}

fn collect_clusters<'v>(value: &'v Value, clusters: &mut BTreeSet<&'v str>) {
    clusters.extend(text(value, "/cluster"));
    for inner in value
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.values())
    {
        collect_clusters(inner, clusters);
    }
}

/// The EnvoyFilters with a patch of a known Release, whose route is not among these.
pub(crate) fn orphans<'a>(routes: &[Route], setup: &Setup<'a>) -> Vec<&'a Value> {
    let names = BTreeSet::from_iter(routes.iter().map(filter_name));
    let known = BTreeSet::from_iter(setup.releases.iter().map(|release| release.key.service()));
    let namespaces = BTreeSet::from_iter(
        setup
            .releases
            .iter()
            .map(|release| release.key.namespace.as_str()),
    );
    let is_orphan = |filter: &&Value| {
        let name = text(filter, "/metadata/name").unwrap_or_default();
        let is_near = name
            .split('.')
            .nth(1)
            .is_some_and(|namespace| namespaces.contains(namespace));
        is_near && !names.contains(name) && services(filter).any(|service| known.contains(service))
    };
    setup.catalog.all(ENVOY_FILTER).filter(is_orphan).collect()
}
