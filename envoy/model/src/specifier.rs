//! The cluster specifier of a service: it maps the filter's choice to a cluster, and has a fallback for all other requests.

use ombre_plan::routing::{ROUTE_HEADER, specifier_value};
use ombre_plan::version::RequestedVersion;
use serde_json::{Map, Value, json};

use crate::document::Part;
use crate::edits::Edit;
use crate::rescue;

const PACKAGE: &str = "type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3";
const KEYS: &str = "matcher_tree.exact_match_map.map";
/// The end of the name of a specifier whose routes serve every service without `bind`.
pub(crate) const SHARED: &str = ".shared";

/// Separates the service from the API version in the name of a specifier for marked routes. No service's name has it.
const MARKED: char = '@';

/// A matcher cluster specifier that reads `x-ombre-route`.
pub struct Specifier<'v> {
    /// Its item of `cluster_specifier_plugins`, or the route's `inline_cluster_specifier_plugin`.
    pub part: Part<'v>,
    /// The name by which routes refer to it.
    pub name: &'v str,
    /// The values of the header that choose a cluster.
    pub keys: Vec<Key<'v>>,
    /// The cluster of requests that the filter has not decided.
    pub fallback: Option<&'v str>,
    /// Whether it belongs to one route.
    pub is_inline: bool,
    matcher: Part<'v>,
}

/// An entry of a specifier's map.
pub struct Key<'v> {
    /// Its action.
    pub part: Part<'v>,
    /// `SECRET/CLUSTER`.
    pub value: &'v str,
    /// The cluster that it chooses.
    pub cluster: &'v str,
}

impl Key<'_> {
    pub(crate) fn is_for_rescue(&self) -> bool {
        self.value.split('/').nth(1).is_some_and(rescue::is_own)
    }
}

impl<'v> Specifier<'v> {
    pub(crate) fn of(part: Part<'v>, is_inline: bool) -> Option<Self> {
        let matcher = part
            .get("extension")?
            .config("MatcherClusterSpecifier")?
            .get("cluster_matcher")?;
        let input = matcher
            .get("matcher_tree.input")?
            .config("HttpRequestHeaderMatchInput")?;
        if !input
            .text("header_name")?
            .eq_ignore_ascii_case(ROUTE_HEADER)
        {
            return None;
        }
        let cluster = |on_match: &Part<'v>| {
            on_match
                .get("action")?
                .config("ClusterAction")?
                .text("cluster")
        };
        let key = |(value, part)| Key {
            cluster: cluster(&part).unwrap_or_default(),
            part,
            value,
        };
        Some(Self {
            name: part.text("extension.name")?,
            keys: matcher.entries(KEYS).into_iter().map(key).collect(),
            fallback: matcher.get("on_no_match").as_ref().and_then(cluster),
            part,
            is_inline,
            matcher,
        })
    }

    /// The service that it is named after.
    pub(crate) fn service(&self) -> &'v str {
        self.marked().map_or(self.name, |(service, _)| service)
    }

    /// The API version that its routes ask for.
    pub(crate) fn api(&self) -> Option<RequestedVersion> {
        self.marked().map(|(_, api)| api)
    }

    fn marked(&self) -> Option<(&'v str, RequestedVersion)> {
        let (service, api) = self.name.rsplit_once(MARKED)?;
        Some((service, RequestedVersion::parse_short(api.as_bytes())?))
    }

    /// The clusters of its keys, without those of rescues.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &'v str> {
        self.keys
            .iter()
            .filter(|key| !key.is_for_rescue())
            .map(|key| key.cluster)
    }

    pub(crate) fn set_key(&self, key: &str, cluster: &str) -> Edit {
        let path = Vec::from_iter(KEYS.split('.').chain([key]));
        Edit::set(&self.matcher, &path, action(cluster))
    }

    pub(crate) fn set_fallback(&self, cluster: &str) -> Edit {
        Edit::set(&self.matcher, &["on_no_match"], action(cluster))
    }
}

/// The name of the specifier for the routes of a service that ask for this version.
pub(crate) fn marked_name(service: &str, api: RequestedVersion) -> String {
    format!("{service}{MARKED}{api}")
}

pub(crate) fn key(secret: &str, cluster: &str) -> String {
    specifier_value(secret, cluster).concat()
}

fn action(cluster: &str) -> Value {
    let config = json!({ "@type": format!("{PACKAGE}.ClusterAction"), "cluster": cluster });
    json!({ "action": { "name": cluster, "typed_config": config } })
}

/// A specifier that maps each of these values of the header to its cluster.
pub fn keyed_plugin(
    name: &str,
    keys: impl Iterator<Item = (String, String)>,
    fallback: &str,
) -> Value {
    let keys = Map::from_iter(keys.map(|(key, cluster)| (key, action(&cluster))));
    let input = json!({ "name": ROUTE_HEADER, "typed_config": {
        "@type": "type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput",
        "header_name": ROUTE_HEADER,
    } });
    json!({ "extension": { "name": name, "typed_config": {
        "@type": format!("{PACKAGE}.MatcherClusterSpecifier"),
        "cluster_matcher": {
            "matcher_tree": { "input": input, "exact_match_map": { "map": keys } },
            "on_no_match": action(fallback),
        },
    } } })
}
