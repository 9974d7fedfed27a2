//! `rewrite_version`: lets the filter give the upstream another path after Envoy has chosen the route.
//!
//! The new path passes none of the checks that Envoy has for it. So no route gets the rewrite while anything in its
//! listener may tell the paths of two API versions apart.

use ombre_language::policy::Policy;
use ombre_plan::version::RequestedVersion;

use crate::document::Part;
use crate::edits::Edit;
use crate::model::{Model, Table};
use crate::specifier::Specifier;

/// Envoy leaves the path as it is while the filter has not set this state.
const FROM_FILTER: &str = "%FILTER_STATE(wasm.ombre_path:PLAIN)%";
const FIELD: &str = "route.path_rewrite";
const REWRITES: [&str; 4] = [
    "prefix_rewrite",
    "regex_rewrite",
    "path_rewrite",
    "path_rewrite_policy",
];
/// The fields in which routes and filters match a path.
const MATCHERS: [&str; 11] = [
    "exact_match",
    "prefix_match",
    "suffix_match",
    "contains_match",
    "prefix",
    "path",
    "path_separated_prefix",
    "path_template",
    "exact",
    "suffix",
    "contains",
];

/// Filters whose rules are not in Envoy's configuration.
const OPAQUE_FILTERS: [&str; 5] = ["ext_authz", "ext_proc", "lua", "wasm", "dynamic_modules"];

/// Adds the rewrite to the routes of the services that ask for it, and removes it from the others. `notes` get the
/// routes that cannot have it.
pub(crate) fn edits(model: &Model<'_>, policy: &Policy, notes: &mut Vec<String>) -> Vec<Edit> {
    let mut edits = Vec::new();
    for table in &model.tables {
        let distinction = distinction(model, table);
        for (host, route) in table.routes() {
            let service = table.specifier_of(route).map(Specifier::service);
            let own = route.part.get(FIELD).filter(|it| it.value == FROM_FILTER);
            let Some(service) = service.filter(|it| policy.rewrites_version(it)) else {
                edits.extend(own.as_ref().map(Edit::remove));
                continue;
            };
            let has_other = own.is_none()
                && REWRITES
                    .iter()
                    .any(|it| route.part.has(&format!("route.{it}")));
            let obstacle = match &distinction {
                _ if table.specifier_of(route).is_some_and(|it| it.api().is_some()) => {
                    "it has a mark, and a rewritten request would skip the checks of the other version's route".to_owned()
                }
                _ if has_other => "it has a path rewrite of its own".to_owned(),
                Some(matched) => format!(
                    "its listener matches `{matched}`, and a rewritten request would skip the checks of its new path"
                ),
                None => {
                    let doubt = opaque_filter(model, table).map(|name| doubt(name, service));
                    notes.extend(doubt.filter(|it| !notes.contains(it)));
                    edits.push(Edit::set(
                        &route.part,
                        &["route", "path_rewrite"],
                        FROM_FILTER,
                    ));
                    continue;
                }
            };
            edits.extend(own.as_ref().map(Edit::remove));
            let place = table.place_of(host, route);
            notes.push(format!(
                "{place}: `rewrite_version` of {service} has no effect here, because {obstacle}"
            ));
        }
    }
    edits
}

/// Removes the rewrite from all routes.
pub(crate) fn undo(model: &Model<'_>) -> Vec<Edit> {
    edits(model, &Policy::default(), &mut Vec::new())
}

/// A matcher of a table or of its filters that may treat `/v1` and `/v2` differently.
fn distinction<'v>(model: &Model<'v>, table: &Table<'v>) -> Option<&'v str> {
    let managers = model.managers_of(table).map(|manager| &manager.part);
    let mut parts = managers.chain([&table.part]).flat_map(Part::descendants);
    parts.find_map(|part| {
        let mut texts = MATCHERS.iter().filter_map(|field| part.text(field));
        let regex = || {
            part.text("safe_regex.regex")
                .or(part.text("safe_regex_match.regex"))
        };
        texts.find(|text| has_version_segment(text)).or_else(regex)
    })
}

fn opaque_filter<'v>(model: &Model<'v>, table: &Table<'v>) -> Option<&'v str> {
    let chains = model.managers_of(table).flat_map(|manager| &manager.chains);
    let mut filters = chains.flat_map(|chain| &chain.filters);
    let found = filters.find(|it| it.ombre.is_none() && OPAQUE_FILTERS.contains(&it.kind));
    found.map(|it| it.name)
}

fn doubt(filter: &str, service: &str) -> String {
    format!(
        "with `rewrite_version`, the filter `{filter}` checks a request of {service} that fails over only by its original path: give the paths of all API versions the same rules"
    )
}

/// The version in a path such as `/api/v2/` or `/shop.v2.Cart/`.
pub(crate) fn path_version(path: &str) -> Option<RequestedVersion> {
    let words = path.split('/').chain(path.split(['/', '.']));
    let mut numbers = words.filter(|it| it.starts_with('v'));
    numbers.find_map(|it| RequestedVersion::parse_short(it.as_bytes()))
}

/// A prefix may end within the segment.
fn has_version_segment(path: &str) -> bool {
    let is_number = |text: &str| {
        text.bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.')
    };
    let mut segments = path.split('/').filter(|it| !it.is_empty());
    // A bare number is the value of another header.
    !is_number(path) && segments.any(|it| is_number(it.strip_prefix(['v', 'V']).unwrap_or(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_with_a_number_tell_versions_apart() {
        for (path, expected) in [
            ("/", false),
            ("/api/", false),
            ("/videos/", false),
            ("/api/v1/admin", true),
            ("/api/v", true),
            ("/2.1", true),
            ("v1/admin", true),
            ("1", false),
        ] {
            assert_eq!(has_version_segment(path), expected, "{path}");
        }
    }
}
