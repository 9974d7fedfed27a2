//! Requests that choose their version themselves, and what caches and the next hop learn about them.

#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use ombre_plan::active::ActivePlan;

use super::{ask, header, line, service};

fn release(weight: u32, more: &str) -> ActivePlan {
    service(&format!(
        "versions: [{{ name: v1, cluster: a }}, {{ name: v2.3, cluster: b }}]
    default: v1
    colors: {{ canary: v2.3, blue: v2.3, rebeccapurple: v2.3, transparent: v2.3, blue-2: v2.3, beef: v2.3, old: v1 }}
    rollout: {{ candidate: v2.3, weight: {weight} }}
    {more}"
    ))
}

/// Asks with headers that are written as `name: value`, separated by ` | `.
fn get(active: &mut ActivePlan, query: &str, sent: &str) -> super::Explanation {
    let sent: Vec<_> = sent
        .split(" | ")
        .filter_map(|it| it.split_once(": "))
        .collect();
    ask(active, "GET", &format!("x/a{query}"), &sent)
}

#[test]
fn major_of_the_candidate_alone_reaches_it_at_any_share() {
    let (found, unknown) = ("v2.3;reason=query", "v1;reason=unknown_version");
    for weight in [0, 1, 100] {
        for (more, asked, expected) in [
            ("", "v2", found),
            ("", "v2.0", found),
            ("", "v2.3", found),
            ("", "v2.4", found),
            ("", "v3", unknown),
            ("", "v1", "v1;reason=query"),
            ("minors: exact", "v2", found),
            ("minors: exact", "v2.1", unknown),
            ("on_unknown: reject", "v2", found),
        ] {
            let answer = get(&mut release(weight, more), &format!("?version={asked}"), "");
            let expected = format!("route=shop;version={expected}");
            assert_eq!(line(&answer), expected, "{asked} at {weight} % {more}");
        }
    }
}

#[test]
fn color_parameter_counts_last_and_only_for_lanes() {
    for (more, query, sent, expected) in [
        ("", "?color=canary", "", "canary"),
        ("", "?color=blue-2", "", "blue-2"),
        ("", "?color=beef", "", "beef"),
        ("", "?color=Red&color=canary", "", "canary"),
        ("", "?color=blue", "", "prod"),
        ("", "?color=rebeccapurple", "", "prod"),
        ("", "?color=transparent", "", "prod"),
        ("", "?color=undeclared", "", "prod"),
        ("", "?color=canary&traffic_color=old", "", "old"),
        ("color_sources: [query]", "?color=canary", "", "canary"),
        (
            "color_sources: [query, cookie]",
            "?color=canary",
            "cookie: traffic_color=old",
            "old",
        ),
        ("color_sources: [header]", "?color=canary", "", "prod"),
        (
            "color_sources: [{ query: traffic_color }]",
            "?color=canary",
            "",
            "prod",
        ),
        (
            "color_sources: [query, { query: color }]",
            "?color=blue",
            "",
            "blue",
        ),
    ] {
        let answer = get(&mut release(0, more), query, sent);
        let color = header(&answer, "x-envoy-traffic-color");
        assert_eq!(color, Some(expected), "{query} {more}");
    }
}

#[test]
fn caches_learn_of_every_choice_outside_the_url() {
    const VERSIONS: &str = "accept, x-api-version";
    let second_group = "experiment: { experiment: e, unit: [{ header: u }], groups: [{ name: a, weight: 0 }, { name: b, weight: 100 }] }
    detect: [path]
    color_sources: [query]";
    let token = "verification: { token: sesame-sesame }";
    let color = "x-envoy-traffic-color";
    for weight in [0, 100] {
        for (more, query, sent, vary, is_private) in [
            ("", "", "accept: text/html | cookie: a=b", "", false),
            ("", "?version=v2", "", "", false),
            ("", "?color=canary", "", "", false),
            ("", "?page=2", "x-envoy-traffic-color: prod", "", false),
            (
                "",
                "?color=canary",
                "x-envoy-traffic-color: prod",
                color,
                false,
            ),
            ("", "", "x-envoy-traffic-color: canary", color, true),
            ("", "", "x-envoy-traffic-color: next-hop", color, false),
            ("", "", "cookie: traffic_color=old", "cookie", true),
            ("", "", "baggage: traffic-color=canary", "baggage", true),
            (
                "color_sources: [tag]",
                "",
                "x-traffic-tag: next-hop",
                "x-traffic-tag",
                true,
            ),
            ("", "", "x-api-version: 2", VERSIONS, false),
            ("", "", "x-api-version: 9", VERSIONS, false),
            (
                "detect: [content_type]",
                "",
                "content-type: application/vnd.api+v2",
                "content-type",
                false,
            ),
            ("caching: private", "", "x-api-version: 2", "", true),
            ("caching: untouched", "", "x-api-version: 2", "", false),
            (
                token,
                "",
                "x-stage: v2 | x-stage-token: sesame-sesame",
                "",
                true,
            ),
            (token, "", "x-stage: v2", "", false),
            (second_group, "", "u: 7", "u", false),
        ] {
            // With two API numbers, every response names the headers that select one.
            let selects = !more.contains("detect:") && !more.contains("caching:");
            let vary = match (selects, vary) {
                (true, "" | VERSIONS) => VERSIONS.to_owned(),
                (true, _) => format!("{VERSIONS}, {vary}"),
                (false, _) => vary.to_owned(),
            };
            let answer = get(&mut release(weight, more), query, sent);
            let found = (
                header(&answer, "x-ombre-vary").unwrap_or_default(),
                header(&answer, "x-ombre-cache-control") == Some("private"),
            );
            assert_eq!(
                found,
                (&*vary, is_private),
                "{query} {sent} at {weight} % {more}"
            );
        }
    }
}

#[test]
fn minted_unit_joins_the_cookies_of_the_request() {
    for (sent, kept) in [
        ("", None),
        ("sec-fetch-mode: navigate", Some("")),
        ("cookie: a=1;", Some("a=1; ")),
        ("cookie: a=1; b=2 | cookie: c=3", Some("a=1; b=2; c=3; ")),
        ("cookie: ombre_uid=known", None),
    ] {
        let answer = get(&mut release(50, ""), "", sent);
        let expected = kept.map(|kept| format!("{kept}ombre_uid={}", "0".repeat(32)));
        assert_eq!(header(&answer, "cookie"), expected.as_deref(), "{sent}");
    }
}
