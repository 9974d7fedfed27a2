//! Lets the rules of a route follow the Releases that claim them. `init` writes the result, and the controller compares it
//! with the cluster.

use std::collections::BTreeSet;

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::ServiceRef;
use serde_json::Value;

use crate::catalog::{ENVOY_FILTER, GATEWAY, GATEWAY_CLASS, SERVICE};
use crate::claim::Claim;
use crate::control_plane::Draft;
use crate::gateway;
use crate::istio;
use crate::istio::patch::{self, Filters};
use crate::manifest::{described, items, text};
use crate::outcome::{File, Outcome};
use crate::route::{Route, RouteKind};
use crate::setup::{Port, Setup, services_of};
use crate::target::{Backend, Target};

/// Where each rule of a route leads, as far as this mesh lets it follow the filter.
pub(crate) fn targets(route: &Route, setup: &Setup<'_>) -> anyhow::Result<Vec<Target>> {
    let mut targets = route.targets(setup)?;
    for (index, target) in targets
        .iter_mut()
        .enumerate()
        .filter(|(_, target)| !target.backends().is_empty())
    {
        let obstacle = setup.mesh.plane().obstacle(route, index, target, setup);
        if let Some(reason) = foreign_parent(route, setup).or(obstacle) {
            *target = Target::Left(reason.to_owned());
        }
    }
    Ok(targets)
}

/// A sentence for each rule that no Release can take.
pub(crate) fn obstacles(route: &Route, setup: &Setup<'_>) -> anyhow::Result<Vec<String>> {
    let sentence = |(index, target)| match target {
        Target::Left(reason) => Some(format!("{}: {reason}", route.place(index))),
        Target::Nothing | Target::Backends(_) => None,
    };
    Ok(targets(route, setup)?
        .into_iter()
        .enumerate()
        .filter_map(sentence)
        .collect())
}

/// Why a parent of a route would serve it without the filter, or without its guards.
fn foreign_parent(route: &Route, setup: &Setup<'_>) -> Option<&'static str> {
    let mut kinds = items(&route.object, "/spec/parentRefs")
        .iter()
        .filter_map(|parent| text(parent, "/kind"));
    if kinds.any(|kind| kind.ends_with("ListenerSet")) {
        return Some("ombre does not support ListenerSets: attach the route to a Gateway instead");
    }
    let words = setup.mesh.profile().class_words;
    let is_foreign = |class: &Value| {
        let names = [
            "/metadata/name",
            "/spec/controllerName",
            "/spec/parametersRef/group",
        ];
        let names = String::from_iter(names.iter().filter_map(|name| text(class, name)));
        text(class, "/spec/controllerName").is_some()
            && !words.iter().any(|word| names.contains(word))
    };
    let mut classes = gateway::gateways_of(route).into_iter().filter_map(|key| {
        let gateway = setup.catalog.find(GATEWAY, &key.namespace, &key.name)?;
        setup
            .catalog
            .named(GATEWAY_CLASS, text(gateway, "/spec/gatewayClassName")?)
            .pop()
    });
    classes.any(is_foreign).then_some("the GatewayClass of its Gateway belongs to another controller: give this mesh a route of its own")
}

pub(crate) fn claims<'s>(route: &Route, setup: &'s Setup<'_>) -> anyhow::Result<Vec<Claim<'s>>> {
    let releases = setup.releases_in(&route.namespace);
    let claim = |(index, target): (usize, &Target)| {
        let backends = target.backends();
        let kept = || {
            Claim::of_any_version(index, backends, releases.clone())
                .filter(|claim| is_adopted(route, claim, setup))
        };
        let claim = Claim::of(index, backends, releases.clone()).or_else(kept);
        claim.filter(|claim| !claim.is_excepted(route))
    };
    Ok(targets(route, setup)?
        .iter()
        .enumerate()
        .filter_map(claim)
        .collect())
}

/// Whether an earlier run has adopted a rule with the Service that it leads to now.
pub(crate) fn is_adopted(route: &Route, claim: &Claim<'_>, setup: &Setup<'_>) -> bool {
    let rule = route.rule_name(claim.index).zip(claim.legs().pop());
    rule.is_some_and(|(name, leg)| setup.mesh.plane().is_marked(route, name, &leg.mark, setup))
}

/// The Services of a namespace whose default route in sidecars is in effect, if it is patched or `is_wanted`.
pub(crate) fn default_routes(
    namespace: &str,
    routes: &[Route],
    setup: &Setup<'_>,
    is_wanted: impl Fn(&Route) -> bool,
) -> Vec<Route> {
    let services = setup
        .catalog
        .within(SERVICE, namespace)
        .into_iter()
        .filter(|_| setup.mesh.profile().has_sidecars);
    let is_patched = |service: &Route| {
        !setup
            .catalog
            .named(ENVOY_FILTER, &patch::filter_name(service))
            .is_empty()
    };
    let is_in_effect = |service: &Route| {
        !routes
            .iter()
            .any(|route| istio::replaces_default(route, service, setup))
    };
    let services = services.map(|service| Route::new(RouteKind::Service, service));
    services
        .filter(|service| (is_patched(service) || is_wanted(service)) && is_in_effect(service))
        .collect()
}

/// The bound Releases that may claim a rule of a route, or have left something in it.
pub(crate) fn concerned<'s>(route: &Route, setup: &'s Setup<'_>) -> Vec<&'s Binding> {
    let text = route.object.to_string();
    let names =
        BTreeSet::from_iter(text.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '-'));
    let filters = setup
        .catalog
        .named(ENVOY_FILTER, &patch::filter_name(route));
    let patched = BTreeSet::from_iter(filters.into_iter().flat_map(patch::services));
    let is_concerned = |release: &&Binding| {
        services_of(release).any(|service| names.contains(service.name.as_str()))
            || patched.contains(release.key.service().as_str())
    };
    let releases = setup.releases_in(&route.namespace);
    releases
        .filter(|release| !release.bound.is_empty())
        .filter(is_concerned)
        .collect()
}

/// A route on its way to following its Releases.
pub(crate) struct Adoption<'s>(Draft<'s>);

impl<'s> Adoption<'s> {
    pub(crate) fn new(route: Route, plugins: &'s [Value], setup: &'s Setup<'s>) -> Self {
        Self(Draft {
            filters: Filters::of(&route, setup),
            route,
            plugins,
            setup,
        })
    }

    /// Adopts the rules that a Release claims and abandons its others. Returns the Services that its versions must have for them.
    pub(crate) fn follow(
        &mut self,
        release: &Binding,
        outcome: &mut Outcome,
    ) -> anyhow::Result<BTreeSet<[ServiceRef; 2]>> {
        let route = &mut self.0.route;
        let setup = self.0.setup;
        name_exceptions(route, release);
        let own_claims = |route: &Route| -> anyhow::Result<_> {
            let mut claims = claims(route, setup)?;
            claims.retain(|claim| claim.release.key == release.key);
            Ok(claims)
        };
        // Istio has its fallback in the patch.
        if setup.mesh.profile().has_twins {
            for claim in own_claims(route)? {
                claim.lead_to_default(route);
            }
        }
        let claims = own_claims(route)?;
        let mut backends = claims.iter().flat_map(|claim| &claim.backends);
        if let Some(Backend { name, .. }) = backends.find(|backend| backend.port == Port::Unknown) {
            outcome.left.push(format!("{} is not patched for `{name}`, because its port is in the Service: run `ombre init` again with that Service in the input, or with `--service {name}:PORT`. Or apply these files, and run the command in the Release's status",
                described(&route.object)
            ));
            return Ok(BTreeSet::new());
        }
        for claim in claims.iter().filter(|claim| claim.is_split()) {
            route.settle(claim.index, claim.stable);
            outcome.note(format!("{}: the share of the Release `{}` replaces its weights. The default version gets all requests until the filter has that share, so it needs the capacity", route.place(claim.index), release.key));
        }
        setup
            .mesh
            .plane()
            .adopt(&mut self.0, release, &claims, outcome)?;
        Ok(claims
            .iter()
            .flat_map(|claim| claim.legs())
            .flat_map(|leg| leg.versions)
            .collect())
    }

    /// Keeps what has changed.
    pub(crate) fn finish(self, outcome: &mut Outcome) {
        let Draft {
            route,
            filters,
            plugins,
            setup,
        } = self.0;
        filters.finish(Some(&route), plugins, setup, outcome);
        let original = setup
            .catalog
            .find(route.kind.kind(), &route.namespace, &route.name);
        outcome.write(File::Route(route.stem()), original, route.object);
    }
}

/// `except_rules` has the names that the first run gave, which a route that is rendered again lacks.
fn name_exceptions(route: &mut Route, release: &Binding) {
    for index in 0..route.rules().len() {
        if route.rule_name(index).is_none() && !release.except_rules.is_empty() {
            let name = route.name_rule(index, "");
            if !release
                .except_rules
                .contains(&format!("{}/{name}", route.name))
            {
                route.unname_rule(index, "");
            }
        }
    }
}
