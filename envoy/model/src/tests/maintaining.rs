use ombre_language::compile::compile;
use ombre_language::policy::SlotTables;
use ombre_plan::decisions::{DecisionTable, ServiceDecision};
use ombre_plan::document::{Kind, Revision, join, seal};
use ombre_plan::share::Share;

use super::*;

const MINIMAL: &str = include_str!("../../../minimal.yaml");
const NATIVE: &str = include_str!("../../../native.yaml");
const SHARED: &str = include_str!("../../../../tests/compat/envoy.yaml");
const ALL_PATHS: &str = r#"routes: [{ name: all, path: "/{*rest}" }]"#;

/// The service `shop`, whose first cluster is the default.
fn policy(clusters: &[&str], rest: &str) -> String {
    let versions = (1..)
        .zip(clusters)
        .map(|(number, cluster)| format!("{{ name: v{number}, cluster: {cluster} }}"));
    let versions = Vec::from_iter(versions).join(", ");
    format!(
        "apiVersion: ombre/v1\nservices:\n  - name: shop # ours\n    versions: [{versions}]\n    default: v1\n    {rest}\n"
    )
}

fn last_known(policy: &str, decision: ServiceDecision) -> Vec<u8> {
    let policy = load_text(policy).unwrap().policy;
    let (plan, revision) = (
        compile(&policy, &policy.slots(&SlotTables::default())),
        Revision::new(7),
    );
    let decisions = DecisionTable {
        services: vec![decision],
    };
    join(
        &seal(
            Kind::Policy,
            revision,
            revision,
            &plan.encode(&DecisionTable::default()),
        ),
        &seal(Kind::Decisions, revision, revision, &decisions.encode()),
    )
}

#[test]
fn second_run_follows_the_policy() {
    let original = envoy(&["b", "c"], &json!([route("/", "shop")]));
    let first = adopt(&original).envoy;
    for (name, clusters, expected, note) in [
        ("new version", ["shop", "c"], "c,shop>shop", ""),
        ("retired version", ["b", "c"], "b,c>b", ""),
        (
            "missing cluster",
            ["shop", "d"],
            "shop>shop",
            "cluster `d`: it serves a version of shop and is missing",
        ),
    ] {
        let policy = policy(&clusters, "bind: [shop]");
        let found = run(Command::Update, &first, &policy).unwrap();
        assert_eq!(routes(&found.envoy), expected, "{name}");
        assert!(found.notes.contains(note), "{name}: {}", found.notes);
        let originals = format!(r#""originals":["{}"]"#, clusters[0]);
        assert!(found.envoy.contains(&originals), "{name}");
        let again = run(Command::Update, &found.envoy, &policy).unwrap();
        assert_eq!(again.envoy, found.envoy, "{name}");
    }
}

#[test]
fn second_run_adopts_new_routes_and_names_new_clusters() {
    let first = adopt(PLAIN);
    let (old, indent) = ("- match: { prefix: / }\n", " ".repeat(24));
    let added = ["checkout_v1", "checkout_v2", "other"]
        .map(|cluster| format!("- {}\n{indent}", route("/new", cluster)));
    let found = run(
        Command::Update,
        &first.envoy.replace(old, &(added.concat() + old)),
        &first.policy,
    )
    .unwrap();
    let adopted = routes(&first.envoy);
    assert_eq!(
        routes(&found.envoy),
        format!("{adopted} checkout_v2! other {adopted}")
    );
    assert!(
        found.left.contains("no service of the policy has `other`"),
        "{}",
        found.left
    );
}

#[test]
fn examples_are_updated_and_removed() {
    let second = r#"  - { name: pay, routes: [{ name: pay, path: /pay }], versions: [{ name: v1, cluster: demo_v2 }], default: v1 }"#;
    let one = policy(&["demo_v1", "demo_v2"], ALL_PATHS);
    let two = policy(&["demo_v1"], ALL_PATHS) + second;
    for (name, text, policy, removed) in [
        ("wasm", MINIMAL, &one, "demo_v1"),
        ("module", NATIVE, &one, "demo_v1"),
        ("shared specifier", SHARED, &one, "demo_v1"),
        ("two services", SHARED, &two, "several services"),
    ] {
        let found = run(Command::Update, text, policy).unwrap();
        assert_eq!(routes(&found.envoy), "demo_v1,demo_v2>demo_v1", "{name}");
        match run(Command::Remove, &found.envoy, policy) {
            Ok(plain) => {
                assert_eq!(routes(&plain.envoy), removed, "{name}");
                assert!(!plain.envoy.contains("name: ombre"), "{}", plain.envoy);
            }
            Err(error) => assert!(error.to_string().contains(removed), "{name}: {error}"),
        }
    }
}

#[test]
fn route_that_had_twins_is_not_dropped_silently() {
    let clusters = json!([{ "name": "a", "weight": 7 }, { "name": "b", "weight": 3, "host_rewrite_literal": "two" }]);
    let own_settings = with(weighted(&[]), "route.weighted_clusters.clusters", clusters);
    let twin = with(
        route("/", "b"),
        "match.headers",
        json!([{ "name": "x-ombre-route" }]),
    );
    let parsed = |routes| Configuration::parse(&envoy(&[], &routes)).unwrap();
    let result = parsed(json!([own_settings]));
    for (earlier, expected) in [
        (json!([twin, route("/", "a")]), 1),
        (json!([route("/", "a")]), 0),
    ] {
        let dropped = crate::dropped::routes(Some(&parsed(earlier)), &result, &Default::default());
        assert_eq!(dropped.len(), expected);
    }
}

#[test]
fn removal_leads_to_the_version_that_has_the_users() {
    let first = adopt(&envoy(
        &[],
        &json!([weighted(&[("shop_v1", 7), ("shop_v2", 3)])]),
    ));
    let decided = |share, degraded| {
        Some(last_known(
            &first.policy,
            ServiceDecision {
                share: Some(share),
                degraded,
                ..ServiceDecision::default()
            },
        ))
    };
    for (name, file, expected, note) in [
        ("no file", None, "shop_v1", "cannot be read"),
        (
            "in progress",
            None,
            "shop_v1",
            "the users of `shop_v2` return to `shop_v1`",
        ),
        ("damaged", Some(b"OMB2".to_vec()), "shop_v1", "is unusable"),
        (
            "promoted",
            decided(Share::FULL, Vec::new()),
            "shop_v2",
            "last decisions",
        ),
        (
            "failed back",
            decided(Share::FULL, vec![(1, 0)]),
            "shop_v1",
            "last decisions",
        ),
    ] {
        let found = run_after(
            Command::Remove,
            &first.envoy,
            &first.policy,
            file.as_deref(),
        )
        .unwrap();
        assert_eq!(routes(&found.envoy), expected, "{name}");
        assert!(found.notes.contains(note), "{name}: {}", found.notes);
        let updated = run_after(
            Command::Update,
            &first.envoy,
            &first.policy,
            file.as_deref(),
        )
        .unwrap();
        assert_eq!(
            updated.envoy, first.envoy,
            "{name}: a candidate is no fallback"
        );
    }
}

#[test]
fn rescue_clusters_come_and_go_with_the_policy() {
    let original = envoy(&["b"], &json!([route("/", "shop")]));
    let slots = |degrade| {
        policy(
            &["shop", "b"],
            &format!(
                "bind: [shop]\n    rollout: {{ slots: [v1, v2], weight: 1 }}\n    degrade: {degrade}"
            ),
        )
    };
    let (off, on) = (slots("{}"), slots("{ rescue: {} }"));
    let update = |text: &str, policy| run(Command::Update, text, policy).unwrap();
    let without = update(&adopt(&original).envoy, &off).envoy;
    let with = update(&without, &on).envoy;
    assert_eq!(
        routes(&with),
        "b,ombre_rescue_b_by_shop,ombre_rescue_shop_by_b,shop>shop"
    );
    assert_eq!(update(&with, &on).envoy, with);
    assert!(!update(&with, &off).envoy.contains("rescue"));
    assert!(
        !run(Command::Remove, &with, &on)
            .unwrap()
            .envoy
            .contains("rescue")
    );
    let mut signing = crate::document::parse(&without).unwrap();
    signing["static_resources"]["clusters"][0]["typed_extension_protocol_options"] =
        json!({ "http": { "http_filters": [{ "name": "sign" }] } });
    assert_eq!(
        routes(&update(&signing.to_string(), &on).envoy),
        "b,b,shop,shop>shop"
    );
    let unbound = on.replace("bind: [shop]", ALL_PATHS);
    let refused = update(&without, &unbound);
    assert!((refused.notes + &refused.left).contains("its reads are not rescued"));
}

const SLOTS: &str = "bind: [shop]\n    rollout: { slots: [v1, v2], weight: 1 }";

#[test]
fn each_other_user_of_a_slot_is_named() {
    let named = |kind: &str, config| with(filter(kind, config), "name", json!(kind));
    let filters = [
        named(
            "ext_authz",
            json!({ "grpc_service": { "envoy_grpc": { "cluster_name": "shop" } } }),
        ),
        named(
            "jwt_authn",
            json!({ "providers": { "a": { "remote_jwks": { "http_uri": { "cluster": "shop" } } } } }),
        ),
        named(
            "health_check",
            json!({ "clusterMinHealthyPercentages": { "b": { "value": 50 } } }),
        ),
        named("ratelimit", json!({ "domain": "shop" })),
    ];
    let mut original = crate::document::parse(&envoy_of(
        &["b"],
        &[manager(&filters, &json!([route("/", "shop")]))],
    ))
    .unwrap();
    let proxy = named(
        "tcp_proxy",
        json!({ "weighted_clusters": { "clusters": [{ "name": "shop" }] } }),
    );
    original["static_resources"]["listeners"]
        .as_array_mut()
        .unwrap()
        .push(json!({ "filter_chains": [{ "filters": [proxy] }] }));
    for rollout in [SLOTS, &SLOTS.replace("weight", "home: v1, weight")] {
        let policy = policy(&["shop", "b"], rollout);
        let adopted = run(Command::Update, &original.to_string(), &policy)
            .unwrap()
            .envoy;
        let notes = run(Command::Update, &adopted, &policy).unwrap().notes;
        let users = notes
            .lines()
            .filter_map(|line| Some(line.split_once(", a slot of shop, and sees it restart")?.0));
        assert_eq!(
            Vec::from_iter(users),
            [
                "`ext_authz` uses `shop`",
                "`health_check` uses `b`",
                "`jwt_authn` uses `shop`",
                "`tcp_proxy` uses `shop`"
            ]
        );
    }
}

#[test]
fn retries_stay_with_the_chosen_version() {
    let retries = json!({ "retry_on": "5xx", "refresh_cluster_on_retry": true });
    let original = envoy(
        &["b"],
        &json!([with(route("/", "shop"), "route.retry_policy", retries)]),
    );
    let adopted = run(Command::Update, &original, &policy(&["shop", "b"], SLOTS))
        .unwrap()
        .envoy;
    assert!(
        adopted.contains("retry_on") && !adopted.contains("refresh_cluster"),
        "{adopted}"
    );
}
