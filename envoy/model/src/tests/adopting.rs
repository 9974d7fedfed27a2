use super::*;

#[test]
fn splits_become_rollouts() {
    let fraction = with(
        route("/", "shop_v2"),
        "match.runtime_fraction",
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
            "one in a thousand",
            &shop,
            one(weighted(&[("shop_v1", 999), ("shop_v2", 1)])),
            &["weight: 0.1 }"],
        ),
        (
            "runtime fraction",
            &shop,
            json!([fraction, route("/", "shop_v1")]),
            &["default: v1", "weight: 25 }"],
        ),
        (
            "canary by name",
            &[],
            one(weighted(&[("web-canary", 10), ("web-primary", 90)])),
            &[
                "name: web\n",
                "v1, cluster: web-primary",
                "candidate: v2, weight: 10 }",
            ],
        ),
        (
            "mesh",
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
            "a prefix needs no routes",
            &[],
            one(route("/checkout", "checkout")),
            &["bind: [checkout]\n"],
        ),
        (
            "unrouted canary",
            &["shop_canary"],
            one(route("/", "shop")),
            &["name: shop\n", "v2, cluster: shop_canary"],
        ),
        (
            "unrouted slot",
            &["search_green"],
            one(route("/", "search_blue")),
            &["name: search\n", "v2, cluster: search_green"],
        ),
        (
            "cluster without weight",
            &[],
            one(weighted(&[("a", 1), ("b", 0)])),
            &["v2, cluster: b", "# rollout"],
        ),
        (
            "nothing",
            &[],
            one(route("/", "ombre_controller")),
            &["this is an example"],
        ),
    ] {
        let policy = adopt(&envoy(clusters, &routes)).policy;
        for expected in expected {
            assert!(
                policy.contains(expected),
                "{name}: no {expected:?} in {policy}"
            );
        }
    }
}

#[test]
fn routes_follow_their_service_or_are_named() {
    let header = |route| with(route, "match.headers", json!([{ "name": "x-canary" }]));
    let regex = |cluster| json!({ "match": { "safe_regex": { "regex": ".*png" } }, "route": { "cluster": cluster } });
    let split = || weighted(&[("a_v1", 7), ("a_v2", 3)]);
    let fraction = |route| {
        with(
            route,
            "match.runtime_fraction",
            json!({ "default_value": { "numerator": 25 } }),
        )
    };
    let own_settings = json!([{ "name": "a", "weight": 1 }, { "name": "b", "weight": 1, "host_rewrite_literal": "b" }]);
    let own_settings = with(split(), "route.weighted_clusters.clusters", own_settings);
    for (name, table, expected, left) in [
        (
            "conditions",
            json!([header(route("/", "a")), regex("a"), route("/", "a")]),
            "a>a a>a a>a",
            "",
        ),
        (
            "other cluster",
            json!([regex("b"), route("/", "a")]),
            "b>b a>a",
            "",
        ),
        (
            "API versions",
            json!([route("/v1/", "api_v1"), route("/v2/", "api_v2")]),
            "api_v1>api_v1 api_v2>api_v2",
            "",
        ),
        (
            "pinned",
            json!([header(route("/", "a-canary")), route("/", "a")]),
            "a-canary! a,a-canary>a",
            "pins its requests",
        ),
        ("weights", json!([split()]), "a_v1,a_v2>a_v1", ""),
        (
            "fraction",
            json!([fraction(route("/", "a_v2")), route("/", "a_v1")]),
            "a_v1,a_v2>a_v1",
            "",
        ),
        (
            "fraction with other settings",
            json!([
                with(fraction(route("/", "b")), "route.timeout", json!("1s")),
                route("/", "a")
            ]),
            "b>b a>a",
            "",
        ),
        (
            "fraction for a canary",
            json!([
                with(fraction(route("/", "a_v2")), "route.timeout", json!("1s")),
                route("/", "a_v1")
            ]),
            "a_v2! a_v1,a_v2>a_v1",
            "a rollback does not reach it",
        ),
        (
            "stable beside weights",
            json!([route("/x", "a_v1"), split()]),
            "a_v1! a_v1,a_v2>a_v1",
            "other routes of a have weights",
        ),
        (
            "other weights",
            json!([header(weighted(&[("a_v1", 1), ("a_v2", 1)])), split()]),
            "a_v1+a_v2! a_v1,a_v2>a_v1",
            "its weights are not those of a",
        ),
        (
            "subsets",
            json!([header(weighted(&[("a", 1), ("a", 9)])), route("/", "a")]),
            "a! a>a",
            "subsets",
        ),
        (
            "settings of a cluster",
            json!([own_settings]),
            "a+b",
            "settings of their own",
        ),
        (
            "admin",
            json!([route("/stats", "stats"), route("/", "a")]),
            "stats a>a",
            "admin interface",
        ),
        (
            "answers",
            json!([{ "match": { "path": "/a" }, "redirect": {} }, route("/", "a")]),
            "answer a>a",
            "",
        ),
        (
            "subset of hosts",
            json!([
                with(header(route("/", "a")), "route.metadata_match", json!({})),
                route("/", "b")
            ]),
            "a b>b",
            "`metadata_match`",
        ),
        (
            "cluster from a header",
            json!([{ "match": { "path": "/a" }, "route": { "cluster_header": "to" } }, route("/", "a")]),
            "! a>a",
            "does not name its cluster",
        ),
        (
            "ombre's own header",
            json!([with(
                route("/", "a"),
                "match.headers",
                json!([{ "name": "X-Ombre-Version" }])
            )]),
            "a",
            "`x-ombre-version`",
        ),
    ] {
        let found = adopt(&envoy(&[], &table));
        assert_eq!(routes(&found.envoy), expected, "{name}");
        assert_eq!(
            found.left.lines().count(),
            usize::from(!left.is_empty()),
            "{name}: {}",
            found.left
        );
        assert!(found.left.contains(left), "{name}: {}", found.left);
        assert_eq!(
            filters(&found.envoy).contains("ombre"),
            expected.contains('>'),
            "{name}"
        );
    }
}

#[test]
fn fraction_that_an_operator_can_switch_is_left_to_envoy() {
    let fraction = json!({ "default_value": { "numerator": 100 }, "runtime_key": "new_a" });
    let switch = with(route("/", "a_v2"), "match.runtime_fraction", fraction);
    let plain = envoy(&[], &json!([switch, route("/", "a_v1")]));
    let layers = json!([{ "name": "overrides", "admin_layer": {} }]);
    let config = with(
        serde_saphyr::from_str(&plain).unwrap(),
        "layered_runtime.layers",
        layers,
    );
    assert_eq!(adopt(&plain).left, "");
    let found = adopt(&config.to_string());
    assert!(found.left.contains("`runtime_fraction`"), "{}", found.left);
    assert!(found.envoy.contains("new_a"), "{}", found.envoy);
}

#[test]
fn every_chain_and_matcher_is_adopted() {
    let own = |cluster| manager(&[], &json!([route("/", cluster)]));
    let router = [filter("router", json!({}))];
    let upgrading = with(
        own("a"),
        "upgrade_configs",
        json!([{ "upgrade_type": "websocket", "filters": router }]),
    );
    let action = with(
        route("/", "c"),
        "@type",
        json!("type.googleapis.com/envoy.config.route.v3.Route"),
    );
    let host = json!({ "domains": ["*"], "matcher": { "on_no_match": { "action": { "typed_config": action } } } });
    let matching = with(own("c"), "route_config.virtual_hosts", json!([host]));
    let theirs = json!([{ "extension": { "name": "b", "typed_config": { "@type": "Lua" } } }]);
    let colliding = with(own("b"), "route_config.cluster_specifier_plugins", theirs);
    let listener = json!({ "filter_chains": [chain(&upgrading), chain(&colliding)], "default_filter_chain": chain(&matching) });
    let clusters = ["a", "b", "c"].map(|name| json!({ "name": name }));
    let found = adopt(
        &json!({ "static_resources": { "listeners": [listener], "clusters": clusters } })
            .to_string(),
    );
    assert_eq!(routes(&found.envoy), "a>a b>b c>c");
    assert_eq!(filters(&found.envoy), ["ombre router"; 4].join(", "));
    assert!(
        found
            .envoy
            .contains(r#""cluster_specifier_plugin":"ombre-b""#),
        "{}",
        found.envoy
    );
}

#[test]
fn unrelated_cluster_is_named_with_the_option() {
    let text = envoy(&["shop_rust"], &json!([route("/", "shop")]));
    assert!(adopt(&text).notes.contains("`--versions shop,shop_rust`"));
    let versions = |list: &str| [Vec::from_iter(list.split(',').map(str::to_owned))];
    let found = adopt_versions(&text, &versions("shop,shop_rust"));
    assert_eq!(routes(&found.envoy), "shop,shop_rust>shop");
    for (list, expected) in [
        ("shop,shoq", "not a cluster"),
        ("shop,shop", "twice"),
        ("shop_rust,shop", "stable cluster first"),
    ] {
        let configuration = Configuration::parse(&text).unwrap();
        let error = Adoption::first(&configuration, &installation(), &versions(list)).err();
        assert!(error.unwrap().to_string().contains(expected), "{list}");
    }
}

#[test]
fn headers_are_kept_only_where_envoy_reads_them() {
    let plain = || route("/", "a");
    for (name, route, is_kept) in [
        ("cluster", route("/cookie", "baggage"), false),
        ("route name", with(plain(), "name", json!("cookie")), false),
        (
            "match",
            with(plain(), "match.headers", json!([{ "name": "Baggage" }])),
            true,
        ),
        (
            "hash",
            with(
                plain(),
                "route.hash_policy",
                json!([{ "cookie": { "name": "id" } }]),
            ),
            true,
        ),
        (
            "limit",
            with(
                plain(),
                "route.rate_limits",
                json!([{ "actions": [{ "request_headers": { "header_name": "cookie" } }] }]),
            ),
            true,
        ),
    ] {
        let policy = adopt(&envoy(&[], &json!([route]))).policy;
        assert_eq!(policy.contains("send: routing"), is_kept, "{name}");
    }
}

#[test]
fn connections_without_http_are_named() {
    let proxy = json!({ "name": "db", "filter_chains": [{ "filters": [{ "typed_config": { "cluster": "db" } }] }] });
    let found = adopt(
        &json!({ "static_resources": { "listeners": [proxy], "clusters": [{ "name": "db" }] } })
            .to_string(),
    );
    assert!(
        found.left.contains("listener `db`") && found.notes.is_empty(),
        "{found:?}"
    );
}

#[test]
fn other_files_are_refused_with_the_reason() {
    for (text, expected) in [
        ("", "no `static_resources`"),
        ("apiVersion: ombre/v1", "no `static_resources`"),
        ("resources: [{ name: edge }]", "follows its `lds_config`"),
        ("a: 1\nkey: [sesame", "line 2"),
    ] {
        let error = Configuration::parse(text).unwrap_err().to_string();
        assert!(
            error.contains(expected) && !error.contains("sesame"),
            "{error}"
        );
    }
}

#[test]
fn resources_of_a_control_plane_are_written_apart() {
    let table = json!({ "name": "all", "virtual_hosts": [{ "domains": ["*"], "routes": [route("/", "web")] }] });
    let discovered = with(
        with(manager(&[], &json!([])), "route_config", Value::Null),
        "rds.route_config_name",
        json!("all"),
    );
    let listener =
        json!({ "active_state": { "listener": { "filter_chains": [chain(&discovered)] } } });
    let configuration = Configuration::of_dump(&json!({ "configs": [
        { "bootstrap": { "node": { "id": "edge", "extensions": [] } } },
        { "dynamic_listeners": [listener, listener] },
        { "dynamic_route_configs": [{ "route_config": table }] },
        { "dynamic_active_clusters": [{ "cluster": { "name": "web" } }] },
    ] }));
    let adoption = Adoption::first(&configuration, &installation(), &[]).unwrap();
    let dynamic = adoption.dynamic().unwrap();
    assert_eq!(
        [
            dynamic.matches("FAIL_OPEN").count(),
            dynamic.matches("sesame/web").count()
        ],
        [2, 1],
        "{dynamic}"
    );
    let envoy = written(adoption, "").envoy;
    assert!(
        envoy.contains("/run/delivery.sock") && !envoy.contains("extensions: "),
        "{envoy}"
    );
}
