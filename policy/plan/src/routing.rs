//! How an Envoy follows the filter's choice of a cluster.

use serde::{Deserialize, Serialize};

/// The header that cluster specifiers and twin routes match.
pub const ROUTE_HEADER: &str = "x-ombre-route";
/// The response header in which a route names its version's cluster, where Envoy's clusters have other names.
pub const BACKEND_HEADER: &str = "x-ombre-backend";
/// The file beside the local socket in which a controller keeps its documents, [joined](crate::document::join).
pub const LAST_KNOWN_FILE: &str = "last-known";
/// The path at which an upstream filter of the controller's cluster answers with [`LAST_KNOWN_FILE`].
pub const LAST_KNOWN_PATH: &str = "/v1/delivery/last-known";
/// Follows the secret in the keys of a route with a mark. A filter that does not read the mark writes no such key, so
/// the route's requests stay with its own cluster.
pub const MARKED_SUFFIX: &str = "+api";
/// Precedes the name of an HTTP/2 cluster in that of its twin for WebSockets, which speaks HTTP/1.1.
pub const UPGRADES_PREFIX: &str = "ombre_upgrades_";
/// The fewest characters of a secret.
pub const SHORTEST_SECRET: usize = 16;

/// The two forms of routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Routing {
    /// A route takes its cluster from `x-ombre-cluster`, as over xDS.
    #[default]
    ClusterHeader,
    /// A cluster specifier, or a twin of the route for every cluster, matches [`ROUTE_HEADER`].
    Match,
}

/// The value of [`ROUTE_HEADER`], in pieces. The secret keeps clients from choosing a twin while the filter is down. The
/// service keeps a twin from following the decision for another service with the same cluster.
pub const fn route_value<'a>(secret: &'a str, service: &'a str, cluster: &'a str) -> [&'a str; 5] {
    [secret, "/", service, "/", cluster]
}

/// The value of [`ROUTE_HEADER`] for a cluster specifier, in pieces. It names no service, so that Envoy keeps no copy of
/// that name.
pub const fn specifier_value<'a>(secret: &'a str, cluster: &'a str) -> [&'a str; 3] {
    [secret, "/", cluster]
}

/// The annotation that marks the adopted rules of an Envoy Gateway route, which copies it into the metadata of Envoy's
/// routes. Its value has a group for each rule, separated by commas: the rule and then its twins, each as
/// `RULE=SERVICE:PORT`, separated by spaces.
pub const RULES_ANNOTATION: &str = "gateway.envoyproxy.io/ombre";

/// The value of [`ROUTE_HEADER`] for a twin of one rule, which is named `ROUTE/RULE`. Such a twin takes no request from
/// another rule.
pub fn twin_value(secret: &str, rule: &str, cluster: &str) -> String {
    route_value(secret, rule, cluster).concat()
}
