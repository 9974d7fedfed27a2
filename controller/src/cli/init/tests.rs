use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::adoption::{Adoption, compile};
use super::document::Document;
use super::dump;
use super::twins::Installation;
use crate::envoys::config_dump::visit;

const PLAIN: &str = include_str!("../../../../envoy/plain.yaml");
const MANAGER: &str = "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

fn adopt(document: &Document) -> Adoption {
    let installation = Installation {
        filter: "/etc/ombre.wasm".to_owned(),
        socket: "/run/delivery.sock".to_owned(),
        secret: "secret".to_owned(),
    };
    let adoption = Adoption::of(document, &installation).expect("adopted");
    let compiled = compile(&adoption.policy).expect("valid");
    assert_eq!(compiled.warnings, [], "{}", adoption.policy);
    adoption
}

fn listener(manager: Value) -> Value {
    let mut manager = manager;
    manager["@type"] = json!(MANAGER);
    manager["http_filters"] = json!([{ "name": "router" }]);
    json!({ "filter_chains": [{ "filters": [{ "typed_config": manager }] }] })
}

/// An Envoy with a listener for each list of routes. The cluster `stats` is its admin interface.
fn envoy(clusters: &[&str], listeners: &[Value]) -> Document {
    let admin = json!({ "socket_address": { "address": "127.0.0.1", "port_value": 9901 } });
    let stats = json!({ "name": "stats", "load_assignment": { "endpoints": [{ "lb_endpoints": [{ "endpoint": { "address": admin } }] }] } });
    let clusters = Vec::from_iter(
        clusters
            .iter()
            .map(|name| json!({ "name": name }))
            .chain([stats]),
    );
    let table = |routes| json!({ "route_config": { "virtual_hosts": [{ "domains": ["*"], "routes": routes }] } });
    let listeners = Vec::from_iter(listeners.iter().map(table).map(listener));
    let config = json!({ "admin": { "address": admin }, "static_resources": { "listeners": listeners, "clusters": clusters } });
    Document::parse(&serde_saphyr::to_string(&config).expect("YAML")).expect("valid")
}

fn route(prefix: &str, cluster: &str) -> Value {
    json!({ "match": { "prefix": prefix }, "route": { "cluster": cluster } })
}

fn weighted(clusters: &[(&str, u64)]) -> Value {
    let clusters = Vec::from_iter(
        clusters
            .iter()
            .map(|(name, weight)| json!({ "name": name, "weight": weight })),
    );
    json!({ "match": { "prefix": "/" }, "route": { "weighted_clusters": { "clusters": clusters } } })
}

fn matching(mut route: Value, field: &str, value: Value) -> Value {
    route["match"][field] = value;
    route
}

/// `SERVICE/CLUSTER` of every twin.
fn twins(configuration: &str) -> BTreeSet<String> {
    let (value, mut found) = (
        serde_saphyr::from_str(configuration).expect("YAML"),
        BTreeSet::new(),
    );
    visit(&value, &mut |it| {
        found.extend(
            it["exact"]
                .as_str()
                .and_then(|it| it.strip_prefix("secret/"))
                .map(str::to_owned),
        )
    });
    found
}

#[test]
fn splits_become_rollouts() {
    let fraction = matching(
        route("/", "shop_v2"),
        "runtime_fraction",
        json!({ "default_value": { "numerator": 25 } }),
    );
    let mesh = |subset| {
        format!("outbound|9080|{subset}|reviews-of-the-shop.production-europe.svc.cluster.local")
    };
    let (shop, one) = (["shop_v1", "shop_v2"], |route| json!([route]));
    for (name, clusters, routes, expected) in [
        (
            "new version waits",
            &shop[..],
            one(route("/", "shop_v1")),
            &[
                "name: shop\n",
                "default: v1",
                "# rollout: { candidate: v2, weight: 1 }",
                "unit: [{ header",
            ][..],
        ),
        (
            "old cluster is left",
            &shop,
            one(route("/", "shop_v2")),
            &["default: v2", "To release v3, add"],
        ),
        (
            "ten comes after nine",
            &["shop_v9", "shop_v10"],
            one(route("/", "shop_v9")),
            &["default: v9", "candidate: v10"],
        ),
        (
            "canary",
            &shop,
            one(weighted(&[("shop_v1", 3), ("shop_v2", 1)])),
            &[
                "default: v1",
                "\n    rollout: { candidate: v2, weight: 25 }",
            ],
        ),
        (
            "canary has most",
            &shop,
            one(weighted(&[("shop_v2", 9), ("shop_v1", 1)])),
            &["default: v1", "weight: 90 }"],
        ),
        (
            "canary is done",
            &shop,
            one(weighted(&[("shop_v1", 0), ("shop_v2", 1)])),
            &["default: v2", "To release v3, add"],
        ),
        (
            "Q19: one in a thousand",
            &shop,
            one(weighted(&[("shop_v1", 999), ("shop_v2", 1)])),
            &["weight: 0.1 }"],
        ),
        (
            "Q19: runtime fraction",
            &shop,
            json!([fraction, route("/", "shop_v1")]),
            &["default: v1", "weight: 25 }"],
        ),
        (
            "Q20",
            &[],
            one(weighted(&[("web-canary", 10), ("web-primary", 90)])),
            &[
                "name: web\n",
                "v1, cluster: web-primary",
                "candidate: v2, weight: 10 }",
            ],
        ),
        (
            "Q20, Q21: mesh",
            &[],
            one(weighted(&[(&mesh("v1"), 1), (&mesh("v3"), 1)])),
            &[
                "reviews-of-the-shop.production-europe\n",
                "candidate: v3, weight: 50 }",
            ],
        ),
        (
            "three",
            &[],
            one(weighted(&[("a_v1", 5), ("a_v2", 2), ("a_v3", 3)])),
            &["weight: 20, version: v2", "candidate: v3, weight: 37.5 }"],
        ),
        (
            "names that are no words",
            &[],
            one(route("/", "1.10")),
            &["name: \"1.10\"", "cluster: \"1.10\""],
        ),
        (
            "N8",
            &[],
            one(route("/checkout", "checkout")),
            &["\"/checkout/{*rest}\"", "\"/{more:checkout.+}/{*rest}\""],
        ),
        (
            "nothing",
            &[],
            one(route("/", "ombre_controller")),
            &["this is an example"],
        ),
    ] {
        let policy = adopt(&envoy(clusters, &[routes])).policy;
        for expected in expected {
            assert!(
                policy.contains(expected),
                "{name}: no {expected:?} in {policy}"
            );
        }
    }
}

#[test]
fn routes_get_twins_of_their_own_clusters_or_are_named() {
    let by_header = matching(
        route("/", "web-canary"),
        "headers",
        json!([{ "name": "x-canary" }]),
    );
    let images = json!({ "match": { "safe_regex": { "regex": ".*\\.png" } }, "route": { "cluster": "images" } });
    let many = Value::from_iter((0..17).map(|number| route(&format!("/s{number}-"), "web")));
    for (name, listeners, expected, left) in [
        (
            "Q14",
            vec![
                json!([route("/", "service")]),
                json!([route("/stats/prometheus", "stats")]),
            ],
            "service/service",
            "admin interface",
        ),
        (
            "Q15",
            vec![json!([by_header, route("/", "web-stable")])],
            "web-stable/web-stable",
            "its conditions",
        ),
        (
            "Q16",
            vec![json!([route("/service/1", "a"), route("/service/2", "b")])],
            "a/a b/b",
            "",
        ),
        (
            "Q17",
            vec![json!([
                route("/api/v1/", "api_v1"),
                route("/api/v2/", "api_v2")
            ])],
            "api/api_v1 api_v2/api_v2",
            "",
        ),
        (
            "Q18",
            vec![json!([
                route("/helloworld.", "greeter"),
                images,
                route("/", "web")
            ])],
            "greeter/greeter web/web",
            "`.*\\.png`",
        ),
        (
            "equal paths",
            vec![
                json!([route("/", "a")]),
                json!([weighted(&[("b_v1", 1), ("b_v2", 1)])]),
            ],
            "b/b_v1 b/b_v2",
            "another listener",
        ),
        (
            "a prefix and its folder",
            vec![json!([
                route("/a/", "a"),
                weighted(&[("b_v1", 1), ("b_v2", 1)])
            ])],
            "a/a b/b_v1 b/b_v2",
            "",
        ),
        (
            "subsets",
            vec![json!([weighted(&[("a", 1), ("a", 9)])])],
            "",
            "subsets",
        ),
        ("many prefixes", vec![many], "web/web", "route 17"),
    ] {
        let adoption = adopt(&envoy(&[], &listeners));
        assert_eq!(
            Vec::from_iter(twins(&adoption.envoy)).join(" "),
            expected,
            "{name}"
        );
        let found = adoption.left.join("\n");
        assert_eq!(
            adoption.left.len(),
            usize::from(!left.is_empty()),
            "{name}: {found}"
        );
        assert!(found.contains(left), "{name}: {found}");
        let filters = adoption.envoy.matches("FAIL_OPEN").count();
        assert_eq!(filters, usize::from(!expected.is_empty()), "{name}");
    }
}

#[test]
fn filter_chains_that_sni_chooses_are_not_merged() {
    let chains = ["a", "b"].map(|name| {
        let table = json!({ "route_config": { "virtual_hosts": [{ "domains": ["*"], "routes": [route("/", name)] }] } });
        let mut chain = listener(table)["filter_chains"][0].take();
        chain["filter_chain_match"] = json!({ "server_names": [format!("{name}.example.com")] });
        chain
    });
    let config = json!({ "static_resources": { "listeners": [{ "filter_chains": chains }] } });
    let adoption = adopt(&Document::parse(&config.to_string()).expect("valid"));
    assert_eq!(Vec::from_iter(twins(&adoption.envoy)), ["a/a", "b/b"]);
    let expected = "name: b.1, path: \"/{*rest}\", hosts: [\"b.example.com\"]";
    assert!(adoption.policy.contains(expected), "{}", adoption.policy);
}

#[test]
fn original_text_is_kept_however_it_is_written() {
    let route = "- match: { prefix: / }";
    let decimal = format!(
        "- request_headers_to_add: [{{ header: {{ key: api, value: 1.10 }} }}]\n{:26}match: {{ prefix: / }}",
        ""
    );
    let as_json = format!("{:#}", Document::parse(PLAIN).expect("valid").value);
    for (name, text, is_kept) in [
        ("plain", PLAIN.to_owned(), true),
        (
            "from Windows",
            format!("\u{feff}{}", PLAIN.replace('\n', "\r\n")),
            true,
        ),
        (
            "comments with accents",
            PLAIN.replace(route, &format!("# caf\u{e9}\n{:24}{route}", "")),
            true,
        ),
        (
            "camel case",
            PLAIN
                .replace("route_config", "routeConfig")
                .replace("virtual_hosts", "virtualHosts"),
            true,
        ),
        (
            "ignored key",
            format!(
                "!ignore anchors:\n  - &all [\"*\"]\n{}",
                PLAIN.replace("[\"*\"]", "*all")
            ),
            true,
        ),
        ("decimal", PLAIN.replace(route, &decimal), true),
        ("JSON", as_json, true),
        (
            "one item for a list",
            PLAIN.replace(route, "  match: { prefix: / }"),
            false,
        ),
    ] {
        let adoption = adopt(&Document::parse(&text).expect(name));
        assert_eq!(twins(&adoption.envoy).len(), 3, "{name}");
        assert_eq!(
            adoption.notes.is_empty(),
            is_kept,
            "{name}: {}",
            adoption.envoy
        );
        let mut written = adoption.envoy.chars();
        let has_all = text
            .trim_start_matches('\u{feff}')
            .chars()
            .all(|it| written.any(|other| it == other));
        assert!(has_all || !is_kept, "{name}: {}", adoption.envoy);
        assert_eq!(
            adoption.envoy.matches("1.10").count(),
            4 * text.matches("1.10").count(),
            "{name}"
        );

        let again = adopt(&Document::parse(&adoption.envoy).expect(name));
        assert_eq!(
            (again.envoy, again.policy),
            (adoption.envoy, adoption.policy),
            "{name}: a second time"
        );
    }
}

#[test]
fn other_files_are_refused_with_the_reason() {
    for (text, expected) in [
        ("", "no `static_resources`"),
        ("apiVersion: ombre/v1", "no `static_resources`"),
        ("a: 1\nkey: [sesame", "line 2"),
    ] {
        let error = Document::parse(text).err().expect("refused").to_string();
        assert!(
            error.contains(expected) && !error.contains("sesame"),
            "{error}"
        );
    }
}

#[test]
fn resources_of_a_control_plane_are_written_apart() {
    let routes = json!({ "name": "all", "virtual_hosts": [{ "domains": ["*.b.example.com:80"], "routes": [route("/", "web")] }] });
    let discovered = listener(json!({ "rds": { "route_config_name": "all" } }));
    let adoption = adopt(&dump::document(&json!({ "configs": [
        { "bootstrap": { "node": { "id": "edge", "extensions": [] } } },
        { "dynamic_listeners": [{ "active_state": { "listener": discovered } }] },
        { "dynamic_route_configs": [{ "route_config": routes }] },
    ] })));
    assert!(
        adoption.envoy.contains("/run/delivery.sock") && !adoption.envoy.contains("extensions")
    );
    assert!(adoption.policy.contains("hosts: [\"*.b.example.com\"]"));
    let dynamic = adoption.dynamic.expect("changed");
    assert!(
        dynamic.contains("FAIL_OPEN") && twins(&dynamic).contains("web/web"),
        "{dynamic}"
    );
}
