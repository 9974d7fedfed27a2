//! A listener that Envoys get by xDS.

use std::net::SocketAddr;

use ipnet::IpNet;
use ombre_release::duration::Millis;

use super::names::{Unique, check_cluster, check_file, check_span, network, socket_address};
use crate::raw::RawListener;
pub use crate::raw::{AccessLog, DownstreamTls, Nodes};
use crate::report::{Field, Place};

const TIMEOUT: Millis = Millis::from_secs(15);

/// A validated listener.
#[derive(Clone, Debug)]
pub struct Listener {
    /// Its name, also for its routes and statistics.
    pub name: String,
    /// The address. Its port is not 0.
    pub address: SocketAddr,
    /// The cluster for requests that no route matches.
    pub default_cluster: String,
    /// The longest time for an answer, at most a day; `None` for no limit.
    pub timeout: Option<Millis>,
    /// TLS to clients.
    pub tls: Option<DownstreamTls>,
    /// Who connects to it.
    pub peers: Peers,
    /// The requests that Envoy logs.
    pub access_log: AccessLog,
    /// Which Envoys get it.
    pub nodes: Nodes,
    pub(crate) place: Place,
}

/// Who connects to a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peers {
    /// The clients themselves.
    Clients,
    /// Proxies, which name the client's scheme.
    Proxies {
        /// Those that may name its address too.
        trusted: Vec<IpNet>,
    },
}

impl Peers {
    fn validate(at: &Field<'_>, raw: &RawListener) -> Self {
        let at = at.key("trusted_proxies");
        let ranges = at.items(&raw.trusted_proxies);
        let trusted = Vec::from_iter(ranges.filter_map(|(at, text)| at.take(network(text))));
        match raw.behind_proxy || !trusted.is_empty() {
            true => Self::Proxies { trusted },
            false => Self::Clients,
        }
    }
}

impl Listener {
    pub(crate) fn validate(at: &Field<'_>, raw: &RawListener, known: &mut Unique) -> Option<Self> {
        known.check_name(&at.key("name"), &raw.name);
        check_cluster(&at.key("default_cluster"), &raw.default_cluster);
        let timeout = time_limit(&at.key("timeout"), raw.timeout.unwrap_or(TIMEOUT));
        let peers = Peers::validate(at, raw);
        if let Some(tls) = &raw.tls {
            check_file(&at.key("tls.cert"), &tls.cert);
            check_file(&at.key("tls.key"), &tls.key);
        }
        raw.nodes.check(&at.key("nodes"));
        Some(Self {
            name: raw.name.clone(),
            address: at.key("address").take(socket_address(&raw.address))?,
            default_cluster: raw.default_cluster.clone(),
            timeout,
            tls: raw.tls.clone(),
            peers,
            access_log: raw.access_log,
            nodes: raw.nodes.clone(),
            place: at.place.clone(),
        })
    }
}

impl Nodes {
    /// Whether this selects an Envoy with this `node.cluster` and `node.metadata`.
    pub fn cover<'m>(&self, cluster: &str, metadata: impl Fn(&str) -> Option<&'m str>) -> bool {
        let is_cluster = self.cluster.as_deref().is_none_or(|own| own == cluster);
        let mut texts = self.metadata.iter();
        is_cluster && texts.all(|(key, text)| metadata(key) == Some(text))
    }

    /// Whether some Envoy may be selected by both.
    pub(crate) fn overlap(&self, other: &Self) -> bool {
        let same = |one: Option<&String>, two: Option<&String>| {
            one.zip(two).is_none_or(|(one, two)| one == two)
        };
        let mut texts = self.metadata.iter();
        same(self.cluster.as_ref(), other.cluster.as_ref())
            && texts.all(|(key, text)| same(Some(text), other.metadata.get(key)))
    }

    fn check(&self, at: &Field<'_>) {
        if let Some(cluster) = &self.cluster {
            check_node_text(&at.key("cluster"), cluster);
        }
        let metadata = at.key("metadata");
        for (key, text) in &self.metadata {
            check_node_text(&metadata, key);
            check_node_text(&metadata.key(key), text);
        }
    }
}

/// `None` for `0s`, which means no limit.
pub(super) fn time_limit(at: &Field<'_>, timeout: Millis) -> Option<Millis> {
    let limit = (timeout != Millis::ZERO).then_some(timeout);
    limit.inspect(|it| check_span(at, *it))
}

/// Checks a value of `node` in Envoy's bootstrap.
fn check_node_text(at: &Field<'_>, text: &str) {
    if !(1..=256).contains(&text.len()) || text.chars().any(char::is_control) {
        at.error("is not a value of `node` in Envoy's bootstrap: use 1 to 256 bytes without control characters");
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    fn nodes(cluster: Option<&str>, metadata: &[(&str, &str)]) -> Nodes {
        let pairs = metadata.iter();
        Nodes {
            cluster: cluster.map(str::to_owned),
            metadata: pairs.map(|(k, v)| ((*k).into(), (*v).into())).collect(),
        }
    }

    #[test]
    fn envoys_are_selected_by_cluster_and_metadata() {
        let edge = |key: &str| (key == "zone").then_some("a");
        for (name, nodes, expected) in [
            ("all", nodes(None, &[]), true),
            ("cluster", nodes(Some("edge"), &[]), true),
            ("other_cluster", nodes(Some("core"), &[]), false),
            ("metadata", nodes(None, &[("zone", "a")]), true),
            ("both", nodes(Some("edge"), &[("zone", "a")]), true),
            ("other_text", nodes(Some("edge"), &[("zone", "b")]), false),
            ("other_key", nodes(Some("edge"), &[("rack", "a")]), false),
        ] {
            assert_eq!(nodes.cover("edge", edge), expected, "{name}");
        }
    }

    #[test]
    fn selections_overlap_unless_a_value_differs() {
        for (name, one, two, expected) in [
            ("all", nodes(None, &[]), nodes(Some("a"), &[]), true),
            ("same", nodes(Some("a"), &[]), nodes(Some("a"), &[]), true),
            (
                "cluster",
                nodes(Some("a"), &[]),
                nodes(Some("b"), &[]),
                false,
            ),
            (
                "text",
                nodes(None, &[("zone", "a")]),
                nodes(None, &[("zone", "b")]),
                false,
            ),
            (
                "different_keys",
                nodes(None, &[("zone", "a")]),
                nodes(None, &[("rack", "b")]),
                true,
            ),
        ] {
            assert_eq!(one.overlap(&two), expected, "{name}");
            assert_eq!(two.overlap(&one), expected, "{name} reversed");
        }
    }
}
