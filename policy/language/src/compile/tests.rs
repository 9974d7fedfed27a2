//! Tables of requests and their decisions, under one policy that uses everything.

mod pinning;

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use ombre_plan::active::{ActivePlan, Applied, ApplyError};
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{self, DocumentError, Kind, Revision};
use ombre_plan::switches::Switches;

use super::*;
use crate::explain::{Explanation, Question, explain};
use crate::load::load_text;
use crate::policy::{Policy, SlotTables};

const POLICY: &str = "
apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: api, path: '/api/{version}/users/{id:[0-9]+}', methods: [GET, POST] }
      - { name: api-any, path: '/api/{version}/users/{id}' }
      - { name: cart, path: '/cart/{*rest}' }
      - { name: cart-gold, hosts: ['*.gold.example.com'], path: '/cart/{*rest}' }
      - { name: cart-shop, hosts: [shop.gold.example.com.], path: '/cart/{*rest}' }
      - { name: old, path: '/old/{id}/{*tail}', rewrite: '/new/{tail}/of/{id}' }
    versions:
      - { name: v1, cluster: shop_v1, stage: prod, build_id: b1 }
      - { name: v2, cluster: shop_v2, stage: canary }
      - { name: v2.3, cluster: shop_v23, rewrite: '/next{path}' }
    default: v1
    colors: { canary-v2: v2 }
    unit: [{ header: X-User-Id }, { cookie: uid }]
    verification: { token: sesame-sesame }
    secret: [build_id]
  - name: strict
    routes: [{ name: strict, path: '/strict/{version}' }]
    versions: [{ name: v1, cluster: strict_v1 }]
    default: v1
    on_unknown: reject
  - name: bucketed
    routes: [{ name: bucketed, path: /bucketed }]
    versions: [{ name: v1, cluster: b_v1 }, { name: v2, cluster: b_v2 }]
    default: v1
    unit: [{ header: x-user-id }, mint]
    rollout: { candidate: v2, weight: 30 }
    mint: { lifetime: 1d }
    experiments:
      - { experiment: cart, groups: [{ name: a, weight: 50, features: { cart: true } }, { name: b, weight: 50 }] }
      - { experiment: look, groups: [{ name: c, weight: 100, features: { look: 'dark \"é\"', old: ~ } }] }
  - name: unitless
    routes: [{ name: unitless, path: /unitless }]
    versions: [{ name: v1, cluster: u_v1 }]
    default: v1
    unit: [{ header: x-user-id }]
    experiment: { experiment: e, groups: [{ name: first, weight: 1, features: { f: true } }, { name: second, weight: 99 }] }
";

fn policy(text: &str) -> Policy {
    match load_text(text) {
        Ok(loaded) => loaded.policy,
        Err(problems) => panic!("{problems}"),
    }
}

fn active(decisions: &str) -> ActivePlan {
    active_with(Switches::default(), decisions)
}

fn active_with(switches: Switches, decisions: &str) -> ActivePlan {
    let policy = policy(POLICY);
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let decisions: crate::decisions::Decisions =
        serde_json::from_str(decisions).expect("decisions");
    let decisions = decisions.table(&policy);
    let mut active = ActivePlan::new(switches);
    let document = document::seal(
        Kind::Policy,
        Revision::new(1),
        Revision::new(1),
        &plan.encode(&decisions),
    );
    assert_eq!(
        active.apply(&document),
        Ok(Applied::Policy(Revision::new(1)))
    );
    active
}

fn ask(active: &mut ActivePlan, method: &str, url: &str, headers: &[(&str, &str)]) -> Explanation {
    let (authority, target) = url.split_at(url.find('/').expect("a path"));
    let headers = headers
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let question = Question {
        method: method.to_owned(),
        scheme: "http".to_owned(),
        authority: authority.to_owned(),
        target: target.to_owned(),
        headers: headers.collect(),
    };
    explain(active, &question)
}

/// The decision in one line: `x-ombre-decision`, or the refusal, or `pass`.
fn line(explanation: &Explanation) -> String {
    match (explanation.status, header(explanation, "x-ombre-decision")) {
        (Some(status), _) => format!(
            "{status} {}",
            explanation.reason.as_deref().unwrap_or_default()
        ),
        (None, Some(decision)) => decision.to_owned(),
        (None, None) => explanation.decision.to_owned(),
    }
}

fn header<'e>(explanation: &'e Explanation, name: &str) -> Option<&'e str> {
    let mut found = explanation
        .headers
        .iter()
        .filter(|(known, _)| known == name);
    found.next().and_then(|(_, value)| value.as_deref())
}

type Case<'a> = (&'a str, &'a str, &'a str, &'a [(&'a str, &'a str)], &'a str);

fn check(active: &mut ActivePlan, cases: &[Case<'_>]) {
    for (name, method, url, headers, expected) in cases {
        assert_eq!(
            line(&ask(active, method, url, headers)),
            *expected,
            "{name}"
        );
    }
}

#[test]
fn most_specific_route_wins() {
    check(
        &mut active("{}"),
        &[
            (
                "pattern_before_param",
                "GET",
                "x/api/v1/users/7",
                &[],
                "route=api;version=v1;reason=path",
            ),
            (
                "param_when_pattern_fails",
                "GET",
                "x/api/v1/users/me",
                &[],
                "route=api-any;version=v1;reason=path",
            ),
            (
                "method_falls_through",
                "PUT",
                "x/api/v1/users/7",
                &[],
                "route=api-any;version=v1;reason=path",
            ),
            ("no_route", "GET", "x/api/v1/users", &[], "pass"),
            (
                "trailing_slash_is_another_path",
                "GET",
                "x/api/v1/users/7/",
                &[],
                "pass",
            ),
            (
                "rest_may_be_empty",
                "GET",
                "x/cart",
                &[],
                "route=cart;version=v1;reason=default",
            ),
            (
                "rest_takes_all",
                "GET",
                "x/cart/a/b/c",
                &[],
                "route=cart;version=v1;reason=default",
            ),
            (
                "wildcard_host",
                "GET",
                "a.gold.example.com/cart/a",
                &[],
                "route=cart-gold;version=v1;reason=default",
            ),
            (
                "wildcard_needs_a_label",
                "GET",
                "gold.example.com/cart/a",
                &[],
                "route=cart;version=v1;reason=default",
            ),
            (
                "exact_host_with_port_any_case",
                "GET",
                "Shop.Gold.example.COM:80/cart",
                &[],
                "route=cart-shop;version=v1;reason=default",
            ),
            (
                "host_with_its_last_dot",
                "GET",
                "shop.gold.example.com.:80/cart",
                &[],
                "route=cart-shop;version=v1;reason=default",
            ),
            (
                "host_without_the_path_uses_routes_for_any_host",
                "GET",
                "shop.gold.example.com/api/v1/users/7",
                &[],
                "route=api;version=v1;reason=path",
            ),
            (
                "escapes_do_not_hide_a_route",
                "GET",
                "x/%63art/a",
                &[],
                "route=cart;version=v1;reason=default",
            ),
        ],
    );
}

#[test]
fn requested_versions_are_detected() {
    let api = "application/vnd.api+v1";
    let shop = "application/vnd.shop.v2+json;q=0.9";
    check(
        &mut active("{}"),
        &[
            (
                "accept_with_the_version_as_suffix",
                "GET",
                "x/cart",
                &[("accept", api)],
                "route=cart;version=v1;reason=accept",
            ),
            (
                "accept_takes_the_highest_minor",
                "GET",
                "x/cart",
                &[("accept", shop)],
                "route=cart;version=v2.3;reason=accept",
            ),
            (
                "path",
                "GET",
                "x/api/v2.0/users/7",
                &[],
                "route=api;version=v2;reason=path",
            ),
            (
                "header",
                "GET",
                "x/cart",
                &[("x-api-version", "2.0")],
                "route=cart;version=v2;reason=header",
            ),
            (
                "query",
                "GET",
                "x/cart?version=v2.3",
                &[],
                "route=cart;version=v2.3;reason=query",
            ),
            (
                "accept_before_path",
                "GET",
                "x/api/v2/users/7",
                &[("accept", api)],
                "route=api;version=v1;reason=accept",
            ),
            (
                "path_before_header",
                "GET",
                "x/api/v1/users/7",
                &[("x-api-version", "2")],
                "route=api;version=v1;reason=path",
            ),
            (
                "header_before_query",
                "GET",
                "x/cart?version=v1",
                &[("x-api-version", "2")],
                "route=cart;version=v2.3;reason=header",
            ),
            (
                "unknown_goes_to_the_default",
                "GET",
                "x/cart?version=v9",
                &[],
                "route=cart;version=v1;reason=unknown_version",
            ),
            (
                "nonsense_says_nothing",
                "GET",
                "x/cart?version=v2.0",
                &[("x-api-version", "2022-11-28")],
                "route=cart;version=v2;reason=query",
            ),
            (
                "empty_says_nothing",
                "GET",
                "x/cart?version=",
                &[("x-api-version", ""), ("accept", "")],
                "route=cart;version=v1;reason=default",
            ),
            (
                "contradiction_says_nothing",
                "GET",
                "x/cart",
                &[("x-api-version", "1"), ("x-api-version", "2")],
                "route=cart;version=v1;reason=default",
            ),
            (
                "reject_accept",
                "GET",
                "x/strict/v1",
                &[("accept", "application/vnd.strict.v3+json")],
                "406 unknown_version",
            ),
            (
                "reject_path",
                "GET",
                "x/strict/v3",
                &[],
                "404 unknown_version",
            ),
            (
                "the_first_that_answers_wins",
                "GET",
                "x/strict/v1",
                &[("x-api-version", "3")],
                "route=strict;version=v1;reason=path",
            ),
        ],
    );
}

#[test]
fn first_valid_color_counts() {
    let by_color = "route=cart;version=v2;reason=color";
    let default = "route=cart;version=v1;reason=default";
    let mut active = active("{}");
    check(
        &mut active,
        &[
            (
                "header",
                "GET",
                "x/cart",
                &[("x-envoy-traffic-color", "canary-v2")],
                by_color,
            ),
            (
                "cookie",
                "GET",
                "x/cart",
                &[("cookie", "a=b; traffic_color=canary-v2")],
                by_color,
            ),
            (
                "query",
                "GET",
                "x/cart?traffic_color=canary-v2",
                &[],
                by_color,
            ),
            (
                "baggage",
                "GET",
                "x/cart",
                &[("baggage", "x=y,traffic-color=canary-v2")],
                by_color,
            ),
            (
                "header_before_cookie",
                "GET",
                "x/cart",
                &[
                    ("x-envoy-traffic-color", "blue"),
                    ("cookie", "traffic_color=canary-v2"),
                ],
                default,
            ),
            (
                "cookie_before_query",
                "GET",
                "x/cart?traffic_color=canary-v2",
                &[("cookie", "traffic_color=blue")],
                default,
            ),
            (
                "invalid_falls_through",
                "GET",
                "x/cart?traffic_color=canary-v2",
                &[("x-envoy-traffic-color", "<script>")],
                by_color,
            ),
            (
                "upper_case",
                "GET",
                "x/cart",
                &[("x-envoy-traffic-color", "CANARY-V2")],
                default,
            ),
            (
                "too_long",
                "GET",
                "x/cart",
                &[("x-envoy-traffic-color", &"a".repeat(33))],
                default,
            ),
            (
                "wanted_before_color",
                "GET",
                "x/cart?traffic_color=canary-v2&version=v1",
                &[],
                "route=cart;version=v1;reason=query",
            ),
        ],
    );
    let explanation = ask(
        &mut active,
        "GET",
        "x/cart",
        &[("x-envoy-traffic-color", "BAD")],
    );
    assert_eq!(
        header(&explanation, "x-envoy-traffic-color"),
        Some("prod"),
        "invalid colors are not sent on"
    );
}

#[test]
fn verification_channel_needs_its_token() {
    let mut active = active(r#"{"services":{"shop":{"degraded":{"v2":"v1"}}}}"#);
    let token = ("x-stage-token", "sesame-sesame");
    check(
        &mut active,
        &[
            (
                "no_token",
                "GET",
                "x/cart",
                &[("x-stage", "v2.0")],
                "route=cart;version=v1;reason=default",
            ),
            (
                "wrong_token",
                "GET",
                "x/cart",
                &[("x-stage", "v2.0"), ("x-stage-token", "sesame")],
                "route=cart;version=v1;reason=default",
            ),
            (
                "reaches_a_degraded_version",
                "GET",
                "x/cart",
                &[("x-stage", "v2.0"), token],
                "route=cart;version=v2;reason=verification",
            ),
            (
                "other_requests_go_to_the_stable_version",
                "GET",
                "x/cart?version=v2.0",
                &[],
                "route=cart;version=v1;reason=query;degraded=v2",
            ),
        ],
    );
    let explanation = ask(&mut active, "GET", "x/cart", &[("x-stage", "v2.0"), token]);
    let removed = ("x-stage-token".to_owned(), None);
    assert!(
        explanation.headers.contains(&removed),
        "the token stops here"
    );
    let unused = ask(&mut active, "GET", "x/cart", &[("x-stage", "v9"), token]);
    assert!(
        unused.headers.contains(&removed),
        "also when it opens nothing"
    );
    let without = ask(&mut active, "GET", "x/cart", &[]);
    assert!(!without.headers.contains(&removed), "nothing to remove");
}

#[test]
fn decisions_apply_to_requests() {
    let decisions = r#"{"services":{
        "shop":{"frozen":{"v1":7},"disabled_routes":["old"]},
        "bucketed":{"share":100}}}"#;
    let mut active = active(decisions);
    check(
        &mut active,
        &[
            (
                "reads_go_on",
                "GET",
                "x/cart",
                &[],
                "route=cart;version=v1;reason=default",
            ),
            ("writes_wait", "POST", "x/cart", &[], "503 frozen_writes"),
            (
                "unknown_methods_are_writes",
                "PURGE",
                "x/cart",
                &[],
                "503 frozen_writes",
            ),
            (
                "sockets_may_write",
                "GET",
                "x/cart",
                &[("upgrade", "websocket")],
                "503 frozen_writes",
            ),
            (
                "other_versions_write",
                "POST",
                "x/cart?version=v2.0",
                &[],
                "route=cart;version=v2;reason=query",
            ),
            ("disabled", "GET", "x/old/1/2", &[], "404 disabled_route"),
            (
                "weight_by_decision",
                "GET",
                "x/bucketed",
                &[("x-user-id", "7")],
                "route=bucketed;version=v2;reason=rollout",
            ),
        ],
    );
    let refusal = ask(&mut active, "POST", "x/cart", &[]);
    assert_eq!(header(&refusal, "retry-after"), Some("7"));
    assert!(
        refusal.summary.contains(r#""service":"shop""#),
        "{}",
        refusal.summary
    );
}

#[test]
fn switches_override_the_policy() {
    let env = |key: &str| (key == "DISABLE_ROUTES").then(|| "/admin,/cart/secret".to_owned());
    let (switches, _) = Switches::resolve(Some("v2.0"), env);
    let mut active = active_with(switches, "{}");
    check(
        &mut active,
        &[
            (
                "route_version",
                "GET",
                "x/cart",
                &[],
                "route=cart;version=v2;reason=route_version",
            ),
            (
                "only_the_default",
                "GET",
                "x/cart?version=v1",
                &[],
                "route=cart;version=v1;reason=query",
            ),
            (
                "for_unknown_versions_too",
                "GET",
                "x/cart?version=v9",
                &[],
                "route=cart;version=v2;reason=unknown_version",
            ),
            (
                "services_without_it",
                "GET",
                "x/unitless",
                &[],
                "route=unitless;version=v1;reason=default",
            ),
            (
                "disabled_without_a_route",
                "GET",
                "x/admin/x",
                &[],
                "404 disabled_path",
            ),
            (
                "disabled_by_escapes_too",
                "GET",
                "x/cart/%73ecret",
                &[],
                "404 disabled_path",
            ),
        ],
    );
}

#[test]
fn upstreams_get_groups_and_features() {
    let mut active = active("{}");
    let explanation = ask(&mut active, "GET", "x/bucketed", &[]);
    let unit = "0".repeat(32);
    let cookie = format!("ombre_uid={unit}; Max-Age=86400; Path=/; HttpOnly; SameSite=Lax");
    assert_eq!(
        header(&explanation, "x-ombre-set-cookie"),
        Some(cookie.as_str())
    );
    let features = header(&explanation, "x-ombre-features").expect("features");
    let features: serde_json::Value = serde_json::from_str(features).expect("JSON");
    assert_eq!(features["look"], "dark \"é\"");
    assert!(features["old"].is_null());
    let groups = header(&explanation, "x-ombre-group").expect("groups");
    assert!(
        groups.starts_with("cart=") && groups.ends_with(",look=c"),
        "{groups}"
    );

    let again = ask(
        &mut active,
        "GET",
        "x/bucketed",
        &[("cookie", &format!("ombre_uid={unit}"))],
    );
    assert_eq!(header(&again, "x-ombre-set-cookie"), None, "set once");
    assert_eq!(
        header(&again, "x-ombre-group"),
        Some(groups),
        "the same group as in the first request"
    );
}

#[test]
fn request_without_a_unit_gets_features_but_no_group() {
    let explanation = ask(&mut active("{}"), "GET", "x/unitless", &[]);
    assert_eq!(
        header(&explanation, "x-ombre-features"),
        Some(r#"{"f":true}"#)
    );
    assert_eq!(header(&explanation, "x-ombre-group"), None);
}

#[test]
fn unit_with_two_values_does_not_count() {
    let headers = [("x-user-id", "alice"), ("x-user-id", "bob")];
    let explanation = ask(&mut active("{}"), "GET", "x/unitless", &headers);
    assert_eq!(header(&explanation, "x-ombre-group"), None);
}

#[test]
fn upstreams_get_color_and_metadata() {
    let mut active = active("{}");
    let sent = [
        ("cookie", "traffic_color=canary-v2"),
        ("baggage", "tenant=a;p=1,traffic-color=old"),
        ("baggage", "last=z"),
        ("x-build-id", "forged"),
        ("x-ombre-group", "forged"),
    ];
    // Baggage comes before the cookie: the color that an earlier hop resolved wins.
    let explanation = ask(&mut active, "GET", "x/cart?version=v2.0", &sent);
    assert_eq!(header(&explanation, "x-envoy-traffic-color"), Some("old"));
    let explanation = ask(
        &mut active,
        "GET",
        "x/cart?version=v2.0",
        &[sent[0], ("baggage", "tenant=a;p=1"), sent[2], sent[3]],
    );
    assert_eq!(
        header(&explanation, "baggage"),
        Some("traffic-color=canary-v2,tenant=a;p=1,last=z")
    );
    assert_eq!(
        header(&explanation, "x-envoy-traffic-color"),
        Some("canary-v2")
    );
    assert_eq!(header(&explanation, "x-ombre-version"), Some("v2.0"));
    assert_eq!(header(&explanation, "x-ombre-stage"), Some("canary"));
    assert!(
        explanation
            .headers
            .iter()
            .all(|(name, _)| name != "x-build-id"),
        "an application's own header is left alone"
    );
    let secret = ask(
        &mut active,
        "GET",
        "x/cart?version=v1",
        &[("x-api-version", "v9")],
    );
    assert_eq!(header(&secret, "x-ombre-version"), Some("v1.0"));
    assert_eq!(
        header(&secret, "x-ombre-build-id"),
        None,
        "the policy calls it secret"
    );
}

#[test]
fn ignored_color_is_replaced_in_baggage() {
    let text = POLICY.replacen("colors:", "color_sources: [header]\n    colors:", 1);
    let policy = policy(&text);
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), DecisionTable::default());
    for (name, sent, expected) in [
        (
            "claimed",
            "traffic-color=canary-v2,tenant=a",
            Some("traffic-color=prod,tenant=a"),
        ),
        ("no_color", "traffic-color=NONE", Some("traffic-color=prod")),
        ("others", "tenant=a", None),
    ] {
        let explanation = ask(&mut active, "GET", "x/cart", &[("baggage", sent)]);
        assert_eq!(header(&explanation, "baggage"), expected, "{name}");
        assert_eq!(
            header(&explanation, "x-envoy-traffic-color"),
            Some("prod"),
            "{name}"
        );
    }
}

#[test]
fn rewritten_requests_keep_the_original_path() {
    let mut active = active("{}");
    let explanation = ask(&mut active, "GET", "x/old/a%20b/c/d?q=1", &[]);
    assert_eq!(header(&explanation, ":path"), Some("/new/c/d/of/a%20b?q=1"));
    assert_eq!(
        header(&explanation, "x-envoy-original-path"),
        Some("/old/a%20b/c/d?q=1")
    );
    let explanation = ask(&mut active, "GET", "x/old/1/2?version=v2.3", &[]);
    assert_eq!(
        header(&explanation, ":path"),
        Some("/next/old/1/2?version=v2.3"),
        "the version's wins"
    );
}

#[test]
fn only_newer_and_valid_documents_are_applied() {
    let mut active = active("{}");
    let policy = policy(POLICY);
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let body = plan.encode(&DecisionTable::default());
    let seal = |kind, revision, of, body: &[u8]| {
        document::seal(kind, Revision::new(revision), Revision::new(of), body)
    };
    let old = seal(Kind::Policy, 1, 1, &body);
    assert_eq!(active.apply(&old), Ok(Applied::NotNewer));
    let noise = seal(Kind::Policy, 2, 2, b"noise");
    assert_eq!(
        active.apply(&noise),
        Err(ApplyError::Document(DocumentError::Body))
    );
    let early = seal(Kind::Decisions, 3, 2, &DecisionTable::default().encode());
    let other = ApplyError::OtherPolicy {
        needed: Revision::new(2),
        active: Revision::new(1),
    };
    assert_eq!(active.apply(&early), Err(other));
    assert_eq!(
        active.policy_revision(),
        Revision::new(1),
        "none of them changed anything"
    );
    assert_eq!(
        active.apply(&seal(Kind::Policy, 2, 2, &body)),
        Ok(Applied::Policy(Revision::new(2)))
    );
    assert_eq!(
        active.apply(&early),
        Ok(Applied::Decisions(Revision::new(3))),
        "now the policy is there"
    );
}

#[test]
fn only_disabled_paths_are_refused_before_the_first_policy() {
    let environment = |name: &str| (name == "DISABLE_ROUTES").then(|| "/admin".to_owned());
    let (switches, _) = Switches::resolve(None, environment);
    check(
        &mut ActivePlan::new(switches),
        &[
            ("empty", "GET", "x/cart", &[], "pass"),
            ("closed", "GET", "x/%61dmin/users", &[], "404 disabled_path"),
        ],
    );
}

#[test]
fn services_with_one_salt_keep_their_own_weights() {
    let policy = policy(
        "
apiVersion: ombre/v1
services:
  - name: a
    routes: [{ name: a, path: /a }]
    versions: [{ name: v1, cluster: c }]
    default: v1
    unit: [{ header: id }]
    experiment: { experiment: e, salt: shared, groups: [{ name: all, weight: 100 }] }
  - name: b
    routes: [{ name: b, path: /b }]
    versions: [{ name: v1, cluster: c }]
    default: v1
    unit: [{ header: id }]
    experiment: { experiment: e, salt: shared, groups: [{ name: none, weight: 0 }, { name: all, weight: 100 }] }
",
    );
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), DecisionTable::default());
    for url in ["x/a", "x/b"] {
        let explanation = ask(&mut active, "GET", url, &[("id", "7")]);
        assert_eq!(
            header(&explanation, "x-ombre-group"),
            Some("e=all"),
            "{url}"
        );
    }
}

/// A policy of one service with these fields.
fn service(fields: &str) -> ActivePlan {
    let policy = policy(&format!(
        "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: shop, path: '/{{*rest}}' }}]
    {fields}
"
    ));
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), DecisionTable::default());
    active
}

/// A release of v2.1, with this share of the users.
fn release(weight: &str) -> ActivePlan {
    service(&format!(
        "versions: [{{ name: v1, cluster: a }}, {{ name: v2.0, cluster: b }}, {{ name: v2.1, cluster: c }}]
    default: v2.0
    unit: [{{ header: x-user-id }}]
    rollout: {{ candidate: v2.1, weight: {weight} }}"
    ))
}

#[test]
fn release_decides_within_the_major_that_is_asked_for() {
    let accept = [("accept", "application/vnd.shop.v2+json")];
    let header = [("x-api-version", "2"), ("x-user-id", "ann")];
    for (weight, expected) in [("0", "v2.0"), ("100", "v2.1")] {
        let mut active = release(weight);
        for (name, url, headers) in [
            ("accept", "x/a", &accept[..]),
            ("header", "x/a", &header),
            ("query", "x/a?version=v2", &[]),
        ] {
            let line = line(&ask(&mut active, "GET", url, headers));
            let expected = format!("route=shop;version={expected};reason={name}");
            assert_eq!(line, expected, "{weight} %");
        }
        let pinned = ask(&mut active, "GET", "x/a?version=v2.1", &[]);
        assert_eq!(line(&pinned), "route=shop;version=v2.1;reason=query");
    }
    // Half of the users: as many as without a wish.
    let mut active = release("50");
    for number in 0..200 {
        let user = format!("user-{number}");
        let user = [("x-user-id", user.as_str())];
        let plain = ask(&mut active, "GET", "x/a", &user).version;
        let major = ask(&mut active, "GET", "x/a?version=v2", &user).version;
        assert_eq!(plain, major, "{number}");
    }
    let nobody = ask(&mut active, "GET", "x/a?version=v2", &[]);
    assert_eq!(nobody.version.as_deref(), Some("v2.0"), "without a unit");
}

#[test]
fn later_minors_serve_requests_for_earlier_ones() {
    let versions = "versions: [{ name: v1, cluster: a }, { name: v2.1, cluster: b }, { name: v2.4, cluster: c }]
    default: v1";
    let mut active = service(versions);
    for (asked, expected) in [
        ("v2.0", "version=v2.1;reason=query"),
        ("v2.2", "version=v2.4;reason=query"),
        ("v2.5", "version=v2.4;reason=query"),
        ("v3", "version=v1;reason=unknown_version"),
    ] {
        let line = line(&ask(
            &mut active,
            "GET",
            &format!("x/a?version={asked}"),
            &[],
        ));
        assert_eq!(line, format!("route=shop;{expected}"), "{asked}");
    }
    let mut active = service(&format!("{versions}\n    minors: exact"));
    let line = line(&ask(&mut active, "GET", "x/a?version=v2.0", &[]));
    assert_eq!(line, "route=shop;version=v1;reason=unknown_version");
}

#[test]
fn new_major_by_share_is_only_for_its_share() {
    let fields = "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    new_major: by_share
    default: v1
    unit: [{ header: x-user-id }]
    rollout: { candidate: v2, weight: 0 }";
    let mut active = service(fields);
    let both = "application/vnd.api.v2+json, application/vnd.api.v1+json;q=0.5";
    for (headers, expected) in [
        (("x-api-version", "2"), "version=v1;reason=unknown_version"),
        (("x-api-version", "2.0"), "version=v2;reason=header"),
        (("accept", both), "version=v1;reason=accept"),
    ] {
        let line = line(&ask(&mut active, "GET", "x/a", &[headers]));
        assert_eq!(line, format!("route=shop;{expected}"), "{headers:?}");
    }
}

#[test]
fn formats_and_parameters_of_others_are_no_wish() {
    let versions = "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    default: v1";
    let mut active = service(versions);
    let docker = "application/vnd.docker.distribution.manifest.v2+json";
    for (name, url, headers) in [
        ("format", "x/v2/a/manifests/1", ("accept", docker)),
        ("cache buster", "x/app.js?version=2.0.4", ("a", "b")),
        ("number", "x/list?version=2", ("a", "b")),
        ("color", "x/shirts?color=blue", ("a", "b")),
        ("date", "x/a", ("x-api-version", "2022-11-28")),
    ] {
        let line = line(&ask(&mut active, "GET", url, &[headers]));
        assert_eq!(line, "route=shop;version=v1;reason=default", "{name}");
    }
}

#[test]
fn sources_have_the_names_of_the_policy() {
    let mut active = service(
        "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    default: v1
    colors: { blue: v2 }
    color_sources: [{ header: x-lane }, { cookie: lane }, { query: color }, tag]
    detect:
      - { accept: { vendors: [acme.orders, '*'], parameter: Version } }
      - { content_type: { vendors: [], parameter: v } }
      - { header: api-version }
      - { query: api-version }",
    );
    for (url, sent, expected) in [
        (
            "x/a",
            ("accept", "application/vnd.acme.orders.v2+json"),
            "accept",
        ),
        ("x/a", ("accept", "application/vnd.other.v2+json"), "accept"),
        ("x/a", ("accept", "application/json; version=2"), "accept"),
        (
            "x/a",
            (
                "accept",
                "text/html, application/json;VERSION=\"2.0\";q=0.1",
            ),
            "accept",
        ),
        (
            "x/a",
            ("content-type", "application/json; charset=utf-8; v=2"),
            "content_type",
        ),
        ("x/a", ("api-version", "v2"), "header"),
        ("x/a?api-version=2", ("a", "b"), "query"),
        ("x/a?color=blue", ("a", "b"), "color"),
        ("x/a", ("x-lane", "blue"), "color"),
        ("x/a", ("cookie", "lane=; lane=blue"), "color"),
        ("x/a", ("x-traffic-tag", "blue"), "color"),
    ] {
        let line = line(&ask(&mut active, "POST", url, &[sent]));
        let expected = format!("route=shop;version=v2;reason={expected}");
        assert_eq!(line, expected, "{url} {sent:?}");
    }
}

#[test]
fn headers_have_the_names_of_the_policy() {
    let mut active = service(
        "versions: [{ name: v1, cluster: a, stage: prod }]
    default: v1
    headers: { version: X-Served-By, stage: x-env-stage, build_id: x-build-id, color: x-lane, features: x-flags }
    unit: [{ header: x-user-id }]
    experiment: { experiment: e, groups: [{ name: all, weight: 100, features: { a: true } }] }",
    );
    let sent = [
        ("x-build-id", "forged"),
        ("x-flags", "forged"),
        ("x-served-by", "forged"),
    ];
    let explanation = ask(&mut active, "GET", "x/a", &sent);
    for (name, expected) in [
        ("x-served-by", "v1.0"),
        ("x-env-stage", "prod"),
        ("x-lane", "prod"),
        ("x-flags", r#"{"a":true}"#),
    ] {
        let mut values = explanation.headers.iter().rev();
        let last = values.find(|(known, _)| known == name);
        assert_eq!(
            last.and_then(|(_, value)| value.as_deref()),
            Some(expected),
            "{name}"
        );
    }
    let removed = ("x-build-id".to_owned(), None);
    assert!(
        explanation.headers.contains(&removed),
        "nobody may forge it"
    );
}

#[test]
fn pages_get_a_cookie_and_their_parts_do_not() {
    let fields = "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    default: v1
    unit: [mint]
    rollout: { candidate: v2, weight: 50 }";
    let html = ("accept", "text/html,application/xhtml+xml");
    let minted = |active: &mut ActivePlan, sent: &[(&str, &str)]| {
        header(&ask(active, "GET", "x/a", sent), "x-ombre-set-cookie").map(str::to_owned)
    };
    let (mut any, mut pages) = (
        service(fields),
        service(&format!("{fields}\n    mint: {{ for: pages }}")),
    );
    for (name, sent, by_default, for_pages) in [
        (
            "page",
            &[("sec-fetch-dest", "document"), html][..],
            true,
            true,
        ),
        ("script", &[("sec-fetch-dest", "script")], false, false),
        ("image", &[("sec-fetch-dest", "image")], false, false),
        (
            "call of a script",
            &[("sec-fetch-dest", "empty")],
            true,
            false,
        ),
        ("old browser", &[html], true, true),
        ("program", &[], true, false),
    ] {
        assert_eq!(minted(&mut any, sent).is_some(), by_default, "{name}");
        assert_eq!(minted(&mut pages, sent).is_some(), for_pages, "{name}");
    }
    let mut named = service(&format!(
        "{fields}\n    mint: {{ cookie: visitor, domain: example.com, path: /shop, same_site: none, secure: auto }}"
    ));
    for (proto, secure) in [
        ("http", ""),
        ("HTTPS", "; Secure"),
        ("https, http", "; Secure"),
    ] {
        let question = Question {
            method: "GET".to_owned(),
            scheme: proto.to_owned(),
            authority: "x".to_owned(),
            target: "/a".to_owned(),
            headers: Vec::new(),
        };
        let cookie = explain(&mut named, &question);
        let cookie = header(&cookie, "x-ombre-set-cookie").map(str::to_owned);
        let unit = "0".repeat(32);
        let expected = format!(
            "visitor={unit}; Max-Age=31536000; Path=/shop; Domain=example.com; HttpOnly; SameSite=None{secure}"
        );
        assert_eq!(cookie, Some(expected), "{proto}");
    }
    let known = minted(&mut any, &[("cookie", "ombre_uid=; ombre_uid=abc")]);
    assert_eq!(known, None, "an empty cookie hides no other");
}

#[test]
fn caches_learn_what_a_response_depends_on_while_users_differ() {
    let fields = |weight: &str, more: &str| {
        format!(
            "versions: [{{ name: v1, cluster: a }}, {{ name: v2, cluster: b }}]
    default: v1
    detect: [path]
    unit: [{{ header: x-user-id }}, mint]
    rollout: {{ candidate: v2, weight: {weight} }}
    {more}"
        )
    };
    let known = [("x-user-id", "ann")];
    let groups = "experiment: { experiment: e, unit: [{ cookie: sid }], groups: [{ name: a, weight: 50 }, { name: b, weight: 50 }] }";
    let (vary, control) = ("x-ombre-vary", "x-ombre-cache-control");
    for (name, weight, more, sent, expected) in [
        ("nobody", "0", "", &known[..], vec![]),
        ("everybody", "100", "", &known, vec![]),
        ("some", "50", "", &known, vec![(vary, "x-user-id, cookie")]),
        (
            "new visitor",
            "50",
            "",
            &[],
            vec![(vary, "x-user-id, cookie"), (control, "private")],
        ),
        ("groups", "0", groups, &known, vec![(vary, "cookie")]),
        (
            "private",
            "50",
            "caching: private",
            &known,
            vec![(control, "private")],
        ),
        (
            "private for nobody",
            "0",
            "caching: private",
            &known,
            vec![],
        ),
        ("untouched", "50", "caching: untouched", &[], vec![]),
    ] {
        let mut active = service(&fields(weight, more));
        let explanation = ask(&mut active, "GET", "x/a", sent);
        let found = [vary, control].map(|name| Some((name, header(&explanation, name)?)));
        let found: Vec<_> = found.into_iter().flatten().collect();
        assert_eq!(found, expected, "{name}");
        let written = ask(&mut active, "POST", "x/a", sent);
        assert_eq!(header(&written, vary), None, "{name}: no cache stores it");
    }
}

#[test]
fn stage_chooses_a_group_too() {
    let mut active = service(
        "versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    default: v1
    unit: [{ header: x-user-id }]
    verification: { token: sesame-sesame }
    experiment: { experiment: e, groups: [{ name: a, weight: 100 }, { name: b, weight: 0, version: v2, features: { new: true } }] }",
    );
    let token = ("x-stage-token", "sesame-sesame");
    let user = ("x-user-id", "ann");
    for (name, sent, expected, features) in [
        (
            "group",
            &[("x-stage", "e=b"), token, user][..],
            "version=v2;reason=experiment",
            true,
        ),
        (
            "both",
            &[("x-stage", "v1, e=b"), token],
            "version=v1;reason=verification",
            true,
        ),
        (
            "no token",
            &[("x-stage", "e=b"), user],
            "version=v1;reason=default",
            false,
        ),
        (
            "no such group",
            &[("x-stage", "e=c"), token, user],
            "version=v1;reason=default",
            false,
        ),
    ] {
        let explanation = ask(&mut active, "GET", "x/a", sent);
        assert_eq!(
            line(&explanation),
            format!("route=shop;{expected}"),
            "{name}"
        );
        assert_eq!(
            header(&explanation, "x-ombre-features").is_some(),
            features,
            "{name}"
        );
        assert!(
            header(&explanation, "x-ombre-group") != Some("e=b"),
            "it does not count"
        );
    }
}

#[test]
fn routes_say_what_is_a_write() {
    let policy = policy(
        "
apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: dav, methods: [PROPFIND, MKCOL], path: '/dav/{*rest}' }
      - { name: graphql, path: /graphql, writes: never }
      - { name: legacy, path: /legacy, writes: always }
      - { name: search, path: /search, writes: [PUT] }
      - { name: rest, path: '/{*rest}' }
    versions: [{ name: v1, cluster: a }]
    default: v1
",
    );
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    let frozen = r#"{"services":{"shop":{"frozen":{"v1":7}}}}"#;
    let decisions: crate::decisions::Decisions = serde_json::from_str(frozen).expect("decisions");
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), decisions.table(&policy));
    for (method, url, expected) in [
        ("PROPFIND", "x/dav/a", "dav"),
        ("MKCOL", "x/dav/a", ""),
        ("GET", "x/dav/a", "rest"),
        ("REPORT", "x/other", "rest"),
        ("PURGE", "x/other", ""),
        ("POST", "x/graphql", "graphql"),
        ("GET", "x/legacy", ""),
        ("POST", "x/search", "search"),
        ("PUT", "x/search", ""),
    ] {
        let line = line(&ask(&mut active, method, url, &[]));
        let expected = match expected {
            "" => "503 frozen_writes".to_owned(),
            route => format!("route={route};version=v1;reason=default"),
        };
        assert_eq!(line, expected, "{method} {url}");
    }
}

#[test]
fn copies_that_envoy_mirrors_are_decided_like_their_originals() {
    let hosts = |more: &str| {
        let text = format!(
            "
apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: shop, hosts: [shop.example.com], path: '/{{*rest}}' }}{more}]
    versions: [{{ name: v1, cluster: a }}]
    default: v1
"
        );
        let policy = policy(&text);
        let plan = compile(&policy, &policy.slots(&SlotTables::default()));
        let mut active = ActivePlan::default();
        active.replace(plan, Revision::new(1), DecisionTable::default());
        ask(&mut active, "GET", "shop.example.com-shadow:8080/a", &[]).route
    };
    assert_eq!(hosts("").as_deref(), Some("shop"));
    let own = ", { name: copies, hosts: [shop.example.com-shadow], path: '/{*rest}' }";
    assert_eq!(hosts(own).as_deref(), Some("copies"));
}

#[test]
fn upstreams_learn_the_prefix_that_was_cut() {
    let mut active = service("versions: [{ name: v1, cluster: a }]\n    default: v1");
    drop(ask(&mut active, "GET", "x/a", &[]));
    let text = "
apiVersion: ombre/v1
services:
  - name: shop
    routes:
      - { name: cut, path: '/shop/{tenant}/{*rest}', rewrite: '/{rest}' }
      - { name: moved, path: '/old/{id}', rewrite: '/new/{id}' }
    versions: [{ name: v1, cluster: a }]
    default: v1
";
    let policy = policy(text);
    let plan = compile(&policy, &policy.slots(&SlotTables::default()));
    active.replace(plan, Revision::new(2), DecisionTable::default());
    let before = ("x-forwarded-prefix", "/edge");
    for (url, sent, expected) in [
        ("x/shop/ann/cart/1?a=b", &[][..], Some("/shop/ann")),
        ("x/shop/ann/cart", &[before], Some("/edge,/shop/ann")),
        ("x/old/7", &[], None),
    ] {
        let explanation = ask(&mut active, "GET", url, sent);
        assert_eq!(
            header(&explanation, "x-forwarded-prefix"),
            expected,
            "{url}"
        );
    }
}
