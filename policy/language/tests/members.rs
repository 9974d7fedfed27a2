//! The life of an API version: members, `migrate`, `deprecated`, `retired` and `rewrite_version`.
#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on must stop"
)]

use std::collections::{BTreeMap, BTreeSet};

use ombre_language::compile::compile;
use ombre_language::decisions::{self, Overrides};
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::experiments::UnitKey;
use ombre_plan::headers::HeaderMap;
use ombre_plan::verdict::{HeaderEdit, Verdict};
use ombre_release::duration::Moment;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

type Headers = BTreeMap<String, String>;

const CLUSTER: &str = "x-ombre-cluster";
const DECISION: &str = "x-ombre-decision";
const ROUTES: &str =
    "routes: [{ name: api, path: '/api/{version}/{*rest}' }, { name: all, path: '/{*rest}' }]";
const UNIT: &str = "unit: [{ header: x-user-id }, mint]";
const V1_RELEASE: &str = "rollout: { candidate: canary, weight: 30 }";

fn service(name: &str, fields: &[&str]) -> String {
    let fields = String::from_iter(fields.iter().map(|it| format!("    {it}\n")));
    format!("  - name: {name}\n{fields}")
}

/// `v2` has the keys of that version.
fn front(v2: &str, more: &[&str]) -> String {
    let versions = format!(
        "versions: [{{ name: home, cluster: a, api: v1 }}, {{ name: canary, cluster: b, api: v1 }}, {{ name: v2, {v2} }}]"
    );
    service(
        "shop",
        &[&[ROUTES, &versions, "default: home", UNIT], more].concat(),
    )
}

fn member(more: &[&str]) -> String {
    let versions = "versions: [{ name: old, cluster: c }, { name: new, cluster: d }]";
    service("shop-v2", &[&[versions, "default: old"], more].concat())
}

fn text(services: &[String]) -> String {
    format!("apiVersion: ombre/v1\nservices:\n{}", services.concat())
}

struct Envoy(ActivePlan);

impl Envoy {
    fn new(services: &[String]) -> Self {
        Self::overridden(services, "{}")
    }

    /// `degraded` is that override of the front, in JSON.
    fn overridden(services: &[String], degraded: &str) -> Self {
        let policy = load_text(&text(services)).expect("valid").policy;
        let mut slots = policy.slots(&SlotTables::default());
        slots.secret = Some(UnitKey::new([7; 16]));
        let policy = policy.with_builds(&slots);
        let patch = format!(r#"{{"services": {{"shop": {{"degraded": {degraded}}}}}}}"#);
        let overrides = Overrides::default().with(serde_json::from_str(&patch).expect("JSON"));
        overrides
            .check(&policy, Moment::default())
            .expect("valid overrides");
        let decided = decisions::compile(&policy, &[].into(), &overrides, Moment::default());
        let body = compile(&policy, &slots).encode(&decided.table);
        let (mut active, revision) = (ActivePlan::default(), Revision::new(2));
        active
            .apply(&seal(Kind::Policy, revision, revision, &body))
            .expect("a document");
        Self(active)
    }

    /// The request after the filter, or the `:status` and `body` of a refusal.
    fn serve(&mut self, sent: &Headers) -> Headers {
        let bytes = HeaderMap::encode(&Vec::from_iter(sent));
        let mut headers = sent.clone();
        match self.0.decide(HeaderMap::new(&bytes), || [9; 16]) {
            Verdict::Route(mut routed) => routed.write(|edit| match edit {
                HeaderEdit::Set(name, value) => {
                    drop(headers.insert(name.to_owned(), String::from_utf8_lossy(value).into()))
                }
                HeaderEdit::Remove(name) => drop(headers.remove(name)),
            }),
            Verdict::Refuse(refusal) => {
                headers.insert(":status".to_owned(), refusal.status.to_string());
                headers.insert("body".to_owned(), refusal.body());
            }
            Verdict::Pass => {}
        }
        headers
    }

    fn get(&mut self, path: &str, more: &[(&str, &str)]) -> Headers {
        self.serve(&request(path, more))
    }

    /// The cluster of each of 1,000 users who ask for no version.
    fn clusters(&mut self) -> Vec<String> {
        let cluster =
            |user: u32| self.get("/cart", &[("x-user-id", &user.to_string())])[CLUSTER].clone();
        (0..1000).map(cluster).collect()
    }
}

fn request(path: &str, more: &[(&str, &str)]) -> Headers {
    let all = [(":method", "GET"), (":path", path)]
        .into_iter()
        .chain(more.iter().copied());
    all.map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

fn varies_by(headers: &Headers) -> BTreeSet<&str> {
    let names = headers.get("x-ombre-vary");
    names.into_iter().flat_map(|it| it.split(", ")).collect()
}

const FRONT_FIELDS: [&str; 5] = [
    V1_RELEASE,
    "colors: { beta: v2, green: home }",
    "migrate: { to: v2, weight: 40 }",
    "rules: [{ audience: { header: x-staff, is: 'yes' }, version: v2 }]",
    "experiment: { experiment: look, groups: [{ name: a, weight: 50, features: { dark: true } }, { name: b, weight: 50, version: v2 }] }",
];
const MEMBER_FIELDS: [&str; 3] = [
    "rollout: { candidate: new, weight: 50 }",
    "colors: { beta: new, preview: new }",
    "rules: [{ audience: { header: x-vip, is: 'yes' }, never: new }]",
];

fn requests() -> impl Strategy<Value = Headers> {
    let paths = ["/cart", "/api/v1/cart", "/api/v2/cart", "/api/v3/cart"];
    let headers = [
        ("accept", "application/vnd.api+v2"),
        ("x-staff", "yes"),
        ("x-vip", "yes"),
        ("sec-fetch-mode", "navigate"),
    ];
    let colors = select(vec![None, Some("beta"), Some("preview"), Some("green")]);
    let users = prop::option::weighted(0.8, 0..1000_u32);
    (
        select(paths.to_vec()),
        subsequence(headers.to_vec(), 0..3),
        colors,
        users,
    )
        .prop_map(|(path, more, color, user)| {
            let mut request = request(path, &more);
            request.extend(color.map(|it| ("x-envoy-traffic-color".to_owned(), it.to_owned())));
            request.extend(user.map(|it: u32| ("x-user-id".to_owned(), it.to_string())));
            request
        })
}

proptest! {
    /// The oracle has a second listener, to which the first one sends the requests for v2.
    #[test]
    fn member_decides_as_behind_a_second_listener(
        of_front in subsequence(FRONT_FIELDS.to_vec(), 0..=5),
        of_member in subsequence(MEMBER_FIELDS.to_vec(), 0..=3),
        requests in prop::collection::vec(requests(), 40),
    ) {
        let mut one_pass = Envoy::new(&[front("member: shop-v2", &of_front), member(&of_member)]);
        let mut first = Envoy::new(&[front("cluster: second", &of_front)]);
        let mut second = Envoy::new(&[member(&[&[ROUTES, UNIT, "detect: []"], &of_member[..]].concat())]);
        for request in requests {
            let (found, outer) = (one_pass.serve(&request), first.serve(&request));
            let inner = if outer[CLUSTER] == "second" { second.serve(&outer) } else { outer.clone() };
            for name in [CLUSTER, "x-envoy-traffic-color", "x-ombre-features", "x-ombre-version", "x-ombre-set-cookie", "x-ombre-cache-control"] {
                prop_assert_eq!(found.get(name), inner.get(name), "{} of {:?}", name, request);
            }
            prop_assert!(found[DECISION].starts_with(&outer[DECISION]));
            prop_assert!(varies_by(&found).is_superset(&(&varies_by(&outer) | &varies_by(&inner))), "{:?}", found);
        }
    }
}

#[test]
fn decision_keeps_its_fields_and_adds_the_slot() {
    let mut envoy = Envoy::new(&[
        front("member: shop-v2", &[]),
        member(&["rollout: { candidate: new, weight: 100 }"]),
    ]);
    assert_eq!(
        envoy.get("/api/v2/cart", &[])[DECISION],
        "route=api;version=v2;reason=path;slot=new;slot_reason=rollout"
    );
}

#[test]
fn migration_moves_nobody_at_first_and_then_only_adds_users() {
    let clusters = |weight: u8| {
        let migrate = format!("migrate: {{ to: v2, weight: {weight} }}");
        Envoy::new(&[
            front("member: shop-v2", &[V1_RELEASE, &migrate]),
            member(&[]),
        ])
        .clusters()
    };
    let mut before = Envoy::new(&[front("cluster: c", &[V1_RELEASE])]).clusters();
    for (weight, moved) in [
        (0, 0..=0),
        (10, 70..=130),
        (50, 450..=550),
        (100, 1000..=1000),
    ] {
        let after = clusters(weight);
        assert!(
            before
                .iter()
                .zip(&after)
                .all(|(was, is)| was == is || is == "c"),
            "{weight}"
        );
        assert!(
            moved.contains(&after.iter().filter(|it| *it == "c").count()),
            "{weight}"
        );
        before = after;
    }
}

#[test]
fn migration_spares_who_asks_or_has_no_lasting_unit() {
    let mut envoy = Envoy::new(&[front(
        "cluster: c",
        &[V1_RELEASE, "migrate: { to: v2, weight: 99.999 }"],
    )]);
    let (ann, page) = (("x-user-id", "ann"), ("sec-fetch-mode", "navigate"));
    for (path, header, has_moved) in [
        ("/cart", ann, true),
        ("/cart", page, true),
        ("/api/v1/cart", ann, false),
        ("/cart", ("accept", "*/*"), false),
    ] {
        let found = envoy.get(path, &[header]);
        assert_eq!(
            found[DECISION].ends_with("version=v2;reason=migration"),
            has_moved,
            "{found:?}"
        );
        assert!(varies_by(&found).contains("x-user-id"), "{found:?}");
    }
    assert!(
        envoy
            .get("/cart", &[page])
            .contains_key("x-ombre-set-cookie")
    );
}

#[test]
fn only_clients_of_a_deprecated_version_are_told() {
    let deprecated = "deprecated: { v1: { since: 2027-03-01, sunset: 2027-09-01, link: 'https://example.com/v2' } }";
    let mut envoy = Envoy::overridden(&[front("cluster: c", &[deprecated])], r#"{"v2": "v1"}"#);
    let found = envoy.get("/api/v1/cart", &[]);
    assert_eq!(
        ["deprecation", "sunset", "link"]
            .map(|name| found[&format!("x-ombre-response-{name}")].as_str()),
        [
            "@1803859200",
            "Wed, 01 Sep 2027 00:00:00 GMT",
            r#"<https://example.com/v2>; rel="deprecation""#
        ]
    );
    let moved = envoy.get("/api/v2/cart", &[]);
    assert!(moved[CLUSTER] == "a" && !moved.contains_key("x-ombre-response-deprecation"));
}

#[test]
fn retired_version_gets_410_with_those_that_remain() {
    let versions = "versions: [{ name: v2, member: shop-v2 }]";
    let front = service("shop", &[ROUTES, versions, "default: v2", "retired: [v1]"]);
    let mut envoy = Envoy::new(&[front, member(&[])]);
    for (path, accept, is_refused) in [
        ("/api/v1/cart", "*/*", true),
        ("/api/v1.2/cart", "*/*", true),
        ("/cart", "application/vnd.api+v1", true),
        (
            "/cart",
            "application/vnd.api+v1, application/vnd.api+v2;q=0.5",
            false,
        ),
        ("/cart", "*/*", false),
    ] {
        let found = envoy.get(path, &[("accept", accept)]);
        if is_refused {
            assert_eq!(found[":status"], "410");
            assert!(
                found["body"].ends_with(r#""versions":["v2"]}"#),
                "{found:?}"
            );
        } else {
            assert_eq!(found[CLUSTER], "c", "{path} {accept}");
        }
    }
}

#[test]
fn version_that_takes_over_gets_its_own_number_in_the_path() {
    let services = [
        front("member: shop-v2", &["rewrite_version: true"]),
        member(&[]),
    ];
    let path_of = |envoy: &mut Envoy, path| {
        envoy
            .get(path, &[("x-api-version", "v2")])
            .remove("x-ombre-upstream-path")
    };
    let mut moved = Envoy::overridden(&services, r#"{"v2": "v1"}"#);
    for (path, expected) in [
        ("/api/v2/cart/v2?from=v2", Some("/api/v1/cart/v2?from=v2")),
        ("/api/2/cart", Some("/api/1/cart")),
        ("/api/v1/cart", None),
        ("/api/orders/7", None),
        ("/cart", None),
    ] {
        assert_eq!(path_of(&mut moved, path).as_deref(), expected, "{path}");
    }
    assert_eq!(path_of(&mut Envoy::new(&services), "/api/v2/cart"), None);
}

#[test]
fn route_asks_for_its_version() {
    let routes = ROUTES.replace(
        "[{ name: api",
        "[{ name: old, path: /api/v2/export, api: v1 }, { name: new, path: /beta, api: v2 }, { name: api",
    );
    let front = front("member: shop-v2", &["migrate: { to: v2, weight: 100 }"]);
    let mut envoy = Envoy::new(&[front.replace(ROUTES, &routes), member(&[])]);
    for (path, asked, cluster) in [("/api/v2/export", "v2", "a"), ("/beta", "v1", "c")] {
        let found = envoy.get(path, &[("x-api-version", asked)]);
        assert_eq!(found[CLUSTER], cluster, "{found:?}");
    }
    assert!(envoy.get("/beta", &[])[DECISION].contains("version=v2;reason=route"));
}

#[test]
fn unknown_version_is_told_the_api_numbers() {
    let front = front(
        "cluster: c }, { name: pr-17, cluster: d",
        &["on_unknown: reject"],
    );
    let found = Envoy::new(&[front]).get("/api/v9/cart", &[]);
    assert!(
        found["body"].ends_with(r#""versions":["v1","v2"]}"#),
        "{found:?}"
    );
}

#[test]
fn features_that_undo_each_other_are_noted() {
    let experiment = FRONT_FIELDS[4];
    for (v2, more, expected) in [
        (
            "cluster: c, rewrite: '/next{path}'",
            &["rewrite_version: true"][..],
            "has no effect on requests that a `rewrite`",
        ),
        (
            "cluster: c",
            &["migrate: { to: v2, weight: 50 }", experiment],
            "also moves the users of the experiment `look`",
        ),
    ] {
        let policy = load_text(&text(&[front(v2, more)])).expect("valid").policy;
        let notes = format!("{:?}", policy.notes());
        assert!(notes.contains(expected), "{notes}");
    }
}

#[test]
fn override_of_an_api_number_moves_all_its_versions() {
    let services = [front("member: shop-v2", &[V1_RELEASE]), member(&[])];
    let clusters = Envoy::overridden(&services, r#"{"v1": "v2"}"#).clusters();
    assert!(clusters.iter().all(|it| it == "c"));
}

#[test]
fn page_with_a_color_keeps_the_member() {
    let pinning = "rollout: { slots: [home, canary], weight: 10, pin_pages: true }";
    let front = front("member: shop-v2", &[pinning, "colors: { preview: v2 }"]);
    let mut envoy = Envoy::new(&[front, member(&[])]);
    let page = envoy.get("/?color=preview", &[("sec-fetch-mode", "navigate")]);
    let pin = page["x-ombre-set-cookie"].split(';').next().expect("a pin");
    assert_eq!(envoy.get("/app.js", &[("cookie", pin)])[CLUSTER], "c");
}

#[test]
fn member_behind_a_caller_varies_by_the_context() {
    let caller = service(
        "web",
        &[
            "bind: [w]",
            "versions: [{ name: v1, cluster: w }]",
            "default: v1",
            UNIT,
        ],
    );
    let front = front("member: shop-v2", &["behind: [web]"]);
    let member = member(&["rollout: { candidate: new, weight: 50 }"]);
    let found = Envoy::new(&[caller, front, member]).get("/api/v2/cart", &[("x-user-id", "7")]);
    assert!(varies_by(&found).contains("baggage"), "{found:?}");
}

#[test]
fn envoy_needs_access_to_the_members_of_its_fronts() {
    let services = [front("member: shop-v2", &[]), member(&[])];
    let policy = load_text(&text(&services)).expect("valid").policy;
    for (scope, problems) in [
        (&["shop"][..], 1),
        (&["shop", "shop-v2"], 0),
        (&["other"], 0),
    ] {
        let found = policy.members_hidden_from("edge", |name| scope.contains(&name));
        assert_eq!(found.len(), problems, "{scope:?}");
    }
}

#[test]
fn overrides_by_api_number_cannot_form_a_circle() {
    let policy = load_text(&text(&[front("cluster: c", &[])]))
        .expect("valid")
        .policy;
    let patch = r#"{"services": {"shop": {"degraded": {"v2": "v1"}}}}"#;
    let earlier = r#"{"services": {"shop": {"degraded": {"home": "v2"}}}}"#;
    let with =
        |overrides: Overrides, patch| overrides.with(serde_json::from_str(patch).expect("JSON"));
    let new = with(Overrides::default(), patch);
    let checked = new.check_within(&with(new.clone(), earlier), &policy, Moment::default());
    assert!(
        checked
            .expect_err("a circle")
            .to_string()
            .contains("`v1` is degraded itself")
    );
}

#[test]
fn no_edit_gives_an_idle_slot_its_clients() {
    let slots = |names| format!("rollout: {{ slots: {names}, weight: 10 }}");
    let load = |services: &[String]| load_text(&text(services)).expect("valid").policy;
    let before = load(&[
        front("member: shop-v2", &[&slots("[home, canary]")])
            .replace("default: home", "default: canary"),
        member(&[&slots("[old, new]")]),
    ]);
    let mut stored = SlotTables::default();
    for name in ["shop", "shop-v2"] {
        let slots = before.slots_of(name, &stored).expect("slots");
        stored.builds.insert(name.to_owned(), slots);
    }
    let on_canary =
        |v2| front(v2, &[&slots("[home, canary]")]).replace("default: home", "default: canary");
    let v2_default = front("cluster: c", &[]).replace("default: home", "default: v2");
    for (edited, expected) in [
        (on_canary("cluster: c"), ""),
        (on_canary("cluster: d"), "write `cluster: c`"),
        (
            on_canary("cluster: d").replace("name: v2", "name: next, api: v2"),
            "write `cluster: c`",
        ),
        (v2_default.clone(), "keep `canary`, and remove `home`"),
        (
            v2_default.replace("{ name: home, cluster: a, api: v1 }, ", ""),
            "",
        ),
    ] {
        let problems = load(&[edited]).check_slots(&stored);
        let found = String::from_iter(problems.iter().map(ToString::to_string));
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{found}"
        );
    }
}

#[test]
fn mistakes_name_their_place_and_fix() {
    let with = |more| [front("member: shop-v2", &[more]), member(&[])].concat();
    let in_member = |more| [front("member: shop-v2", &[]), member(&[more])].concat();
    let other_front = service(
        "other",
        &[
            "bind: [e]",
            "versions: [{ name: v2, member: shop-v2 }]",
            "default: v2",
        ],
    );
    let nested = service(
        "shop-v2",
        &["versions: [{ name: v3, member: shop-v3 }]", "default: v3"],
    );
    for (services, expected) in [
        (
            front("member: shop-v3", &[]),
            "versions[2].member: `shop-v3` is not a service of this document: add it",
        ),
        (
            front("member: shop", &[]),
            "versions[2].member: is this service itself",
        ),
        (
            front("api: v2", &[]),
            "versions[2]: needs a `cluster`, or a `member`",
        ),
        (
            front("member: shop-v2", &[]) + &nested + &member(&[]).replace("shop-v2", "shop-v3"),
            "`shop-v2` has members itself",
        ),
        (
            with("") + &other_front,
            "services[2].versions[0].member: `shop-v2` is a member of `shop` already",
        ),
        (
            front("member: shop-v2, cluster: c", &[]) + &member(&[]),
            "versions[2].cluster: cannot be used with `member`",
        ),
        (
            with("").replace("cluster: d", "cluster: b"),
            "has the cluster `b`, which serves another version",
        ),
        (
            with("rollout: { candidate: v2, weight: 1 }"),
            "member: cannot take part in the `rollout`",
        ),
        (
            in_member("behind: [shop]"),
            "services[1].behind: cannot be used in a member: move it",
        ),
        (
            in_member("mint: { cookie: other }"),
            "services[1].mint: cannot be used in a member",
        ),
        (
            with("migrate: { to: home, weight: 1 }"),
            "migrate.to: is the `default` already",
        ),
        (with("migrate: { to: v2, weight: 101 }"), "migrate.weight: "),
        (
            with("deprecated: { v1: { since: 2027-02-30 } }"),
            "deprecated.v1.since: `2027-02-30`",
        ),
        (
            with("deprecated: { v1: { since: 2027-02-02, sunset: 2027-01-01 } }"),
            "v1.sunset: is before `since`",
        ),
        (
            with("deprecated: { v1: { since: 2027-02-02, link: 'https://a/>b' } }"),
            "v1.link: is not a URL",
        ),
        (
            with("deprecated: { v7: { since: 2027-02-02 } }"),
            "deprecated.v7: no version has this API number",
        ),
        (
            with("deprecated: { v1: { since: 2027-02-02 }, V1: { since: 2027-03-03 } }"),
            "is the same API number as `V1`",
        ),
        (
            with("deprecated: { v1: { since: 1969-02-02 } }"),
            "v1.since: `1969-02-02` is before 1970",
        ),
        (
            with("migrate: { to: V2, weight: 1 }"),
            "migrate.to: `V2` is not a version of this service: write `canary` or `v2`",
        ),
        (with("degrade: { json: {} }"), "`true`, `false` or `strict`"),
        (
            front("cluster: c, degrade_to: v7", &["degrade: {}"]),
            "versions[2].degrade_to: `v7` is not a version of this service: write `stable`",
        ),
        (
            front("cluster: c, degrade_to: v2", &["degrade: {}"]),
            "versions[2].degrade_to: `v2` is this version itself",
        ),
        (
            with("").replace("name: all,", "name: all, api: v7,"),
            "routes[1].api: no version has the API number v7: write `v1`, write `v2`,",
        ),
        (with("marks: { a: v1 }"), "marks: needs `bind`"),
        (
            front("cluster: c", &["bind: [a, c]", "marks: { c: v1 }"]),
            "marks.c: `c` serves v2, so its clients would get another version: write `v2`",
        ),
        (
            with("retired: [v1]"),
            "retired[0]: is the API number of the `default`",
        ),
        (
            with("retired: [v2]"),
            "retired[0]: is the API number of `v2`: remove that version",
        ),
        (
            in_member("caching: private"),
            "services[1].caching: cannot be used in a member",
        ),
        (
            in_member("headers: { send: routing }"),
            "headers.send: differs from that of its front",
        ),
        (
            with("retired: [old]"),
            "retired[0]: `old` is not a version number",
        ),
        (
            with("rollout: { slots: [home, canary], weight: 1 }")
                .replace("default: home", "default: v2"),
            "add `migrate: { to: v2, weight: 100 }` instead, or remove `rollout` in the same edit",
        ),
    ] {
        let problems = load_text(&text(&[services]))
            .expect_err(expected)
            .to_string();
        assert!(problems.contains(expected), "{expected}: {problems}");
    }
}
