//! The parts of a request by which Envoy selects a route.

use std::collections::BTreeSet;
use std::fmt;

use ombre_plan::routing::ROUTE_HEADER;

use crate::document::Part;
use crate::model::Table;
use crate::routes::Action;

/// `None` stands for any name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Input {
    /// Any name does not include pseudo-headers.
    Header(Option<String>),
    Query,
    Metadata(Option<String>),
    FilterState,
    Path,
}

impl Input {
    pub(super) fn header(name: &str) -> Self {
        match name.to_ascii_lowercase().as_str() {
            ":path" => Self::Path,
            "host" => Self::header(":authority"),
            name => Self::Header(Some(name.to_owned())),
        }
    }

    pub(super) fn everything() -> Vec<Self> {
        let named = [":path", ":authority", ":method", ":scheme"].map(Self::header);
        [
            Self::Header(None),
            Self::Query,
            Self::Metadata(None),
            Self::FilterState,
        ]
        .into_iter()
        .chain(named)
        .collect()
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Header(None), Self::Header(Some(name)))
            | (Self::Header(Some(name)), Self::Header(None)) => !name.starts_with(':'),
            (Self::Metadata(None), Self::Metadata(_))
            | (Self::Metadata(_), Self::Metadata(None)) => true,
            _ => self == other,
        }
    }

    /// What the routes of a table depend on, apart from the filter's choice.
    pub(super) fn of(table: &Table<'_>) -> BTreeSet<Self> {
        let mut found = BTreeSet::new();
        let host_header = table.part.text("vhost_header").unwrap_or(":authority");
        for host in &table.hosts {
            found.extend(
                (table.hosts.len() > 1 || !host.domains.contains(&"*"))
                    .then(|| Self::header(host_header)),
            );
            found.extend(
                host.part
                    .has("require_tls")
                    .then(|| Self::header("x-forwarded-proto")),
            );
            for part in host.part.get("matcher").iter().flat_map(Part::descendants) {
                found.extend(
                    part.get("input.typed_config")
                        .iter()
                        .flat_map(Self::of_matcher),
                );
            }
        }
        for (_, route) in table.routes() {
            let matches = [Some(&route.part), route.fraction.as_ref()]
                .into_iter()
                .flatten();
            found.extend(
                matches
                    .filter_map(|route| route.get("match"))
                    .flat_map(|matched| Self::of_match(&matched)),
            );
            let entries = route.part.items("route.weighted_clusters.clusters");
            let headers = entries.iter().map(|entry| entry.text("cluster_header"));
            let headers = headers.chain(
                [
                    "route.cluster_header",
                    "route.weighted_clusters.header_name",
                ]
                .map(|path| route.part.text(path)),
            );
            found.extend(headers.flatten().map(Self::header));
            if matches!(route.action, Action::Specifier(_)) && table.specifier_of(route).is_none() {
                found.insert(Self::Header(None));
            }
        }
        found.remove(&Self::header(ROUTE_HEADER));
        found
    }

    fn of_match(matched: &Part<'_>) -> Vec<Self> {
        let headers = matched.items("headers");
        let mut found = Vec::from_iter(
            headers
                .iter()
                .filter_map(|header| header.text("name"))
                .map(Self::header),
        );
        let prefix = matched.text("prefix");
        let has_query = found.contains(&Self::Path) || matched.has("query_parameters");
        let namespaces = matched.items("dynamic_metadata");
        found.extend(
            namespaces
                .iter()
                .map(|item| Self::Metadata(item.text("filter").map(str::to_owned))),
        );
        found.extend((!matches!(prefix, Some("/" | ""))).then_some(Self::Path));
        found.extend(
            (has_query || prefix.is_some_and(|prefix| prefix.contains('?'))).then_some(Self::Query),
        );
        found.extend(matched.has("filter_state").then_some(Self::FilterState));
        found.extend(matched.has("cookies").then(|| Self::header("cookie")));
        found.extend(matched.has("grpc").then(|| Self::header("content-type")));
        found
    }

    fn of_matcher(input: &Part<'_>) -> Vec<Self> {
        match (input.text("header_name"), input.has("query_param")) {
            (Some(":path"), _) => vec![Self::Path, Self::Query],
            (Some(name), _) => vec![Self::header(name)],
            (None, true) => vec![Self::Query],
            (None, false) => Self::everything(),
        }
    }
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Header(Some(name)) => write!(f, "the header `{name}`"),
            Self::Header(None) => f.write_str("headers"),
            Self::Query => f.write_str("the query"),
            Self::Metadata(Some(name)) => write!(f, "the metadata `{name}`"),
            Self::Metadata(None) => f.write_str("metadata"),
            Self::FilterState => f.write_str("filter state"),
            Self::Path => f.write_str("the path"),
        }
    }
}
