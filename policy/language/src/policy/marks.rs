//! `marks`, and the `api` of a route: routes that ask for an API version.

use std::collections::BTreeSet;

use ombre_plan::version::RequestedVersion;

use super::Service;
use super::life_cycle::api_number;
use crate::raw::RawService;
use crate::report::Field;

/// Checks both, and returns the marks. `at` is the service.
pub(super) fn validate(
    at: &Field<'_>,
    raw: &RawService,
    service: &Service,
) -> Option<Vec<(String, RequestedVersion)>> {
    for route in &service.routes {
        let at = at.report.at(route.place.clone()).key("api");
        match (route.api, &raw.front) {
            (None, _) => {}
            (Some(_), Some(front)) => at.error(format!(
                "cannot be used in a member: move the route to its front `{front}`"
            )),
            (Some(number), None) => check_known(&at, number, service),
        }
    }
    let (at, written) = (at.key("marks"), raw.marks.as_ref()?);
    if raw.bind.is_none() {
        at.error("needs `bind`, because only then Envoy's routes lead to this service: write `api` on its `routes` instead");
        return None;
    }
    let marks = written.iter().filter_map(|(cluster, number)| {
        let at = at.key(cluster);
        let number = api_number(&at, number)?;
        let mut versions = service.versions.iter().filter(|it| it.cluster == *cluster);
        if !service.bind.contains(cluster) {
            at.error(format!(
                "`{cluster}` is not in `bind`: add it there, or remove this entry"
            ));
        } else if let Some(own) = versions.clone().find_map(|it| it.api)
            && !versions.any(|it| it.has_number(number))
        {
            at.error(format!(
                "`{cluster}` serves {own}, so its clients would get another version: write `{own}`",
                own = own.short()
            ));
        } else {
            check_known(&at, number, service);
        }
        Some((cluster.clone(), number))
    });
    Some(marks.collect())
}

fn check_known(at: &Field<'_>, number: RequestedVersion, service: &Service) {
    let is_served = service.versions.iter().any(|it| it.has_number(number));
    if is_served
        || service
            .life_cycle
            .retired
            .iter()
            .any(|it| it.covers(number))
    {
        return;
    }
    let known = BTreeSet::from_iter(service.versions.iter().filter_map(|it| it.api));
    let known = String::from_iter(known.iter().map(|it| format!("write `{}`, ", it.short())));
    at.error(format!(
        "no version has the API number {number}: {known}give a version `api: {number}`, or add it to `retired`"
    ));
}
