//! RDS: the routes of a listener. They send each request to the cluster that the filter chose, or to the
//! listener's default. Envoy counts critical routes by routes of their own, because a request counts in one virtual cluster
//! only, and those are for cohorts. Each route has copies for streams.

mod streams;

use envoy_types::pb::envoy::config::core::v3::header_value_option::HeaderAppendAction;
use envoy_types::pb::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use envoy_types::pb::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use envoy_types::pb::envoy::config::route::v3::route::Action;
use envoy_types::pb::envoy::config::route::v3::route_action::{
    ClusterSpecifier, RequestMirrorPolicy, UpgradeConfig,
};
use envoy_types::pb::envoy::config::route::v3::route_match::PathSpecifier;
use envoy_types::pb::envoy::config::route::v3::{
    HeaderMatcher, Route, RouteAction, RouteConfiguration, RouteMatch, VirtualCluster, VirtualHost,
};
use envoy_types::pb::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use ombre_language::policy::{CohortLabel, Listener, Peers, Policy, RouteStatistic, RouteTimeout};
use ombre_plan::routing::UPGRADES_PREFIX;
use ombre_release::duration::Millis;

use super::proto::{CLUSTER_HEADER, duration, exactly, matcher};
use crate::proto;

const DECISION: &str = "x-ombre-decision";

/// What the routes of all listeners take from the policy.
pub(super) struct Services<'p> {
    cohorts: Vec<CohortLabel>,
    critical: Vec<RouteStatistic>,
    timeouts: Vec<&'p RouteTimeout>,
    has_shadows: bool,
    /// The clusters that speak HTTP/2.
    http2: Vec<&'p str>,
}

impl<'p> Services<'p> {
    pub(super) fn of(policy: &'p Policy) -> Self {
        let http2 = policy.clusters().iter().filter(|it| it.http2);
        Self {
            http2: http2.map(|it| it.name.as_str()).collect(),
            cohorts: policy.cohorts(),
            critical: policy.route_statistics(),
            timeouts: policy.route_timeouts(),
            has_shadows: policy.has_shadows(),
        }
    }
}

pub(super) fn message(listener: &Listener, services: &Services<'_>) -> RouteConfiguration {
    let decided = |name: &str, headers, timeout| {
        let by_header = ClusterSpecifier::ClusterHeader(CLUSTER_HEADER.to_owned());
        route(name, headers, by_header, timeout)
    };
    let counted = services.critical.iter().map(|critical| {
        let mut timeouts = services.timeouts.iter();
        let own = timeouts.find(|it| critical.decision.starts_with(&it.decision));
        let headers = vec![begins(DECISION, &critical.decision), no_preflight()];
        let timeout = own.map_or(listener.timeout, |it| it.limit);
        proto!(Route {
            stat_prefix: critical.name.clone(),
            ..decided(&critical.name, headers, timeout)
        })
    });
    let timed = services.timeouts.iter().map(|it| {
        let headers = vec![begins(DECISION, &it.decision), present(CLUSTER_HEADER)];
        decided("decided", headers, it.limit)
    });
    let default = ClusterSpecifier::Cluster(listener.default_cluster.clone());
    let others = [
        decided("decided", vec![present(CLUSTER_HEADER)], listener.timeout),
        route("default", Vec::new(), default, listener.timeout),
    ];
    let mut routes = Vec::from_iter(counted.chain(timed).chain(others));
    if services.has_shadows {
        routes.iter_mut().for_each(copy_to_shadow);
    }
    // Envoy tries routes in order, so those of upgrades come last.
    let twins = twin_routes(listener, services);
    let upgrades = twins.iter().chain(&routes).map(streams::for_upgrades);
    let requests = routes.iter().flat_map(streams::for_requests);
    proto!(RouteConfiguration {
        name: listener.name.clone(),
        virtual_hosts: vec![proto!(VirtualHost {
            name: "all".to_owned(),
            domains: vec!["*".to_owned()],
            routes: requests.chain(upgrades).collect(),
            virtual_clusters: services.cohorts.iter().map(virtual_cluster).collect(),
        })],
        request_headers_to_add: client_headers(&listener.peers),
        response_headers_to_add: response_headers(),
    })
}

/// The routes to the HTTP/1.1 twins of HTTP/2 clusters.
fn twin_routes(listener: &Listener, services: &Services<'_>) -> Vec<Route> {
    let decided = services
        .http2
        .iter()
        .map(|it| ("decided", equals(CLUSTER_HEADER, it), it));
    let default = services
        .http2
        .iter()
        .find(|it| **it == listener.default_cluster);
    let default = default.map(|it| ("default", absent(CLUSTER_HEADER), it));
    Vec::from_iter(decided.chain(default).map(|(name, header, cluster)| {
        let twin = ClusterSpecifier::Cluster([UPGRADES_PREFIX, cluster].concat());
        route(name, vec![header], twin, listener.timeout)
    }))
}

fn route(
    name: &str,
    headers: Vec<HeaderMatcher>,
    to: ClusterSpecifier,
    timeout: Option<Millis>,
) -> Route {
    proto!(Route {
        name: name.to_owned(),
        r#match: Some(proto!(RouteMatch {
            path_specifier: Some(PathSpecifier::Prefix("/".to_owned())),
            headers,
        })),
        action: Some(Action::Route(proto!(RouteAction {
            cluster_specifier: Some(to),
            // Zero disables the timeout. Without this field Envoy would use 15 s.
            timeout: Some(duration(timeout.unwrap_or(Millis::ZERO))),
            // In the listener, adding this would have drained its connections. The timeout does not apply to an upgrade.
            upgrade_configs: vec![proto!(UpgradeConfig {
                upgrade_type: "websocket".to_owned(),
            })],
        }))),
    })
}

/// Has Envoy copy the requests for which the filter says so. It keeps the headers and bodies of all requests for that, and so
/// only while a policy needs it.
fn copy_to_shadow(route: &mut Route) {
    if let Some(Action::Route(action)) = &mut route.action {
        action.request_mirror_policies = vec![proto!(RequestMirrorPolicy {
            cluster_header: "x-ombre-shadow".to_owned(),
            disable_shadow_host_suffix_append: true,
        })];
    }
}

/// A browser's preflight has the route of the request that follows, but never its user: it would make the stable version look
/// better than it is.
fn no_preflight() -> HeaderMatcher {
    proto!(HeaderMatcher {
        invert_match: true,
        ..equals(":method", "OPTIONS")
    })
}

fn present(name: &str) -> HeaderMatcher {
    header(name, HeaderMatchSpecifier::PresentMatch(true))
}

fn absent(name: &str) -> HeaderMatcher {
    header(name, HeaderMatchSpecifier::PresentMatch(false))
}

fn equals(name: &str, text: &str) -> HeaderMatcher {
    header(name, HeaderMatchSpecifier::StringMatch(exactly(text)))
}

fn begins(name: &str, text: &str) -> HeaderMatcher {
    let text = matcher(MatchPattern::Prefix(text.to_owned()));
    header(name, HeaderMatchSpecifier::StringMatch(text))
}

fn header(name: &str, test: HeaderMatchSpecifier) -> HeaderMatcher {
    proto!(HeaderMatcher {
        name: name.to_owned(),
        header_match_specifier: Some(test),
    })
}

/// Behind proxies, Envoy does not name the client by itself. A single address leaves the application nothing to choose from
/// that a client could have forged.
fn client_headers(peers: &Peers) -> Vec<HeaderValueOption> {
    let names: &[&str] = match peers {
        Peers::Clients => &[],
        Peers::Proxies { trusted } if trusted.is_empty() => &["x-envoy-external-address"],
        Peers::Proxies { .. } => &["x-envoy-external-address", "x-forwarded-for"],
    };
    let address = "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%";
    names.iter().map(|name| set(name, address)).collect()
}

fn set(key: &str, value: &str) -> HeaderValueOption {
    proto!(HeaderValueOption {
        append_action: HeaderAppendAction::OverwriteIfExistsOrAdd.into(),
        ..add(key, value)
    })
}

fn add(key: &str, value: &str) -> HeaderValueOption {
    proto!(HeaderValueOption {
        header: Some(proto!(HeaderValue {
            key: key.to_owned(),
            value: value.to_owned(),
        })),
        append_action: HeaderAppendAction::AppendIfExistsOrAdd.into(),
    })
}

/// The decision, for debugging, and the cookie of a user who has just got an identity. Envoy adds no empty
/// headers.
fn response_headers() -> Vec<HeaderValueOption> {
    vec![
        set(DECISION, "%REQ(x-ombre-decision)%"),
        add("set-cookie", "%REQ(x-ombre-set-cookie)%"),
        add("vary", "%REQ(x-ombre-vary)%"),
        add("cache-control", "%REQ(x-ombre-cache-control)%"),
        set("x-ombre-trace", "%FILTER_STATE(wasm.ombre_trace:PLAIN)%"),
    ]
}

/// Requests, errors and latency of a cohort, counted by Envoy itself.
fn virtual_cluster(cohort: &CohortLabel) -> VirtualCluster {
    proto!(VirtualCluster {
        name: cohort.name.clone(),
        headers: vec![equals("x-ombre-group", &cohort.header)],
    })
}
