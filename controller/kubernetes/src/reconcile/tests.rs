use ombre_language::policy::Hosts;
use proptest::prelude::*;

use super::*;
use crate::document::in_release;
use crate::testing::{WORKLOAD, World, key};

fn problems(world: &mut World) -> String {
    let desired = world.settle();
    let problems = desired.rejected.values();
    Vec::from_iter(problems.flat_map(Problems::iter).map(in_release)).join("\n")
}

fn clusters(world: &World) -> Vec<String> {
    Vec::from_iter(world.policy().serving().map(|(_, _, it)| it.to_owned()))
}

#[test]
fn names_begin_with_the_namespace() {
    let mut world = World::new("istio");
    world.apply(
        "versions: [{ name: stable, service: { name: a, port: 80 } }, { name: candidate, service: { name: a, port: 80, subset: v2 } }],
        rollout: { candidate: candidate, weight: 1, gates: [{ name: qa, url: 'http://checks.test/shop/qa', before: step }] },
        experiment: { experiment: e, groups: [{ name: a, weight: 50 }, { name: b, weight: 50 }], goals: [{ name: g, route: all }] }",
    );
    assert_eq!(problems(&mut world), "");
    let routes = [("shop.checkout.all", "shop.checkout")];
    assert_eq!(Vec::from_iter(world.policy().routes()), routes);
    let expected = ["", "v2"].map(|it| format!("outbound|80|{it}|a.shop.svc.cluster.local"));
    assert_eq!(clusters(&world), expected);
    assert!(world.in_force[1].text.contains(r#""namespace":"shop""#));
}

#[test]
fn release_is_bound_only_to_services_of_its_namespace() {
    let portless =
        "rollout: null, degrade: null, versions: [{ name: stable, service: { name: a } }]";
    let bound = format!("routes: null, {portless}");
    for (proxy, fields, expected) in [
        (
            "istio",
            "routes: null",
            Ok("outbound|80||checkout.shop.svc.cluster.local"),
        ),
        (
            "envoy-gateway",
            "bind: [{ name: a, port: 1 }], routes: [{ name: all, path: / }]",
            Ok("a.shop.svc:1"),
        ),
        ("istio", &bound, Ok("outbound|0||a.shop.svc.cluster.local")),
        (
            "istio",
            portless,
            Err("spec.versions[0].service: has no `port`"),
        ),
        ("envoy-gateway", &bound, Err("has no `port`")),
        (
            "istio",
            "bind: [{ name: a.bank, port: 1 }]",
            Err("spec.bind[0]: has no valid `name`"),
        ),
        (
            "istio",
            "bind: ['outbound|80||a.bank.svc.cluster.local']",
            Err("spec.bind"),
        ),
        ("istio", "bind: []", Err("spec.bind: is empty")),
        ("gateway", "routes: null", Err("spec.routes: is missing")),
    ] {
        let mut world = World::new(proxy);
        world.apply(fields);
        let problems = problems(&mut world);
        match expected {
            Ok(cluster) => {
                assert_eq!(problems, "", "{fields}");
                let text = &world.in_force[1].text;
                assert!(text.contains(&format!(r#""bind":["{cluster}"]"#)), "{text}");
            }
            Err(message) => assert!(problems.contains(message), "{fields}: {problems}"),
        }
    }
}

#[test]
fn bad_spec_is_named_and_the_last_good_one_stays() {
    let route = |fields: &str| format!("routes: [{{ name: all, path: /, {fields} }}]");
    let version = |fields: &str| format!("rollout: null, versions: [{{ name: stable, {fields} }}]");
    let gate = |fields: &str| {
        format!(
            "rollout: {{ candidate: candidate, weight: 1, gates: [{{ name: a, before: step, {fields} }}] }}"
        )
    };
    let own = "hosts: [shop.example.com]";
    for (fields, expected) in [
        (
            "default: v9".to_owned(),
            "spec.default: `v9` is not a version",
        ),
        ("degrde: {}".to_owned(), "degrade"),
        (
            "name: other".to_owned(),
            "spec.name: is the name of the Release",
        ),
        (route(""), "spec.routes[0].hosts: is missing"),
        (
            route("hosts: [Bank.example.com.]"),
            "spec.routes[0].hosts[0]: `Bank.example.com.` does not belong",
        ),
        (route("hosts: [a.bank.svc]"), "spec.routes[0].hosts[0]"),
        (
            route(&format!("{own}, methods: [BREW]")),
            "spec.routes[0].methods[0]",
        ),
        (
            route(&format!("{own}, writes: [BREW]")),
            "spec.routes[0].writes[0]",
        ),
        (
            route(own).replace("all", &"a".repeat(51)),
            "spec.routes[0].name: has more than 64",
        ),
        (
            version("cluster: bank"),
            "spec.versions[0].service: replaces",
        ),
        (version(""), "spec.versions[0].service: is missing"),
        (
            version("service: { name: a.bank, port: 80 }"),
            "has no valid `name`",
        ),
        (
            version("service: { name: a, port: 80, namespace: bank }"),
            "unknown field `namespace`",
        ),
        (
            version("service: { name: a, port: 80, subset: 'x|a.bank.svc' }"),
            "has no valid `subset`",
        ),
        (
            gate("url: 'http://checks.test/bank/'"),
            "spec.rollout.gates[0].url: is not an address that",
        ),
        (
            gate("url: 'http://checks.test/shop/', namespace: bank"),
            "spec.rollout.gates[0].namespace",
        ),
        (
            "rollout: { slots: [v1, v2] }".to_owned(),
            "spec.rollout.slots",
        ),
        (
            "degrade: { sync_log: { apply_url: 'http://other.test/' } }".to_owned(),
            "spec.degrade.sync_log.apply_url",
        ),
        (
            "degrade: { guardrails: [{ name: a, promql: up, max: 1 }] }".to_owned(),
            "`namespaces.shop.guardrails`",
        ),
        (
            "verification: { token: abcdefghij, header: authorization }".to_owned(),
            "spec.verification.header",
        ),
        (
            "verification: { token_file: token }".to_owned(),
            "references a file",
        ),
        ("experiment: other.yaml".to_owned(), "references a file"),
        (
            "audiences: { a: { header: x-id, in_file: ids.txt } }".to_owned(),
            "references a file",
        ),
        (
            format!("allow: [{}]", "a".repeat(300_000)),
            "spec: has more than 256 KiB",
        ),
    ] {
        let mut world = World::new("istio");
        world.apply("");
        let before = world.settle().documents.unwrap();
        world.apply(&fields);
        let found = problems(&mut world);
        assert!(found.contains(expected), "{expected}: {found}");
        assert_eq!(world.in_force[1].text, before[1].text, "{expected}");
    }
}

/// 0.7.0 has stored the document of a Release with two `deployments`, in each of its states.
#[test]
fn release_with_deployments_is_refused_and_moves_no_user() {
    let build = json!({ "revision": "b", "image": "shop:2", "attempt": "11" });
    for (track, candidate, releases) in [
        (json!({ "settled": "a" }), "checkout", 0),
        (json!({ "waiting": build }), "checkout", 0),
        (json!({ "releasing": build }), "checkout-next", 1),
    ] {
        let mut world = World::new("envoy-gateway");
        world.apply("colors: { beta: candidate }");
        world.settle();
        let mut origin = json!(Origin::of(&world.in_force[1].text).unwrap());
        origin["spec"]["deployments"] = json!({ "stable": "a", "candidate": "b" });
        origin["track"] = track;
        world.in_force[1].text = format!("# {origin}\n");
        world.apply("colors: { beta: candidate }, deployments: { stable: a, candidate: b }");
        let found = problems(&mut world);
        assert!(
            found.contains("spec.deployments: is no longer supported"),
            "{found}"
        );
        let expected = ["checkout", candidate].map(|it| format!("{it}.shop.svc:80"));
        assert_eq!(clusters(&world), expected);
        assert_eq!(world.policy().releases().len(), releases, "{origin}");

        world.apply(WORKLOAD);
        assert_eq!(problems(&mut world), "");
        assert_eq!(world.policy().releases().len(), 0);
    }
}

#[test]
fn deleted_service_loses_its_address() {
    let mut world = World::new("gateway");
    world.apply("");
    assert!(
        problems(&mut world)
            .contains("versions[1].service: the Service `checkout-next` does not exist")
    );
    assert_eq!(world.policy().size().0, 0);
    let service = json!({ "clusterIP": "10.0.0.1", "ports": [{ "port": 80 }] });
    let service = Arc::new(serde_json::from_value(service).unwrap());
    for (names, expected) in [(&["checkout", "checkout-next"][..], 2), (&["checkout"], 1)] {
        let services = names
            .iter()
            .map(|name| (key().sibling(name), Arc::clone(&service)));
        world.objects.services.items = Some(services.collect());
        assert_eq!(problems(&mut world).is_empty(), expected == 2);
        let policy = world.policy();
        let addressed = policy
            .clusters()
            .iter()
            .filter(|it| matches!(it.hosts, Hosts::Endpoints(_)));
        assert_eq!((policy.size().0, addressed.count()), (1, expected));
    }
}

#[test]
fn idle_candidate_is_no_warning() {
    let mut world = World::new("istio");
    world.apply(WORKLOAD);
    world.settle();
    let loaded = ombre_language::load::load_text(&world.in_force[1].text).unwrap();
    assert_eq!(loaded.warnings, []);
}

#[test]
fn degrade_to_of_a_version_needs_degrade() {
    let versions = "versions: [
        { name: stable, service: { name: checkout, port: 80 } },
        { name: candidate, service: { name: checkout-next, port: 80 }, degrade_to: stable },
        { name: v2, service: { name: checkout-v2, port: 80 }, degrade_to: stable }]";
    let mut world = World::new("istio");
    world.apply(versions);
    assert_eq!(problems(&mut world), "");
    let (_origin, policy) = world.in_force[1].text.split_once('\n').unwrap();
    assert_eq!(policy.matches("degrade_to").count(), 2);
    world.apply(&format!("degrade: null, {versions}"));
    assert!(problems(&mut world).contains("spec.versions[2].degrade_to: needs `degrade`"));
}

#[test]
fn nothing_is_desired_until_every_kind_is_listed() {
    let mut world = World::new("istio");
    world.apply("");
    world.objects.deployments.items = None;
    assert!(world.desired().documents.is_none());
}

proptest! {
    #[test]
    fn text_of_a_spec_stays_text(text in "(?s).{0,8}[\u{85}\u{2028}\u{feff}\n\r\"#]?(listeners: x)?") {
        let mut world = World::new("istio");
        world.apply("rollout: { candidate: candidate, weight: 1, gates: [{ name: a, before: step, url: 'http://checks.test/shop', metadata: { a: TEXT } }] }");
        let spec = world.objects.releases.get(&key()).unwrap().spec.clone();
        world.apply_json(spec.replace("\"TEXT\"", &json!(text).to_string()));
        let desired = world.settle();
        let standing = &desired.standings[&key()];
        prop_assert!(standing.is_in_force);
        if desired.rejected.is_empty() {
            let releases = world.policy().releases();
            prop_assert_eq!(&releases["shop.checkout"].rules.gates[0].call.metadata["a"], &text);
        }
    }
}

mod long {
    use super::*;

    #[test]
    fn namespace_has_a_quota_that_displaces_nothing() {
        let mut world = World::new("istio");
        let ids = Vec::from_iter((0..6000).map(|it| format!("tenant-{it:030}"))).join(",");
        world.apply(&format!("audiences: {{ a: {{ header: x-id, in: [{ids}] }} }}, rules: [{{ audience: a, version: stable }}]"));
        assert_eq!(problems(&mut world), "");
        let releases = world.objects.releases.items.as_mut().unwrap();
        let large = Arc::clone(&releases[&key()]);
        releases.extend((0..30).map(|it| (key().sibling(&format!("a{it}")), Arc::clone(&large))));
        let rejected = world.settle().rejected;
        assert!(
            rejected
                .values()
                .all(|it| it.to_string().contains("limit is 1024 KiB"))
        );
        assert!((1..30).contains(&rejected.len()), "{}", rejected.len());
        assert!(!rejected.contains_key(&key().document()));
    }
}
