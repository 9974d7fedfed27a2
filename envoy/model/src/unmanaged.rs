//! Disables the filter on routes to no service, where it would only cost CPU.
//!
//! Unlike an operator's exemption, such a mark does not keep a later run from adopting the route.

use ombre_language::policy::Policy;
use ombre_plan::token::{DEBUG_HEADER, STAGE_HEADER};
use serde_json::json;

use crate::document::Part;
use crate::edits::Edit;
use crate::model::{Manager, Model, Setup, Table};
use crate::placement::may_clear;
use crate::routes::{Action, Route};
use crate::target::{Target, owner};

const OVERRIDES: &str = "typed_per_filter_config";
const REMOVED: &str = "request_headers_to_remove";
/// A marked route removes these, because the policy can get a token while Envoy runs.
const TOKENS: [&str; 2] = [STAGE_HEADER, DEBUG_HEADER];
const MARK: &str = "unmanaged";

/// Whether `init` has written this override of the filter. Envoy ignores the `config` of a disabled filter.
pub(crate) fn is_mark(entry: &Part<'_>) -> bool {
    entry.text("config.value") == Some(MARK)
}

/// Whether any route has a mark.
pub(crate) fn has_marks(model: &Model<'_>) -> bool {
    let mut routes = model.tables.iter().flat_map(Table::routes);
    routes.any(|(_, route)| is_marked(model, &route.part))
}

pub(crate) fn is_marked(model: &Model<'_>, route: &Part<'_>) -> bool {
    entry(model, route).is_some_and(|it| is_mark(&it))
}

/// Whether the filter has work on every route: to remove a token, or to find a service that has no `bind`.
pub(crate) fn needs_filter(policy: &Policy, targets: &[Target]) -> bool {
    policy.token_headers().next().is_some() || !targets.iter().all(Target::is_bound)
}

/// A header with a token that marked routes do not remove.
pub(crate) fn forwarded_token(policy: &Policy) -> Option<&str> {
    policy.token_headers().find(|name| !TOKENS.contains(name))
}

/// Marks the routes that can skip the filter, if that `is_wanted`, and removes all other marks.
pub(crate) fn edits(model: &Model<'_>, targets: &[Target], is_wanted: bool) -> Vec<Edit> {
    let mark = json!({
        "@type": "type.googleapis.com/envoy.config.route.v3.FilterConfig",
        "disabled": true,
        "config": { "@type": "type.googleapis.com/google.protobuf.StringValue", "value": MARK },
    });
    let mut edits = Vec::new();
    for table in &model.tables {
        let mut managers = model.managers_of(table).peekable();
        let is_safe = is_wanted && managers.peek().is_some() && managers.all(keeps_first_route);
        for (_, route) in table.routes() {
            let skips = is_safe && is_unmanaged(route, targets);
            for part in [&route.part].into_iter().chain(&route.fraction) {
                match entry(model, part) {
                    None if skips => {
                        edits.push(Edit::set(
                            part,
                            &[OVERRIDES, model.filter_name],
                            mark.clone(),
                        ));
                        edits.extend(TOKENS.map(|name| Edit::append(part, REMOVED, json!(name))));
                    }
                    Some(own) if !skips && is_mark(&own) => {
                        edits.extend(Edit::remove_from(part, OVERRIDES, &[own]));
                        edits.extend(forward_tokens(part));
                    }
                    _ => {}
                }
            }
        }
    }
    edits
}

/// Takes back what a mark has added to the headers that its route removes.
pub(crate) fn forward_tokens(route: &Part<'_>) -> Vec<Edit> {
    let added = |name: &&str| {
        route
            .items(REMOVED)
            .into_iter()
            .rfind(|it| it.value == *name)
    };
    Edit::remove_from(
        route,
        REMOVED,
        &Vec::from_iter(TOKENS.iter().filter_map(added)),
    )
}

/// Envoy disables a filter by a request's first route, so no filter may move it to a managed one.
fn keeps_first_route(manager: &Manager<'_>) -> bool {
    let mut filters = manager.chains.iter().flat_map(|chain| &chain.filters);
    manager.setup() == Some(Setup::Specifier)
        && filters.all(|it| it.ombre.is_some() || it.kind == "router" || !may_clear(it))
}

fn is_unmanaged(route: &Route<'_>, targets: &[Target]) -> bool {
    matches!(route.action, Action::Forward(_) | Action::Answer)
        && !route.is_exempt
        && route
            .action
            .split()
            .into_keys()
            .all(|cluster| owner(targets, cluster).is_none())
}

fn entry<'v>(model: &Model<'_>, route: &Part<'v>) -> Option<Part<'v>> {
    let mut entries = route.entries(OVERRIDES).into_iter();
    entries.find_map(|(name, entry)| (name == model.filter_name).then_some(entry))
}
