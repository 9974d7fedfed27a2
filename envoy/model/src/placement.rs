//! Where ombre's filter belongs. Its header edits make Envoy select the route again. That gives the same route, unless an
//! earlier filter has changed something that routes match on, and has not cleared the route cache. So the filter stands
//! before the first such filter, and otherwise last.

mod effects;
mod inputs;
mod mutation_rules;

use std::collections::BTreeSet;

use ombre_plan::filter_kind::FilterKind;

use crate::document::Part;
use crate::filters::{Chain, Filter, SELECT_ROUTE};
use crate::model::Table;
pub(crate) use effects::may_clear;
use effects::{READ_ONLY, SELECT_FIRST, Settings, strips_claims};
use inputs::Input;

/// The request headers that the filter edits beside its own, unless the policy has `headers: { send: routing }`.
pub const EDITED: [&str; 3] = ["cookie", "baggage", "x-envoy-traffic-color"];

/// Filters whose edits say nothing about the user or the path.
const INCIDENTAL: [&str; 7] = [
    "buffer",
    "cdn_loop",
    "compressor",
    "decompressor",
    "dynamic_forward_proxy",
    "local_ratelimit",
    "ratelimit",
];

/// The latest safe position of ombre's filter in a chain.
#[derive(Debug, PartialEq, Eq)]
pub struct Placement {
    /// The position of the filter that follows it.
    pub before: usize,
    /// Why it cannot be last.
    pub reason: Option<String>,
    /// The name of an earlier authorization filter whose server is trusted not to rewrite the path or the host.
    pub trusted: Option<String>,
}

impl Placement {
    /// `edits_headers` says whether the policy lets the filter edit the headers of [`EDITED`].
    pub fn of(chain: &Chain<'_>, table: &Table<'_>, edits_headers: bool) -> Self {
        // The module asks only the specifier again, and keeps the route.
        let keeps_route = chain
            .ombre()
            .is_some_and(|(_, own)| own.kind == FilterKind::Module && own.has_specifier());
        if keeps_route {
            Self::last(chain)
        } else {
            Self::safe(chain, table, edits_headers)
        }
    }

    /// Before the router, and before `grpc_stats`, which counts calls under the cluster that the route has at that time.
    pub(crate) fn last(chain: &Chain<'_>) -> Self {
        let filters = chain.filters.iter().enumerate().rev();
        let others =
            filters.filter(|(_, filter)| chain.own_filters().all(|own| own.name != filter.name));
        let tail = others.take_while(|(at, filter)| {
            at + 1 == chain.filters.len() || filter.kind == "grpc_stats"
        });
        Self {
            before: tail.last().map_or(0, |(at, _)| at),
            reason: None,
            trusted: None,
        }
    }

    fn safe(chain: &Chain<'_>, table: &Table<'_>, edits_headers: bool) -> Self {
        let before = Self::last(chain).before;
        let inputs = Input::of(table);
        let maps = table.part.descendants();
        let overrides = Vec::from_iter(
            maps.iter()
                .flat_map(|map| map.entries("typed_per_filter_config")),
        );
        let own_names = Vec::from_iter(chain.own_filters().map(|filter| filter.name));
        let others = chain
            .filters
            .iter()
            .enumerate()
            .take(before)
            .filter(|(_, filter)| !own_names.contains(&filter.name));
        let others = Vec::from_iter(others);
        let is_checked = |name: &str| overrides.iter().any(|(key, _)| *key == name);
        let is_strict = others.iter().any(|(_, filter)| is_checked(filter.name));
        let edited = edited_inputs(&inputs, edits_headers).next();
        let mut trusted = None;
        for (before, filter) in others {
            let name = filter.name;
            let own = overrides
                .iter()
                .filter(|(key, _)| *key == name)
                .map(|(_, config)| config);
            let settings = Settings {
                kind: filter.kind,
                parts: filter
                    .config
                    .iter()
                    .chain(own)
                    .flat_map(Part::descendants)
                    .collect(),
                config: filter.config.clone(),
                is_strict,
            };
            let changed = if filter.part.has("config_discovery") {
                inputs.iter().collect()
            } else {
                settings.changed(&inputs)
            };
            let reason = match (changed.first(), edited.filter(|_| is_checked(name))) {
                (Some(input), _) => format!(
                    "`{name}` can change {input}, which routes match on, without clearing the route cache ({})",
                    settings.remedy(&changed)
                ),
                (None, Some(header)) => format!(
                    "routes have their own settings for `{name}`, and match on `{header}`, which ombre edits"
                ),
                (None, None) => {
                    let is_trusted = settings.may_rewrite_unseen() && inputs.contains(&Input::Path);
                    trusted = trusted.or(is_trusted.then(|| name.to_owned()));
                    continue;
                }
            };
            let earlier = earlier_place(chain, before, &own_names);
            let reason = match chain.filters.get(earlier).filter(|_| earlier < before) {
                Some(first) => format!(
                    "{reason}, and that edit counts for the route if `{}` has cleared the cache",
                    first.name
                ),
                None => reason,
            };
            return Self {
                before: earlier,
                reason: Some(reason),
                trusted,
            };
        }
        Self {
            before,
            reason: None,
            trusted,
        }
    }
}

/// The latest position up to `at` where selecting the route changes nothing. After a filter has cleared the cache, Envoy
/// selects the route only when the next one asks for it, with all edits made until then.
fn earlier_place(chain: &Chain<'_>, at: usize, own_names: &[&str]) -> usize {
    let selects = |filter: &Filter<'_>| SELECT_FIRST.contains(&filter.kind);
    let mut place = at;
    if chain
        .filters
        .get(at)
        .is_some_and(|filter| selects(filter) && !strips_claims(filter))
    {
        return place;
    }
    let earlier = chain.filters.iter().enumerate().take(at).rev();
    for (position, filter) in earlier.filter(|(_, filter)| !own_names.contains(&filter.name)) {
        if may_clear(filter) {
            place = position;
        }
        if selects(filter) {
            break;
        }
    }
    place
}

/// The headers that routes match on and that ombre edits.
fn edited_inputs(inputs: &BTreeSet<Input>, edits_headers: bool) -> impl Iterator<Item = &str> {
    let names = inputs.iter().filter_map(|input| match input {
        Input::Header(name) => name.as_deref(),
        _ => None,
    });
    names.filter(move |name| name.starts_with("x-ombre-") || edits_headers && EDITED.contains(name))
}

/// A header that routes of this table match on, and that the filter would edit.
pub(crate) fn edited_match(table: &Table<'_>, edits_headers: bool) -> Option<String> {
    edited_inputs(&Input::of(table), edits_headers)
        .next()
        .map(str::to_owned)
}

/// The filter among these that may clear the route cache, unless `select_route` follows it. The wasm filter reads the
/// cluster of the route that was selected last, and cannot ask Envoy to select one.
pub(crate) fn unselected<'v>(earlier: &[Filter<'v>]) -> Option<&'v str> {
    let mut last = earlier
        .iter()
        .rev()
        .take_while(|filter| filter.name != SELECT_ROUTE);
    last.find(|filter| may_clear(filter))
        .map(|filter| filter.name)
}

/// What ombre misses of these filters when it stands before them.
pub(crate) fn unseen(later: &[Filter<'_>]) -> Vec<String> {
    let filters = later
        .split_last()
        .map(|(_, filters)| filters)
        .unwrap_or_default()
        .iter();
    let is_quiet = |kind| READ_ONLY.contains(kind) || INCIDENTAL.contains(kind);
    let editing = filters.filter(|filter| filter.ombre.is_none() && !is_quiet(&filter.kind));
    let missed = |filter: &Filter<'_>| {
        let name = filter.name;
        let sentence = match filter.kind {
            "jwt_authn" | "ext_authz" | "ext_proc" | "oauth2" | "basic_auth" | "api_key_auth" => {
                format!(
                    "units and rules do not see the user that `{name}` identifies, so that unit is lost and users may flip between versions"
                )
            }

            _ => format!("rules do not see the edits of `{name}`"),
        };
        if may_clear(filter) {
            sentence + ", and requests that it moves to another route bypass the release"
        } else {
            sentence
        }
    };
    editing.map(missed).collect()
}

/// Whether a configuration reads one of the headers of [`EDITED`]: to match, to hash, to limit or in a format.
pub(crate) fn reads_edited(part: &Part<'_>) -> bool {
    let is_edited = |name: &str| {
        EDITED
            .iter()
            .any(|edited| edited.eq_ignore_ascii_case(name))
    };
    part.descendants().iter().any(|map| {
        let headers = [map.items("headers"), map.items("header")].concat();
        let named = headers
            .iter()
            .filter_map(|header| header.text("name").or(header.value.as_str()));
        let mut named = named.chain(
            ["header_name", "cluster_header"]
                .into_iter()
                .filter_map(|path| map.text(path)),
        );
        let formats = map.text("value").unwrap_or_default().to_ascii_lowercase();
        named.any(is_edited)
            || map.has("cookies")
            || EDITED
                .iter()
                .any(|name| formats.contains(&format!("%req({name}")))
            || map.has("cookie")
    })
}
