//! Finds the candidate for a rule with one backend: a version that another rule already leads to, or a workload.

use ombre_kubernetes::awaited::DEPLOYMENT;
use ombre_kubernetes::names::ServiceRef;
use ombre_kubernetes::selector::Selector;

use crate::catalog::{Catalog, SERVICE};
use crate::manifest::{items, text};
use crate::route::Route;
use crate::target::{Backend, Target};

/// The last words of names that tell the versions of one service apart, beside numbers.
const VERSIONS: &str = "beta blue canary candidate green new next preview primary stable";
/// The fields of a match that select clients.
const SELECTIVE: [&str; 3] = ["headers", "queryParams", "sourceLabels"];

/// Another version of a rule's only backend, which the route offers only to selected clients. It gets no weight.
pub(crate) fn previewed(route: &Route, targets: &[Target], index: usize) -> Option<Backend> {
    let [own] = targets.get(index)?.backends() else {
        return None;
    };
    let is_public = |backend: &Backend| {
        route.rules().iter().zip(targets).any(|(rule, target)| {
            let mut matches = items(rule, "/match").iter().chain(items(rule, "/matches"));
            !matches.any(|it| SELECTIVE.iter().any(|name| it.get(name).is_some()))
                && target.backends().iter().any(|it| it.is(&backend.service()))
        })
    };
    let mut all = targets.iter().flat_map(Target::backends);
    let other = all.find(|it| stem(&it.name) == stem(&own.name) && !is_public(it))?;
    is_public(own).then(|| Backend {
        weight: 0,
        ..other.clone()
    })
}

fn stem(name: &str) -> &str {
    match name.rsplit_once('-') {
        Some((stem, last)) if last.trim_start_matches('v').parse::<u32>().is_ok() => stem,
        Some((stem, last)) if VERSIONS.split(' ').any(|word| word == last) => stem,
        _ => name,
    }
}

/// The name of the only Deployment behind a Service.
pub(crate) fn deployment<'a>(
    service: &ServiceRef,
    namespace: &str,
    catalog: &Catalog<'a>,
) -> Option<&'a str> {
    let selector = Selector::of_service(catalog.find(SERVICE, namespace, &service.name)?)?;
    let mut all = catalog.within(DEPLOYMENT, namespace);
    all.retain(|it| selector.matches_at(it, "/spec/template/metadata/labels"));
    let mut names = all.into_iter().filter_map(|it| text(it, "/metadata/name"));
    names
        .next()
        .filter(|first| names.all(|name| name == *first))
}
