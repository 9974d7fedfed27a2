//! The routes of each case, and the cluster specifier that they may name.

use ombre_plan::routing::MARKED_SUFFIX;
use serde_json::{Value, json};

use super::cases::{Case, Frame, Kind, SECRET};

/// A cluster of no service.
pub(super) const OTHER: &str = "other";
const MATCHER: &str = "type.googleapis.com/envoy.extensions.router.cluster_specifiers.matcher.v3";

/// The routes of its only virtual host.
pub(super) fn of(case: &Case) -> Value {
    let route = |prefix: &str, action| json!({ "match": { "prefix": prefix }, "route": action });
    let specified = |prefix: &str| {
        route(
            prefix,
            json!({ "cluster_specifier_plugin": "shop", "timeout": "15s" }),
        )
    };
    let health = [route("/health/", to(OTHER))].into_iter();
    match case.frame {
        Frame::None if case.kind == Kind::Native => native_routes(),
        Frame::None => json!([route("/", to("demo_v1"))]),
        Frame::Full => {
            json!([route(
                "/",
                json!({ "cluster_header": "x-ombre-cluster", "timeout": "15s" })
            )])
        }
        Frame::Specifier(count) => health
            .chain(prefixes(count).map(|prefix| specified(&prefix)))
            .collect(),
        Frame::Marked => {
            let marked = prefixes(3).map(|prefix| {
                json!({
                    "match": { "prefix": prefix },
                    "route": { "cluster_specifier_plugin": "shop", "timeout": "15s" },
                    "metadata": { "filter_metadata": { "ombre": { "api": "v1" } } },
                })
            });
            health.chain(marked).collect()
        }
        Frame::Weighted => {
            let clusters = ["demo_v1", "demo_v2"].map(|name| json!({ "name": name, "weight": 50 }));
            json!([route(
                "/",
                json!({ "weighted_clusters": { "clusters": clusters }, "timeout": "15s" })
            )])
        }
        Frame::Unmanaged => {
            let disabled = json!({ "@type": "type.googleapis.com/envoy.config.route.v3.FilterConfig", "disabled": true });
            json!([specified("/shop/probe"), { "match": { "prefix": "/" }, "route": to(OTHER), "typed_per_filter_config": { "wasm": disabled } }])
        }
        Frame::NoService => json!([specified("/shop/probe"), route("/", to(OTHER))]),
    }
}

/// The `cluster_specifier_plugins` of its route configuration.
pub(super) fn specifiers(case: &Case) -> Value {
    let suffix = if case.frame == Frame::Marked {
        MARKED_SUFFIX
    } else {
        ""
    };
    let composite = ombre_tests::rescue::pair().cluster();
    let action = |cluster| json!({ "action": { "name": cluster, "typed_config": { "@type": format!("{MATCHER}.ClusterAction"), "cluster": cluster } } });
    let keys = ["demo_v1", "demo_v2", &composite]
        .map(|cluster| (format!("{SECRET}{suffix}/{cluster}"), action(cluster)));
    json!([{ "extension": { "name": "shop", "typed_config": {
        "@type": format!("{MATCHER}.MatcherClusterSpecifier"),
        "cluster_matcher": {
            "matcher_tree": {
                "input": { "name": "header", "typed_config": {
                    "@type": "type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput",
                    "header_name": "x-ombre-route",
                }},
                "exact_match_map": { "map": Value::from_iter(keys) },
            },
            "on_no_match": action("demo_v1"),
        },
    }}}])
}

/// Of the routes to the service. Only the middle one matches the requests.
fn prefixes(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |at| {
        if at == count / 2 {
            "/".to_owned()
        } else {
            format!("/part-{at}/")
        }
    })
}

fn to(cluster: &str) -> Value {
    json!({ "cluster": cluster, "timeout": "15s" })
}

/// The part of the demo policy that Envoy's routes can express. They cannot negotiate by weight, let a release decide
/// within a major, drop invalid colors, pass the color on in baggage, give users an identity, or report a reason. Envoy splits
/// by its own hash of the user, so other users are in the 20 %.
fn native_routes() -> Value {
    let header = |name: &str, matches: Value| json!({ "name": name, "string_match": matches });
    let query =
        |name: &str, value: &str| json!({ "name": name, "string_match": { "exact": value } });
    let mut routes = Vec::new();
    for prefix in ["/api/", "/shop/"] {
        for (cluster, major) in [("demo_v2", "2"), ("demo_v1", "1")] {
            let asks = format!("application/vnd\\.(api|shop)[.+]v{major}([.+;, ].*)?");
            let mut matches = vec![
                json!({ "prefix": prefix, "headers": [header("accept", json!({ "safe_regex": { "regex": format!(".*{asks}") } }))] }),
                json!({ "prefix": prefix, "headers": [header("x-api-version", json!({ "exact": major }))] }),
                json!({ "prefix": prefix, "query_parameters": [query("version", &format!("v{major}"))] }),
            ];
            if prefix == "/api/" {
                matches.insert(1, json!({ "prefix": format!("/api/v{major}/") }));
            }
            routes.extend(matches.into_iter().map(|matches| (matches, cluster)));
        }
        let colors = [
            json!({ "prefix": prefix, "headers": [header("x-envoy-traffic-color", json!({ "exact": "canary-v2" }))] }),
            json!({ "prefix": prefix, "headers": [header("cookie", json!({ "contains": "traffic_color=canary-v2" }))] }),
        ];
        routes.extend(colors.map(|matches| (matches, "demo_v2")));
    }
    let mut routes: Vec<Value> = routes
        .into_iter()
        .map(|(matches, cluster)| json!({ "match": matches, "route": to(cluster), "request_headers_to_add": metadata(cluster) }))
        .collect();
    let weighted = |cluster: &str, weight: u32| json!({ "name": cluster, "weight": weight, "request_headers_to_add": metadata(cluster) });
    for prefix in ["/api/", "/shop/"] {
        routes.push(json!({ "match": { "prefix": prefix }, "route": {
            "weighted_clusters": { "clusters": [weighted("demo_v1", 80), weighted("demo_v2", 20)], "use_hash_policy": true },
            "hash_policy": [{ "header": { "header_name": "x-user-id" } }],
            "timeout": "15s",
        }}));
    }
    routes.push(json!({ "match": { "prefix": "/" }, "route": to("demo_v1") }));
    Value::Array(routes)
}

/// The headers that describe the version to the upstream.
fn metadata(cluster: &str) -> Value {
    let values = match cluster {
        "demo_v2" => [
            ("x-api-version", "v2.0"),
            ("x-env-stage", "canary"),
            ("x-ombre-build-id", "bld-b71c004"),
        ],
        _ => [
            ("x-api-version", "v1.0"),
            ("x-env-stage", "prod"),
            ("x-ombre-build-id", "bld-9a3f2e1"),
        ],
    };
    let set = |(key, value)| json!({ "header": { "key": key, "value": value }, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD" });
    values.map(set).into_iter().collect()
}
