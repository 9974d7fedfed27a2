//! What is wrong with the marks of a configuration, and what follows from them.

use ombre_language::policy::{ApiClusters, ServiceApis};
use ombre_plan::route_apis::NEUTRAL_MARK;
use ombre_plan::version::RequestedVersion;
use serde_json::Value;

use super::{Mark, apis_of, clusters_of};
use crate::model::{Model, Table};
use crate::routes::Route;
use crate::target::{Target, owner};
use crate::version_path::path_version;

/// A note names this many routes.
const MAX_NAMED: usize = 6;
/// The fields of an action in which the routes of two versions may differ on purpose.
const REWRITES: [&str; 6] = [
    "prefix_rewrite",
    "regex_rewrite",
    "path_rewrite",
    "path_rewrite_policy",
    "host_rewrite_literal",
    "auto_host_rewrite",
];

/// Who reads the notes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Someone who has just marked routes, and may not know what that means.
    Init,
    Doctor,
}

/// A route of a bound service.
struct OwnRoute<'m, 'v> {
    table: &'m Table<'v>,
    route: &'m Route<'v>,
    place: String,
    apis: &'m ServiceApis,
}

/// A sentence with place and fix for each mark that the filter cannot follow.
pub(crate) fn errors(
    model: &Model<'_>,
    (targets, all): (&[Target], &[ServiceApis]),
) -> Vec<String> {
    let mut found = Vec::new();
    for own in own_routes(model, targets, all) {
        let (place, service) = (&own.place, &own.apis.service);
        let choices = choices(own.apis);
        found.extend(match Mark::read(&own.route.part) {
            None => None,
            Some(Err(value)) => Some(format!(
                "{place}: its mark `api: {value}` is not an API version: write {choices}"
            )),
            Some(Ok(Mark::Neutral)) => None,
            Some(Ok(Mark::Api(_))) if own.apis.marks.is_none() => Some(format!(
                "{place}: it has a mark, and the filter reads none for {service}: add `marks: {{}}` to that service in the policy, or remove the mark"
            )),
            Some(Ok(Mark::Api(api))) if own.apis.api(api).is_none() && !own.apis.is_retired(api) => {
                Some(format!(
                    "{place}: its mark asks for {api}, which {service} does not have: write {choices}, or add {api} to the policy"
                ))
            }
            Some(Ok(Mark::Api(_))) => None,
        });
    }
    found
}

fn choices(apis: &ServiceApis) -> String {
    let numbers = apis
        .apis
        .iter()
        .map(|it| format!("`{}`, ", it.number.short()));
    format!(
        "{}or `{NEUTRAL_MARK}` for a neutral route",
        String::from_iter(numbers)
    )
}

/// What a retirement, a migration and a failover do to the marked routes.
pub(crate) fn notes(
    model: &Model<'_>,
    (targets, all): (&[Target], &[ServiceApis]),
    audience: Audience,
) -> Vec<String> {
    let adopted = own_routes(model, targets, all);
    let mut found = Vec::new();
    for apis in all.iter().filter(|it| it.marks.is_some()) {
        let own = adopted.iter().filter(|it| {
            it.apis.service == apis.service && it.table.specifier_of(it.route).is_some()
        });
        let own = Vec::from_iter(own);
        found.extend(retirements(apis, &own, audience));
        found.extend(unreached(apis, &own));
        for api in &apis.apis {
            found.extend(failovers(api, &own));
        }
    }
    found
}

fn retirements(apis: &ServiceApis, own: &[&OwnRoute<'_, '_>], audience: Audience) -> Vec<String> {
    let mut asked = Vec::new();
    for version in own.iter().filter_map(|it| it.asked()) {
        asked.extend((!asked.contains(&version)).then_some(version));
    }
    let notes = asked.into_iter().filter_map(|version| {
        let is_default = |it: &ApiClusters| apis.apis.first() == Some(it);
        let effect = match apis.api(version) {
            None => "answer 410",
            Some(api) if api.is_deprecated || audience == Audience::Init && is_default(api) => {
                "will answer 410 once it is retired"
            }
            Some(_) => return None,
        };
        let routes = own.iter().filter(|it| it.asked() == Some(version));
        Some(format!(
            "these routes ask for {version} of {}, and {effect}: {}. To let one follow `Accept`, `migrate` and `default` instead, give it `metadata: {{ filter_metadata: {{ ombre: {{ api: {NEUTRAL_MARK} }} }} }}`",
            apis.service,
            names(routes.copied())
        ))
    });
    notes.collect()
}

/// Without a neutral route, only marks lead to a version.
fn unreached(apis: &ServiceApis, own: &[&OwnRoute<'_, '_>]) -> Option<String> {
    if own.is_empty() || own.iter().any(|it| it.asked().is_none()) {
        return None;
    }
    let mut others = apis.apis.iter();
    let unasked = others.find(|api| !own.iter().any(|it| it.is_for(api)));
    let effect = match unasked {
        Some(api) => format!("no request here reaches {}", api.number.short()),
        None if apis.migrates => "`migrate` moves no user here".to_owned(),
        None => return None,
    };
    Some(format!(
        "every route of {} asks for a version, so {effect}: mark a route `{NEUTRAL_MARK}`",
        apis.service
    ))
}

/// A failover changes the cluster of a request, and keeps its route.
fn failovers(api: &ApiClusters, own: &[&OwnRoute<'_, '_>]) -> Vec<String> {
    let Some(target) = api.fails_over_to else {
        return Vec::new();
    };
    let of_target = own
        .iter()
        .filter(|it| it.asked().is_some_and(|it| it.accepts(target)));
    let usual = Vec::from_iter(of_target.map(|it| it.rewrites()));
    let notes = own.iter().filter(|it| it.is_for(api)).filter_map(|it| {
        let (rewrites, target) = (it.rewrites(), target.short());
        let effect = if !usual.is_empty() && !usual.contains(&rewrites) {
            format!("other rewrites of the path or the host than on the routes of {target}")
        } else if rewrites.is_empty() && path_version(&it.route.path.to_string()).is_some() {
            format!("the paths of {}", api.number.short())
        } else {
            return None;
        };
        Some(format!(
            "{}: a failover keeps this route, so {target} gets its requests with {effect}: make sure that {target} serves them, or remove `degrade_to`",
            it.place
        ))
    });
    notes.collect()
}

fn names<'r>(routes: impl Iterator<Item = &'r OwnRoute<'r, 'r>>) -> String {
    let mut places = Vec::from_iter(routes.map(|it| it.place.clone()));
    if places.len() > MAX_NAMED {
        let more = places.split_off(MAX_NAMED).len();
        places.push(format!("and {more} more"));
    }
    places.join("; ")
}

fn own_routes<'m, 'v>(
    model: &'m Model<'v>,
    targets: &[Target],
    all: &'m [ServiceApis],
) -> Vec<OwnRoute<'m, 'v>> {
    let mut found = Vec::new();
    for table in &model.tables {
        for (host, route) in table.routes().filter(|(_, it)| !it.is_exempt) {
            let target = clusters_of(table, route).find_map(|it| owner(targets, it));
            found.extend(
                target
                    .and_then(|it| apis_of(all, &it.name))
                    .map(|apis| OwnRoute {
                        table,
                        route,
                        place: table.place_of(host, route),
                        apis,
                    }),
            );
        }
    }
    found
}

impl<'v> OwnRoute<'_, 'v> {
    fn asked(&self) -> Option<RequestedVersion> {
        Mark::of(self.table, self.route, self.apis)?.api()
    }

    fn is_for(&self, api: &ApiClusters) -> bool {
        self.asked().and_then(|it| self.apis.api(it)) == Some(api)
    }

    fn rewrites(&self) -> Vec<(&'static str, &'v Value)> {
        let action = self.route.part.get("route");
        let set = REWRITES
            .into_iter()
            .filter_map(|it| Some((it, action.as_ref()?.get(it)?.value)));
        set.collect()
    }
}
