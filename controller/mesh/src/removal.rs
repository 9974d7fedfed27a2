//! Takes ombre out of routes, and out of the proxies once no Release is left.

use std::collections::BTreeSet;

use ombre_kubernetes::binding::Binding;

use crate::args::MeshArgs;
use crate::catalog::{ENVOY_FILTER, RELEASE};
use crate::gateway::twins;
use crate::istio::patch::{self, Filters};
use crate::manifest::text;
use crate::outcome::{File, Outcome};
use crate::route::Route;
use crate::setup::{Setup, services_of};
use crate::{adoption, plugins};

/// Removes the Releases that `args` chooses. The plugins go only if the operator `has_given_plugins`.
pub(crate) fn remove(
    routes: Vec<Route>,
    has_given_plugins: bool,
    args: &MeshArgs,
    setup: &Setup<'_>,
) -> anyhow::Result<Outcome> {
    let (mut outcome, catalog) = (Outcome::default(), setup.catalog);
    let chosen = Vec::from_iter(
        setup
            .releases
            .iter()
            .filter(|release| is_chosen(release, args)),
    );
    for mut route in routes.iter().cloned() {
        restore(&mut route, &chosen, args, setup, &mut outcome)?;
        let original = catalog.find(route.kind.kind(), &route.namespace, &route.name);
        outcome.write(File::Route(route.stem()), original, route.object);
    }
    let is_removed = |service: &str| {
        let is_unknown = setup
            .releases
            .iter()
            .all(|release| release.key.service() != service);
        let is_included = args.services.is_empty()
            && service
                .split_once('.')
                .is_some_and(|(namespace, _)| args.includes(namespace));
        is_unknown && is_included
            || chosen
                .iter()
                .any(|release| release.key.service() == service)
    };
    let plugins = plugins::existing(setup.mesh, catalog);
    let names = catalog
        .all(ENVOY_FILTER)
        .filter_map(|filter| text(filter, "/metadata/name"));
    for name in BTreeSet::from_iter(names) {
        let route = routes
            .iter()
            .find(|route| patch::filter_name(route) == name);
        let mut filters = Filters::named(name.to_owned(), setup);
        filters.remove(is_removed);
        filters.finish(route, &plugins, setup, &mut outcome);
    }
    let releases = chosen
        .iter()
        .filter_map(|release| catalog.find(RELEASE, &release.key.namespace, &release.key.name));
    outcome.deleted.extend(releases.cloned());
    if has_given_plugins && args.services.is_empty() && chosen.len() == catalog.all(RELEASE).count()
    {
        outcome.note(
            "the plugin serves all routes of its proxies: keep it if they have other Releases"
                .to_owned(),
        );
        setup.mesh.plane().remove(catalog, &mut outcome)?;
    }
    Ok(outcome)
}

fn is_chosen(release: &Binding, args: &MeshArgs) -> bool {
    services_of(release).any(|service| args.chooses(&service.name))
}

/// Gives the rules their own names back, and lets them lead to the default version.
fn restore(
    route: &mut Route,
    chosen: &[&Binding],
    args: &MeshArgs,
    setup: &Setup<'_>,
    outcome: &mut Outcome,
) -> anyhow::Result<()> {
    let is_whole = args.services.is_empty();
    let mut claims = adoption::claims(route, setup)?;
    claims.retain(|claim| chosen.contains(&claim.release));
    let claimed = claims
        .iter()
        .filter_map(|claim| route.rule_name(claim.index).map(str::to_owned));
    let names = if is_whole {
        twins::adopted(route)
    } else {
        BTreeSet::from_iter(claimed)
    };
    for index in 0..route.rules().len() {
        let claim = claims.iter().find(|claim| claim.index == index);
        if let Some(claim) = claim {
            claim.lead_to_default(route);
            outcome.note(format!(
                "all users of `{}` get its default version",
                claim.release.key
            ));
        }
        if is_whole || claim.is_some() {
            route.unname_rule(index, &patch::suffix(route));
        }
    }
    twins::abandon(route, &names);
    Ok(())
}
