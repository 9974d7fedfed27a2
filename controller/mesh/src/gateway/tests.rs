use serde_json::{Value, json};

use crate::manifest::{items, objects, text};
use crate::outcome::Outcome;
use crate::testing::{self, GATEWAY as ROUTE, written};

const PLATFORM: &str = include_str!("../../../../tests/meshes/envoy-gateway-platform.yaml");
/// What 43b4065 wrote.
const RELEASED: &str = include_str!("../../../../tests/meshes/envoy-gateway-43b4065.yaml");

fn init(documents: &[&str]) -> anyhow::Result<Outcome> {
    testing::init(documents.join("\n---\n"), "envoy-gateway")
}

fn names(list: &[Value], pointer: &str) -> String {
    let names = list.iter().filter_map(|item| text(item, pointer));
    Vec::from_iter(names)
        .join(" ")
        .replace("envoy.filters.http.", "")
}

fn object(kind: &str, name: &str, spec: &str) -> String {
    let group = if kind.starts_with("Gateway") {
        "networking.k8s.io/v1"
    } else {
        "envoyproxy.io/v1alpha1"
    };
    format!(
        "{{ apiVersion: gateway.{group}, kind: {kind}, metadata: {{ name: {name}, namespace: edge }}, spec: {{ {spec} }} }}"
    )
}

/// The names of the clusters that an EnvoyProxy adds.
fn clusters(proxy: &Value) -> String {
    names(
        &super::bootstrap::clusters_of(&proxy["spec"]["bootstrap"]).unwrap(),
        "/name",
    )
}

/// Whether `whole` has everything of `part`, and perhaps more fields and items.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(_), Value::Object(fields)) => fields
            .iter()
            .all(|(name, value)| contains(&whole[name], value)),
        (Value::Array(all), Value::Array(some)) => some.iter().all(|item| all.contains(item)),
        _ => whole == part,
    }
}

#[test]
fn new_objects_merge_with_the_class_and_guard_the_twins() {
    let plugin = init(&[ROUTE]).unwrap();
    let [proxy] = &written(&plugin, "EnvoyProxy")[..] else {
        panic!()
    };
    assert_eq!(proxy["spec"]["mergeType"], "StrategicMerge");
    assert_eq!(
        names(items(proxy, "/spec/filterOrder"), "/name"),
        "dynamic_modules geoip rbac local_ratelimit ratelimit bandwidth_limit"
    );
    let [clients] = &written(&plugin, "ClientTrafficPolicy")[..] else {
        panic!()
    };
    assert_eq!(
        clients["spec"]["headers"]["earlyRequestHeaders"]["remove"],
        json!(["x-ombre-route"])
    );
    assert!(plugin.notes.concat().contains("all wasm filters"));
}

#[test]
fn objects_of_the_platform_keep_everything_and_a_second_run_changes_nothing() {
    let plugin = init(&[PLATFORM, ROUTE]).unwrap();
    let mut after = Vec::new();
    for mut original in objects(PLATFORM.as_bytes()).unwrap() {
        let kind = original["kind"].as_str().unwrap().to_owned();
        let edited = written(&plugin, &kind);
        assert_eq!(
            edited.len(),
            usize::from(!kind.starts_with("Gateway")),
            "{kind}"
        );
        after.push(edited.first().unwrap_or(&original).to_string());
        crate::manifest::remove(&mut original, "/spec", "bootstrap");
        assert!(
            edited.iter().all(|edited| contains(edited, &original)),
            "{edited:#?}"
        );
    }
    assert_eq!(
        clusters(&written(&plugin, "EnvoyProxy")[0]),
        "collector ombre_controller"
    );
    let again = init(&Vec::from_iter(after.iter().map(String::as_str))).unwrap();
    assert!(again.changes.is_empty());
}

#[test]
fn proxy_that_decides_for_the_gateway_is_edited() {
    let class = object(
        "GatewayClass",
        "eg",
        "parametersRef: { name: shared, namespace: edge }",
    );
    let gateway = |own| object("Gateway", "public", &format!("gatewayClassName: eg, {own}"));
    let (plain, with_own) = (
        gateway(""),
        gateway("infrastructure: { parametersRef: { name: own } }"),
    );
    let proxy = |name, spec| object("EnvoyProxy", name, spec);
    let patch = "bootstrap: { type: JSONPatch, jsonPatches: [{ op: add, path: /static_resources/clusters/-, value: { name: a } }] }";
    for (input, name, expected) in [
        (vec![proxy("shared", "")], "shared", "ombre_controller"),
        (
            vec![class.clone(), plain.clone()],
            "ombre",
            "ombre_controller",
        ),
        (
            vec![
                class.clone(),
                plain,
                proxy("other", ""),
                proxy("shared", patch),
            ],
            "shared",
            "a ombre_controller",
        ),
        (
            vec![
                class.clone(),
                with_own.clone(),
                proxy("shared", patch),
                proxy("own", ""),
            ],
            "own",
            "ombre_controller",
        ),
        (
            vec![
                class.clone(),
                with_own.clone(),
                proxy("shared", patch),
                proxy("own", "mergeType: JSONMerge"),
            ],
            "own",
            "a ombre_controller",
        ),
        (
            vec![
                class,
                with_own,
                proxy("shared", "mergeGateways: true"),
                proxy("own", ""),
            ],
            "shared",
            "ombre_controller",
        ),
    ] {
        let proxies = written(
            &init(&[&input.join("\n---\n"), ROUTE]).unwrap(),
            "EnvoyProxy",
        );
        assert_eq!(names(&proxies, "/metadata/name"), name, "{input:#?}");
        assert_eq!(clusters(&proxies[0]), expected, "{input:#?}");
    }
    let daemons = proxy("shared", "provider: { kubernetes: { envoyDaemonSet: {} } }");
    let proxies = written(&init(&[&daemons, ROUTE]).unwrap(), "EnvoyProxy");
    assert_eq!(
        proxies[0].pointer("/spec/provider/kubernetes/envoyDeployment"),
        None
    );
}

#[test]
fn every_policy_that_reaches_the_gateway_is_edited() {
    let gateway = object("Gateway", "public", "").replace("edge }", "edge, labels: { tier: a } }");
    for (target, expected) in [
        ("targetRefs: [{ kind: Gateway, name: public }]", "own"),
        ("targetRef: { kind: Gateway, name: public }", "own"),
        (
            "targetRefs: [{ kind: Gateway, name: public, sectionName: https }]",
            "own ombre",
        ),
        (
            "targetSelectors: [{ kind: Gateway, matchLabels: { tier: a } }]",
            "own",
        ),
        (
            "targetSelectors: [{ kind: Gateway, matchLabels: { tier: b } }]",
            "ombre",
        ),
        (
            "targetSelectors: [{ kind: Gateway, matchExpressions: [{ key: tier, operator: In, values: [b] }] }]",
            "ombre",
        ),
        (
            "targetSelectors: [{ kind: Gateway, matchExpressions: [{ key: tier, operator: NotIn, values: [b] }] }]",
            "own",
        ),
        ("targetRefs: [{ kind: Gateway, name: inner }]", "ombre"),
        ("targetRefs: [{ kind: HTTPRoute, name: public }]", "ombre"),
    ] {
        for kind in ["ClientTrafficPolicy", "EnvoyExtensionPolicy"] {
            let plugin = init(&[&gateway, &object(kind, "own", target), ROUTE]).unwrap();
            assert_eq!(
                names(&written(&plugin, kind), "/metadata/name"),
                expected,
                "{kind}: {target}"
            );
        }
    }
}

#[test]
fn proxy_of_43b4065_is_refused() {
    let error = format!("{:#}", init(&[RELEASED]).err().unwrap());
    assert!(
        error.contains("EnvoyProxy") && error.contains("of 0.7.0"),
        "{error}"
    );
}

#[test]
fn refusals_name_the_object_and_the_fix() {
    let proxy = |spec: &str| object("EnvoyProxy", "a", &spec.replace('~', "envoy.filters.http."));
    assert!(
        init(&[
            &proxy("filterOrder: [{ name: ~ratelimit, before: ~jwt_authn }]"),
            ROUTE
        ])
        .is_ok()
    );
    for (input, expected) in [
        (
            proxy("filterOrder: [{ name: ~wasm, before: ~jwt_authn }]"),
            "the EnvoyProxy `edge/a`: spec.filterOrder runs wasm before `envoy.filters.http.jwt_authn`",
        ),
        (
            proxy("filterOrder: [{ name: ~rbac, after: ~grpc_web }]"),
            "before `envoy.filters.http.rbac`",
        ),
        (proxy("filterOrder: [wasm]"), "spec.filterOrder[6]"),
        (proxy("bootstrap: { value: '[' }"), "spec.bootstrap.value"),
        (proxy("provider: 1"), "spec.provider"),
        (
            format!("{}\n---\n{}", proxy(""), object("EnvoyProxy", "b", "")),
            "several EnvoyProxies",
        ),
        (
            object(
                "Gateway",
                "public",
                "infrastructure: { parametersRef: { name: b } }",
            ),
            "the EnvoyProxy `b`: add that",
        ),
        (
            object(
                "ClientTrafficPolicy",
                "a",
                "targetRef: { kind: Gateway, name: public }, headers: 1",
            ),
            "earlyRequestHeaders.remove",
        ),
    ] {
        let error = format!("{:#}", init(&[&input, ROUTE]).err().expect(expected));
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn octal_numbers_and_the_nulls_of_a_patch_keep_their_meaning() {
    let proxy = object(
        "EnvoyProxy",
        "a",
        "provider: { kubernetes: { envoyDeployment: { patch: { value: { mode: 0440, user: null } } } } }",
    );
    let proxies = written(&init(&[&proxy, ROUTE]).unwrap(), "EnvoyProxy");
    let patch = proxies[0].pointer("/spec/provider/kubernetes/envoyDeployment/patch/value");
    assert_eq!(patch, Some(&json!({ "mode": 0o440, "user": null })));
}

#[test]
fn another_filter_url_keeps_the_secret() {
    let plugin = RELEASED
        .split("\n---\n")
        .find(|it| it.contains("kind: EnvoyExtensionPolicy"));
    let outcome = init(&[plugin.unwrap()]).unwrap();
    let entry = &written(&outcome, "EnvoyExtensionPolicy")[0]["spec"]["wasm"][0];
    assert_eq!(entry["config"]["secret"], "only-for-tests-0123456789");
    assert_eq!(entry["code"]["type"], "Image");
}
