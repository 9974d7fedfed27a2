//! Services that are bound to clusters: which requests they take, and what a policy may not say.
#![expect(clippy::expect_used, reason = "a test that cannot go on must stop")]

use ombre_language::compile::compile;
use ombre_language::explain::{Explanation, Question, explain_routed};
use ombre_language::load::load_text;
use ombre_language::policy::SlotTables;
use ombre_plan::active::ActivePlan;
use ombre_plan::decisions::DecisionTable;
use ombre_plan::document::{Kind, Revision, seal};
use ombre_plan::targeting::KnownClient;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

const HEAD: &str = "apiVersion: ombre/v1\nservices:\n";

/// A service whose versions have the clusters `NAME_v1` and `NAME_v2`.
fn service(name: &str, more: &str) -> String {
    let versions =
        format!("[{{ name: v1, cluster: {name}_v1 }}, {{ name: v2, cluster: {name}_v2 }}]");
    format!("  - {{ name: {name}, versions: {versions}, default: v1, {more} }}\n")
}

/// As a filter has it: decoded from a document.
fn active(services: &[String]) -> ActivePlan {
    let policy = load_text(&format!("{HEAD}{}", services.concat()))
        .expect("valid")
        .policy;
    let body = compile(&policy, &SlotTables::default()).encode(&DecisionTable::default());
    let (mut active, revision) = (ActivePlan::default(), Revision::new(2));
    active
        .apply(&seal(Kind::Policy, revision, revision, &body))
        .expect("a document");
    active
}

fn explain(active: &ActivePlan, cluster: Option<&str>, host: &str, path: &str) -> Explanation {
    let question = Question {
        method: "GET".to_owned(),
        scheme: "http".to_owned(),
        authority: host.to_owned(),
        target: path.to_owned(),
        headers: Vec::new(),
    };
    explain_routed(
        active.snapshot(),
        &question,
        KnownClient::ANONYMOUS,
        cluster,
    )
}

#[test]
fn cluster_of_the_route_selects_the_service() {
    let active = active(&[
        service("old", "routes: [{ name: everything, path: '/{*rest}' }]"),
        service(
            "shop",
            "bind: [retired], routes: [{ name: shop, path: /cart }]",
        ),
        service(
            "mail",
            "bind: [mail_v1], routes: [{ name: inbox, path: /cart }]",
        ),
    ]);
    for (cluster, path, service, route) in [
        ("retired", "/cart", "shop", "shop"),
        ("shop_v2", "/cart", "shop", "shop"),
        ("shop_v1", "/other", "shop", "shop.*"),
        ("mail_v1", "/cart", "mail", "inbox"),
        ("mail_v1", "/other", "mail", "mail"),
        ("old_v1", "/cart", "old", "everything"),
        ("inbox", "/cart", "old", "everything"),
    ] {
        let found = explain(&active, Some(cluster), "a.test", path);
        let found = (found.service.as_deref(), found.route.as_deref());
        assert_eq!(found, (Some(service), Some(route)), "{cluster} {path}");
    }
}

#[test]
fn explanation_assumes_a_cluster_only_for_a_single_service() {
    let [shop, mail] = ["shop", "mail"].map(|name| service(name, &format!("bind: [{name}_v1]")));
    let one = explain(&active(std::slice::from_ref(&shop)), None, "a.test", "/");
    assert!(
        one.to_string()
            .contains("assumed: Envoy's route leads to shop_v1"),
        "{one}"
    );
    let two = explain(&active(&[shop, mail]), None, "a.test", "/");
    assert!(
        two.service.is_none() && two.summary.contains("--cluster"),
        "{two}"
    );
}

#[test]
fn mistakes_are_refused_with_their_place() {
    let shop = service("shop", "bind: [shop_v1]");
    let twice = "bind: [shop_v1], routes: [{ name: a, path: /a }, { name: b, path: /a }]";
    let unbound = service("mail", "routes: [{ name: a, path: /a }]").replace("mail_v2", "shop_v2");
    for (services, expected) in [
        (
            service("shop", "detect: []"),
            "services[0].routes: is empty",
        ),
        (
            service("shop", "bind: []"),
            "services[0].bind: has 0 clusters",
        ),
        (service("shop", "bind: ['']"), "services[0].bind[0]: "),
        (
            service("shop", twice),
            "services[0].routes[1].path: collides with route `a`",
        ),
        (
            shop.replace("shop_v2", "shop_v2, rewrite: /a"),
            "versions[1].rewrite: cannot be used with `bind`",
        ),
        (
            shop.clone() + &service("mail", "bind: [shop_v2]"),
            "services[1].bind[0]: `shop_v2` is bound to service `shop`",
        ),
        (
            unbound + &shop,
            "services[0].versions[1].cluster: `shop_v2` is bound to service `shop`",
        ),
    ] {
        let problems = load_text(&format!("{HEAD}{services}"))
            .expect_err(expected)
            .to_string();
        assert!(problems.contains(expected), "{problems}");
    }
}

/// The `routes` of a service, named `NAME0`, `NAME1` and so on.
fn routes(name: &'static str) -> impl Strategy<Value = String> {
    let paths = [
        "/",
        "/a",
        "/a/{id}",
        "/a/{id:[0-9]+}",
        "/a/{*rest}",
        "/{*rest}",
    ];
    let hosts = ["", "a.test", "'*.test'"];
    let all = Vec::from_iter(
        hosts
            .into_iter()
            .flat_map(|host| paths.map(|path| (host, path))),
    );
    subsequence(all, 1..6).prop_map(move |routes| {
        let route =
            |(at, (host, path))| format!("{{ name: {name}{at}, hosts: [{host}], path: '{path}' }}");
        format!(
            "routes: [{}]",
            Vec::from_iter(routes.into_iter().enumerate().map(route)).join(", ")
        )
    })
}

proptest! {
    #[test]
    fn routes_of_a_service_match_as_if_it_were_alone(
        written in [routes("old"), routes("shop"), routes("mail")],
        host in select(&["a.test", "b.test", "other"][..]),
        path in select(&["/", "/a", "/a/7", "/a/b", "/a/b/c", "/b"][..]),
    ) {
        let [old, shop, mail] = &written;
        let together = active(&[
            service("shop", &format!("bind: [shop_v1], {shop}")),
            service("old", old),
            service("mail", &format!("bind: [mail_v1], {mail}")),
        ]);
        for (name, routes) in ["old", "shop", "mail"].into_iter().zip(&written) {
            let alone = explain(&active(&[service(name, routes)]), None, host, path).route;
            let expected = alone.or_else(|| (name != "old").then(|| name.to_owned()));
            let found = explain(&together, Some(&format!("{name}_v2")), host, path).route;
            prop_assert_eq!(found, expected, "{}", name);
        }
    }
}
