#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use serde_json::{Value, json};

use super::*;
use crate::load::load_text;

const NOW: Moment = Moment::from_unix_millis(1_000_000);

/// A policy whose `shop` has three versions, v1 the default, and these blocks.
fn policy(rest: &str) -> Policy {
    let text = format!(
        "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{{ name: cart, path: /cart }}, {{ name: admin, path: /admin }}]
    versions: [{{ name: v1, cluster: v1 }}, {{ name: v2, cluster: v2, build_id: b1 }}, {{ name: v3, cluster: v3 }}]
    default: v1
    unit: [mint]
{rest}
"
    );
    load_text(&text).unwrap().policy
}

const ROLLOUT: &str = "    rollout: { candidate: v2, weight: 10 }";

fn release(share: u8, degraded: bool, frozen: bool) -> BTreeMap<String, CandidateDecision> {
    let decision = CandidateDecision {
        is_on_probation: false,
        attempt: Attempt {
            candidate: "v2".to_owned(),
            build_id: Some("b1".to_owned()),
            stable: "v1".to_owned(),
        },
        decision: ReleaseDecision {
            decision_id: Default::default(),
            share: Share::whole_percent(share),
            degraded,
            shadow: Share::ZERO,
            frozen: frozen.then(|| Frozen::Leased(Turn::default())),
        },
        retry_after: 30,
        lease_ms: 35_000,
        earlier: Vec::new(),
        holds_the_next: false,
        serial: None,
        has_ended: false,
        moved_by: MovedBy::Evidence,
    };
    [("shop".to_owned(), decision)].into()
}

fn overrides(shop: &Value) -> Overrides {
    serde_json::from_value(json!({ "services": { "shop": shop } })).unwrap()
}

/// What holds for `shop`, and how many overrides have no effect.
fn holds(
    policy: &Policy,
    releases: &BTreeMap<String, CandidateDecision>,
    shop: &Value,
) -> (Value, usize) {
    let compiled = compile(policy, releases, &overrides(shop), NOW);
    let shop = serde_json::to_value(&compiled.decisions.services["shop"]).unwrap();
    (shop, compiled.without_effect.len())
}

#[test]
fn releases_and_overrides_are_combined() {
    let policy = policy(ROLLOUT);
    let failed = release(0, true, false);
    let later = NOW.unix_millis() + 1;
    let cases = [
        (
            "neither",
            BTreeMap::new(),
            json!({}),
            json!({ "share": 10 }),
            0,
        ),
        (
            "release_alone",
            release(25, false, false),
            json!({}),
            json!({ "share": 25 }),
            0,
        ),
        (
            "both_degrade",
            failed.clone(),
            json!({ "degraded": { "v3": "v1" } }),
            json!({ "share": 0, "degraded": { "v2": "v1", "v3": "v1" } }),
            0,
        ),
        (
            "sent_to_a_failed_candidate",
            failed.clone(),
            json!({ "degraded": { "v3": "v2" } }),
            json!({ "share": 0, "degraded": { "v2": "v1", "v3": "v1" } }),
            0,
        ),
        (
            "contradiction",
            failed.clone(),
            json!({ "degraded": { "v1": "v2" } }),
            json!({ "share": 0, "degraded": { "v2": "v1" } }),
            1,
        ),
        (
            "a_person_chose_the_receiver",
            failed,
            json!({ "degraded": { "v2": "v3" } }),
            json!({ "share": 0, "degraded": { "v2": "v3" } }),
            0,
        ),
        (
            "longer_wait_counts",
            release(50, false, true),
            json!({ "frozen": { "v2": { "until": later, "retry_after": 60 } } }),
            json!({ "share": 50, "frozen": { "v2": 60 } }),
            0,
        ),
        (
            "freeze_that_ended",
            BTreeMap::new(),
            json!({ "frozen": { "v1": { "until": NOW.unix_millis() } } }),
            json!({ "share": 10 }),
            0,
        ),
        (
            "disabled_route",
            BTreeMap::new(),
            json!({ "disabled_routes": { "admin": true } }),
            json!({ "share": 10, "disabled_routes": ["admin"] }),
            0,
        ),
        (
            "names_that_are_gone",
            BTreeMap::new(),
            json!({ "degraded": { "v4": "v1" }, "disabled_routes": { "old": true } }),
            json!({ "share": 10 }),
            2,
        ),
    ];
    for (name, releases, shop, expected, ignored) in cases {
        let found = holds(&policy, &releases, &shop);
        assert_eq!(found, (expected, ignored), "{name}");
    }
}

#[test]
fn release_counts_only_for_its_own_candidate() {
    let failed = release(0, true, false);
    let kept = json!({ "share": 0, "degraded": { "v2": "v1" } });
    let cases = [
        ("same", ROLLOUT, kept.clone()),
        (
            "weight_edited",
            "    rollout: { candidate: v2, weight: 50 }",
            kept.clone(),
        ),
        (
            "judged",
            "    rollout: { candidate: v2, weight: 10 }\n    degrade: {}",
            kept,
        ),
        (
            "other_candidate",
            "    rollout: { candidate: v3, weight: 5 }",
            json!({ "share": 5 }),
        ),
        ("no_rollout", "", json!({})),
    ];
    for (name, rest, expected) in cases {
        assert_eq!(
            holds(&policy(rest), &failed, &json!({})).0,
            expected,
            "{name}"
        );
    }
    let mut other_build = failed;
    other_build.get_mut("shop").unwrap().attempt.build_id = Some("b0".to_owned());
    let found = holds(&policy(ROLLOUT), &other_build, &json!({})).0;
    assert_eq!(found, json!({ "share": 10 }), "another build is new");
}

#[test]
fn patch_changes_only_what_it_names() {
    let before =
        overrides(&json!({ "degraded": { "v2": "v1" }, "disabled_routes": { "cart": true } }));
    let patched = |patch: Value| {
        let patch = serde_json::from_value(json!({ "services": patch })).unwrap();
        serde_json::to_value(before.clone().with(patch)).unwrap()["services"].take()
    };
    let cases = [
        (
            "one_more",
            json!({ "shop": { "disabled_routes": { "admin": true } } }),
            json!({ "shop": { "degraded": { "v2": "v1" }, "disabled_routes": { "admin": true, "cart": true } } }),
        ),
        (
            "one_less",
            json!({ "shop": { "degraded": { "v2": null } } }),
            json!({ "shop": { "disabled_routes": { "cart": true } } }),
        ),
        ("service", json!({ "shop": null }), json!({})),
    ];
    for (name, patch, expected) in cases {
        assert_eq!(patched(patch), expected, "{name}");
    }
}

#[test]
fn problems_of_overrides_name_place_and_fix() {
    let policy = policy(ROLLOUT);
    let cases = [
        (
            json!({ "degraded": { "v2": "v9" } }),
            "overrides: services.shop.degraded.v2: `v9` is not a version of this service: it has `v1`, `v2`, `v3`",
        ),
        (
            json!({ "degraded": { "v2": "v2" } }),
            "overrides: services.shop.degraded.v2: the version cannot take its own requests",
        ),
        (
            json!({ "degraded": { "v2": "v1", "v1": "v3" } }),
            "overrides: services.shop.degraded.v2: `v1` is degraded itself",
        ),
        (
            json!({ "frozen": { "v2": { "until": 5 } } }),
            "overrides: services.shop.frozen.v2: until 5 is in the past: give a later time, in Unix milliseconds",
        ),
        (
            json!({ "disabled_routes": { "old": true } }),
            "overrides: services.shop.disabled_routes.old: is not a route of this service",
        ),
    ];
    for (shop, expected) in cases {
        let problems = overrides(&shop).check(&policy, NOW).unwrap_err();
        assert_eq!(problems.to_string(), expected);
    }
}

#[test]
fn table_has_the_numbers_of_the_plan() {
    let text = "apiVersion: ombre/v1
services:
  - { name: a, routes: [{ name: a, path: /a }], versions: [{ name: v1, cluster: a }], default: v1 }
  - { name: b, routes: [{ name: b, path: /b }, { name: c, path: /c }], versions: [{ name: v1, cluster: b }, { name: v2, cluster: c }], default: v1 }
";
    let policy = load_text(text).unwrap().policy;
    let overrides = json!({ "services": { "b": { "degraded": { "v2": "v1" }, "disabled_routes": { "c": true } } } });
    let overrides = serde_json::from_value(overrides).unwrap();
    let table = compile(&policy, &BTreeMap::new(), &overrides, NOW).table;
    assert_eq!(table.services.len(), 2);
    assert_eq!(table.services[1].degraded, [(1, 0)]);
    assert_eq!(table.services[1].disabled_routes, [2]);
}

#[test]
fn override_against_a_fail_back_names_the_way_out() {
    let shop = overrides(&json!({ "degraded": { "v1": "v2" } }));
    let decided = compile(&policy(ROLLOUT), &release(0, true, false), &shop, NOW);
    let [problem] = &decided.without_effect[..] else {
        panic!("{:?}", decided.without_effect)
    };
    assert_eq!(problem.path, "services.shop.degraded.v1");
    let expected = "`v1` serves the users of `v2`, which was rolled back: `ombre set-weight shop 100 --reason WHY` gives";
    assert!(problem.message.starts_with(expected), "{}", problem.message);
}

#[test]
fn traffic_adds_up_with_its_reasons() {
    let groups = "    experiment: { experiment: look, groups: [{ name: old, weight: 80 }, { name: new, weight: 20, version: v3 }] }";
    let with_groups = format!("{ROLLOUT}\n{groups}");
    for (name, rest, releases, shop, expected) in [
        (
            "no_rollout",
            "",
            BTreeMap::new(),
            json!({}),
            "v1 100% default",
        ),
        (
            "rollout",
            ROLLOUT,
            release(25, false, false),
            json!({}),
            "v1 75% default, v2 25% rollout",
        ),
        (
            "failed_back",
            ROLLOUT,
            release(0, true, false),
            json!({}),
            "v1 100% default, v2 0% ",
        ),
        (
            "override",
            ROLLOUT,
            release(25, false, false),
            json!({ "degraded": { "v1": "v3" } }),
            "v2 25% rollout, v3 75% override of v1",
        ),
        (
            "experiment",
            &with_groups,
            release(50, false, false),
            json!({}),
            "v1 40% default, v2 40% rollout, v3 20% experiment look",
        ),
    ] {
        let policy = policy(rest);
        let decided = compile(&policy, &releases, &overrides(&shop), NOW);
        let health = Default::default();
        let traffic: Vec<_> = policy.traffic(&decided.decisions, &health).collect();
        let [("shop", traffic)] = &traffic[..] else {
            panic!("{name}: {traffic:?}")
        };
        let parts = traffic.iter().map(|part| {
            let by = part.by.join(" and ");
            format!("{} {} {by}", part.version, part.share)
        });
        assert_eq!(parts.collect::<Vec<_>>().join(", "), expected, "{name}");
    }
}

#[test]
fn shadow_needs_another_version_that_serves() {
    let policy = policy(ROLLOUT);
    for (degraded, share, expected) in [(true, 20, vec![(1, 0), (1, 1)]), (false, 0, vec![])] {
        let mut releases = release(0, degraded, false);
        for release in releases.values_mut() {
            release.decision.shadow = Share::whole_percent(20);
        }
        let compiled = compile(&policy, &releases, &Overrides::default(), NOW);
        let shop = &compiled.table.services[0];
        assert_eq!(shop.share, Some(Share::whole_percent(share)));
        assert_eq!(shop.degraded, expected);
    }
}
