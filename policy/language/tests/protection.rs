//! Which requests `local_breaker`, `degrade.rescue` and `rollout.pin_pages` may take from the candidate.

use ombre_language::compile::compile;
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::Revision;
use ombre_plan::headers::HeaderMap;
use ombre_plan::outcomes::{Batch, Ending};
use ombre_plan::plan::Plan;
use ombre_plan::protection::Passage::{Candidate, Rescuable, Stable};
use ombre_plan::verdict::{HeaderEdit, Verdict};

const POLICY: &str = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: /shop }]
    versions: [{ name: v1, cluster: shop_v1 }, { name: v2, cluster: shop_v2 }]
    default: v1
    verification: open
    rollout: { candidate: v2, weight: 100 }
    local_breaker: true
    degrade: { rescue: {} }
";
const SYNC_LOG: &str = "sync_log: { apply_url: 'http://shop.test/' }";

#[expect(clippy::expect_used, reason = "a test that cannot go on must stop")]
fn activate(text: &str) -> ActivePlan {
    let policy = load_text(text).expect(text).policy;
    let body = compile(&policy, &policy.slots(&SlotTables::default()))
        .with_slot_note("note".to_owned())
        .encode(&DecisionTable::default());
    let (plan, decisions) = Plan::decode(&body).expect("a plan");
    let mut active = ActivePlan::default();
    active.replace(plan, Revision::new(1), decisions);
    active
}

/// The headers that a request gets, one on each line.
fn written(policy: &str, headers: &[(&str, &str)]) -> String {
    let mut active = activate(policy);
    let headers = HeaderMap::encode(headers);
    let mut text = String::new();
    if let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) {
        routed.protect(true, |_, allowed| Some(allowed));
        routed.write(|edit| {
            text += &match edit {
                HeaderEdit::Set(name, value) => format!("{name}: {}\n", value.escape_ascii()),
                HeaderEdit::Remove(name) => format!("no {name}\n"),
            };
        });
    }
    text
}

#[test]
fn unsafe_method_is_repeated_only_if_the_route_never_writes() {
    for (writes, method, is_repeated) in [
        ("[GET]", "POST", false),
        ("[POST]", "DELETE", false),
        ("[POST]", "GET", true),
        ("never", "POST", true),
    ] {
        let policy = POLICY.replace("/shop }", &format!("/shop, writes: {writes} }}"));
        let found = written(&policy, &[(":method", method), (":path", "/shop")]);
        assert_eq!(
            found.contains("x-envoy-max-retries: 1"),
            is_repeated,
            "{writes} {method}"
        );
    }
}

#[test]
fn only_files_with_a_hash_are_fetched_from_the_other_build() {
    for (path, is_fetched) in [
        ("/cart-B-x3_aQz.js", true),
        ("/7.3f2a9c1d.chunk.js", true),
        ("/_nuxt/DlAUqK2U.js", true),
        ("/_app/immutable/chunks/BHs8FnOA.js", true),
        ("/_app/immutable/chunks/Bhsafnoa.js", true),
        ("/assets/DlAUqK2U.css", true),
        ("/jquery-3.7.1.js", false),
        ("/myComponent.js", false),
        ("/order-12345678", false),
    ] {
        let found = written(
            &POLICY.replace("/shop", path),
            &[(":method", "GET"), (":path", path)],
        );
        assert_eq!(found.contains("status-codes: 404"), is_fetched, "{path}");
    }
}

#[test]
fn minted_cookie_goes_upstream_only_beside_others_or_with_a_first_page() {
    let policy = POLICY.replace("100 }", "50 }\n    unit: [mint]");
    let page = ("sec-fetch-mode", "navigate");
    for (method, header, is_forwarded) in [
        ("POST", ("accept", "*/*"), false),
        ("GET", ("accept", "*/*"), false),
        ("POST", page, false),
        ("POST", ("cookie", ""), false),
        ("POST", ("cookie", "session=1"), true),
        ("GET", page, true),
    ] {
        let found = written(&policy, &[(":method", method), (":path", "/shop"), header]);
        assert!(found.contains("cookie: ombre_uid="), "{found}");
        let has_cookie = found.lines().any(|it| it.starts_with("cookie: "));
        assert_eq!(has_cookie, is_forwarded, "{method} {header:?}");
    }
}

#[test]
fn cookies_of_ombre_alone_do_not_reach_the_upstream() {
    let idle = POLICY.replace("weight: 100", "weight: 0");
    let testing =
        format!("{idle}    experiment: {{ experiment: a, groups: [{{ name: b, weight: 100 }}] }}");
    let (program, browser) = (("accept", "*/*"), ("origin", "https://shop.test"));
    for (policy, method, cookies, client, is_removed) in [
        (&idle, "POST", "ombre_uid=a", program, true),
        (&idle, "PUT", "ombre_page_1=2; ombre_uid=a;", program, true),
        (&idle, "POST", "ombre_uid=a; session=1", program, false),
        (&idle, "POST", "ombre_uid=a", ("cookie", "session=1"), false),
        (&idle, "POST", "ombre_uid=a", browser, false),
        (
            &idle,
            "POST",
            "$Version=1; ombre_uid=a;$Path=/",
            program,
            true,
        ),
        (&idle, "GET", "ombre_uid=a", program, false),
        (
            &idle,
            "GET",
            "ombre_page_1=2; ombre_page_3=4",
            browser,
            true,
        ),
        (&idle, "POST", "ombre_page_1=2", browser, true),
        (&idle, "GET", "ombre_page_1=2; session=1", browser, false),
        (&testing, "POST", "ombre_uid=a", program, false),
    ] {
        let headers = [
            (":method", method),
            (":path", "/shop"),
            ("cookie", cookies),
            client,
        ];
        let found = written(policy, &headers);
        assert_eq!(found.contains("no cookie"), is_removed, "{headers:?}");
    }
}

#[test]
fn signed_cookie_header_is_not_changed() {
    let split = POLICY.replace("weight: 100", "weight: 50");
    for (cookies, edit) in [
        ("session=1", "\ncookie: session=1; ombre_uid="),
        ("ombre_uid=a", "\nno cookie"),
    ] {
        for (signed, is_edited) in [("host", true), ("cookie;host", false)] {
            let authorization = format!("AWS4-HMAC-SHA256 SignedHeaders={signed}");
            let headers = [
                (":method", "PUT"),
                (":path", "/shop"),
                ("cookie", cookies),
                ("authorization", &authorization),
            ];
            let found = format!("\n{}", written(&split, &headers));
            assert_eq!(found.contains(edit), is_edited, "{headers:?}: {found}");
        }
    }
}

#[test]
fn signed_baggage_is_changed_only_if_it_has_a_member_of_ombre() {
    let policy = format!("{POLICY}    colors: {{ blue: v1 }}");
    for (baggage, signed, is_edited) in [
        ("a=1", "host", true),
        ("a=1", "baggage;host", false),
        ("a=1,traffic-color=red", "baggage;host", true),
    ] {
        let authorization = format!("AWS4-HMAC-SHA256 SignedHeaders={signed}");
        let headers = [
            (":path", "/shop"),
            ("x-envoy-traffic-color", "blue"),
            ("baggage", baggage),
            ("authorization", &authorization),
        ];
        let found = format!("\n{}", written(&policy, &headers));
        assert_eq!(
            found.contains("\nbaggage: "),
            is_edited,
            "{headers:?}: {found}"
        );
    }
}

#[test]
fn rule_on_a_claimed_unit_makes_responses_private() {
    let policy = "apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: all, path: /shop }]
    versions: [{ name: v1, cluster: a }, { name: v2, cluster: b }]
    default: v1
    unit: [{ claim: sub }]
    rules: [{ audience: { unit: [ann] }, version: v2 }]";
    let found = written(policy, &[(":method", "GET"), (":path", "/shop")]);
    assert!(found.contains("x-ombre-cache-control: private"), "{found}");
}

#[test]
fn no_unit_is_minted_where_the_browser_may_have_withheld_one() {
    let (page, call) = (("sec-fetch-mode", "navigate"), ("sec-fetch-mode", "cors"));
    let plain_page = ("accept", "text/html,application/xhtml+xml");
    let foreign = ("sec-fetch-site", "cross-site");
    for (same_site, method, sent, is_minted) in [
        ("lax", "POST", [page, foreign], false),
        ("lax", "POST", [page, ("sec-fetch-site", "same-site")], true),
        ("lax", "GET", [page, foreign], true),
        ("lax", "POST", [call, foreign], true),
        ("lax", "POST", [plain_page, ("origin", "http://pay")], false),
        ("lax", "POST", [plain_page, ("origin", "null")], false),
        ("lax", "POST", [plain_page, ("origin", "http://a:81")], true),
        ("strict", "GET", [page, foreign], false),
        ("none", "POST", [page, foreign], true),
    ] {
        let split = POLICY.replace("weight: 100", "weight: 50");
        let policy = format!("{split}    mint: {{ same_site: {same_site} }}");
        let target = [
            (":method", method),
            (":authority", "a:81"),
            (":path", "/shop"),
        ];
        let found = written(&policy, &[&target[..], &sent].concat());
        let has_cookie = found.contains("x-ombre-set-cookie: ombre_uid=");
        assert_eq!(has_cookie, is_minted, "{same_site} {method} {sent:?}");
    }
}

#[test]
fn page_keeps_its_build_until_it_navigates() {
    let ask = |weight: u8, headers: &[(&str, &str)]| {
        let policy = POLICY.replace(
            "100 }",
            &format!("{weight}, pin_pages: true }}\n    unit: [{{ header: user }}]"),
        );
        written(
            &policy,
            &[&[(":method", "GET"), (":path", "/shop")], headers].concat(),
        )
    };
    let pin_of = |text: &str| {
        Some(
            text.split_once("x-ombre-set-cookie: ")?
                .1
                .split(';')
                .next()?
                .to_owned(),
        )
    };
    let page = ("sec-fetch-mode", "navigate");
    let plain_page = ("accept", "text/html,application/xhtml+xml,*/*");
    let old = pin_of(&ask(0, &[page])).expect("a pin");
    let new = pin_of(&ask(99, &[plain_page, ("user", "1")])).expect("a pin");
    let forged = format!("{}.0", new.split('.').next().unwrap_or_default());
    for (name, weight, pin, headers, version, sets_pin, is_private) in [
        ("old page", 100, old.as_str(), &[][..], "v1", false, true),
        (
            "its frame",
            100,
            &old,
            &[page, ("sec-fetch-dest", "iframe")],
            "v1",
            false,
            true,
        ),
        (
            "its object",
            100,
            &old,
            &[page, ("sec-fetch-dest", "object")],
            "v1",
            false,
            true,
        ),
        (
            "its prerender",
            100,
            &old,
            &[page, ("sec-purpose", "prefetch;prerender")],
            "v1",
            false,
            true,
        ),
        (
            "second page in the watch",
            100,
            &new,
            &[page],
            "v2",
            true,
            true,
        ),
        (
            "first visit between releases",
            0,
            "a=b",
            &[page],
            "v1",
            true,
            false,
        ),
        ("reload", 100, &old, &[page], "v2", true, true),
        ("plain reload", 100, &old, &[plain_page], "v2", true, true),
        (
            "reload between releases",
            0,
            &old,
            &[page],
            "v1",
            false,
            false,
        ),
        (
            "new page with another unit",
            99,
            &new,
            &[],
            "v2",
            false,
            true,
        ),
        ("no share", 0, &forged, &[], "v1", false, false),
        ("tester", 100, &old, &[("x-stage", "v2")], "v2", false, true),
        (
            "API client",
            100,
            "a=b",
            &[("accept", "text/html, */*")],
            "v2",
            false,
            false,
        ),
    ] {
        let text = ask(weight, &[headers, &[("cookie", pin)]].concat());
        assert!(
            text.contains(&format!("version={version}")),
            "{name}: {text}"
        );
        assert_eq!(
            (pin_of(&text).is_some(), text.contains("private")),
            (sets_pin, is_private),
            "{name}: {text}"
        );
    }
}

#[test]
fn page_keeps_the_builds_of_its_whole_group() {
    let group = |weight: u8| {
        let rollout =
            format!("{weight}, group: all, pin_pages: true }}\n    unit: [{{ header: user }}]");
        let ui = POLICY.replace("100 }", &rollout).replace("rescue: {}", "");
        let api = ui
            .split_once("services:\n")
            .unwrap()
            .1
            .replace("shop", "api")
            .replace("pages,", "calls,");
        ui.replace("shop_v2", "shop_v2, build_id: ui") + &api.replace(", pin_pages: true", "")
    };
    let mut new = 0;
    for user in 0..40 {
        let ask = |weight, path, header| {
            written(
                &group(weight),
                &[
                    (":method", "GET"),
                    (":path", path),
                    ("user", &user.to_string()),
                    header,
                ],
            )
        };
        let page = ask(20, "/shop", ("sec-fetch-mode", "navigate"));
        let pin = page
            .split_once("set-cookie: ")
            .unwrap()
            .1
            .split(';')
            .next()
            .unwrap();
        let is_new = page.contains("version=v2");
        for path in ["/shop", "/api"] {
            assert_eq!(
                ask(80, path, ("cookie", pin)).contains("version=v2"),
                is_new,
                "{user} {path}"
            );
        }
        new += usize::from(is_new);
    }
    assert!((1..20).contains(&new), "{new}");
}

#[test]
fn both_builds_count_the_same_fraction_of_open_pages() {
    let step = |build: &str, weight: u8| {
        let rollout = format!("{weight}, pin_pages: true }}\n    unit: [{{ header: user }}]");
        let version = format!("shop_v2, build_id: {build}");
        activate(
            &POLICY
                .replace("100 }", &rollout)
                .replace("shop_v2", &version),
        )
    };
    // Returns the version, whether the request is compared, and the new pin.
    let send = |active: &mut ActivePlan, user: &str, header: (&str, &str)| {
        let headers = HeaderMap::encode(&[
            (":method", "GET"),
            (":path", "/shop"),
            ("user", user),
            header,
        ]);
        let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
            panic!("no route");
        };
        let mut batch = Batch::default();
        routed.counted().unwrap().count(&mut batch, Ending::Ok, 1);
        let mut outcomes = batch.service("shop").flat_map(|(.., it)| it.outcomes());
        let is_compared = outcomes.any(|(outcome, _)| outcome.decided);
        let version = usize::from(routed.version() == "v2");
        let mut pin = String::new();
        routed.write(|edit| {
            if let HeaderEdit::Set(name, value) = edit
                && name.ends_with("set-cookie")
            {
                pin = value.escape_ascii().to_string();
            }
        });
        (version, is_compared, pin)
    };
    for (name, build, weight, expected) in [
        ("before the release", "b", 0, 0..1),
        // Pages of the failed build follow the share, and those of the stable one are left out.
        ("in an earlier release", "a", 10, 70..130),
        ("in the first step", "b", 10, 160..240),
        ("in this step", "b", 50, 920..1080),
    ] {
        let mut earlier = step(build, weight);
        let mut now = step("b", 50);
        let mut compared = [0; 2];
        for user in (0..2000).map(|user| user.to_string()) {
            let (.., pin) = send(&mut earlier, &user, ("sec-fetch-mode", "navigate"));
            let (version, is_compared, _) = send(&mut now, &user, ("cookie", &pin));
            compared[version] += u32::from(is_compared);
        }
        assert!(
            compared.iter().all(|it| expected.contains(it)),
            "loaded {name}: {compared:?}"
        );
    }
}

#[test]
fn passage_depends_on_policy_and_request() {
    let (same, plain) = (("", ""), ("accept", "*/*"));
    for ((from, to), header, expected) in [
        (same, plain, Some(Rescuable)),
        (same, ("upgrade", "websocket"), Some(Candidate)),
        (same, ("x-envoy-retry-on", "reset"), Some(Candidate)),
        (same, ("x-envoy-max-retries", "5"), Some(Candidate)),
        (same, ("x-api-version", "2"), None),
        (same, ("x-stage", "v2"), None),
        (same, ("x-api-version", "1"), Some(Stable)),
        (
            ("/shop }", "/shop, writes: always }"),
            plain,
            Some(Candidate),
        ),
        (
            ("shop_v2 }", "shop_v2, rewrite: /new }"),
            plain,
            Some(Candidate),
        ),
        (("rescue: {}", ""), plain, Some(Candidate)),
        (("rescue: {}", SYNC_LOG), plain, None),
        (("degrade: { rescue: {} }", ""), plain, None),
        (
            (
                "local_breaker: true\n    degrade: { rescue: {} }",
                "degrade: {}",
            ),
            plain,
            None,
        ),
    ] {
        let mut active = activate(&POLICY.replace(from, to));
        let headers = HeaderMap::encode(&[(":method", "GET"), (":path", "/shop"), header]);
        let Verdict::Route(mut routed) = active.decide(HeaderMap::new(&headers), || [0; 16]) else {
            panic!("{to} {header:?} is not routed");
        };
        assert_eq!(
            routed.protect(true, |_, allowed| Some(allowed)),
            expected,
            "{to} {header:?}"
        );
    }
}

#[test]
fn mistakes_name_their_place() {
    for (degrade, expected) in [
        ("rescue: { budget: 0 }", "rescue.budget: allows no rescue"),
        ("rescue: { budget: 101 }", "rescue.budget: "),
        (
            &format!("rescue: {{}}, {SYNC_LOG}"),
            "rescue: cannot be used with `sync_log`",
        ),
        (
            "rescue: {}, evidence: { source: statistics }",
            "rescue: cannot be used with `evidence",
        ),
    ] {
        let error = load_text(&POLICY.replace("rescue: {}", degrade))
            .map(drop)
            .expect_err(degrade)
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn counted_call_with_a_status_in_its_body_is_not_compressed() {
    for (kind, is_plain) in [
        ("application/grpc-web+proto", true),
        ("application/connect+json", true),
        ("application/grpc", false),
    ] {
        let headers = [
            (":method", "POST"),
            (":path", "/shop"),
            ("content-type", kind),
            ("accept-encoding", "gzip"),
        ];
        assert_eq!(
            written(POLICY, &headers).contains("accept-encoding: identity"),
            is_plain,
            "{kind}"
        );
    }
}

#[test]
fn pins_are_refused_with_a_sync_log() {
    let policy = POLICY
        .replace("rescue: {}", SYNC_LOG)
        .replace("100 }", "100, pin_pages: true }");
    let error = load_text(&policy).map(drop).expect_err(&policy).to_string();
    assert!(
        error.contains("sync_log: cannot be used with `rollout.pin_pages`"),
        "{error}"
    );
}
