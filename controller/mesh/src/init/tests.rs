use serde_json::{Value, json};

use crate::manifest::{items, objects, text};
use crate::testing::{
    GATEWAY, ISTIO, SECRET, applied, http_route, init, listed, service, virtual_service, written,
};

const EG: &str = "envoy-gateway";
const WEB: &str = "backendRefs: [{ name: web, port: 80 }]";
const SPECIFIER: &str =
    "/patch/value/route/inline_cluster_specifier_plugin/extension/typed_config/cluster_matcher";

fn to(destination: &str) -> String {
    format!("route: [{{ destination: {{ {destination} }} }}]")
}

fn sidecars(rules: &str) -> String {
    virtual_service(rules).replace("istio-system/public", "mesh")
}

/// For each Release its name, its Services or subsets, and its weight.
fn releases(input: &str, options: &str) -> Value {
    let described = |release: &Value| {
        let [stable, candidate] = [0, 1].map(|at| {
            let service = &release["spec"]["versions"][at]["service"];
            service.get("subset").unwrap_or(&service["name"])
        });
        json!([
            release["metadata"]["name"],
            stable,
            candidate,
            release["spec"]["rollout"]["weight"]
        ])
    };
    written(&init(input, options).unwrap(), "Release")
        .iter()
        .map(described)
        .collect()
}

/// For each patch its namespace, context, port, rule and clusters, the fallback first.
fn patches(input: &str, options: &str) -> Vec<String> {
    let mut found = Vec::new();
    for filter in written(&init(input, options).unwrap(), "EnvoyFilter") {
        for patch in items(&filter, "/spec/configPatches") {
            let (matched, Some(matcher)) = (&patch["match"], patch.pointer(SPECIFIER)) else {
                continue;
            };
            let keys = matcher["matcher_tree"]["exact_match_map"]["map"]
                .as_object()
                .unwrap()
                .values();
            let clusters = [&matcher["on_no_match"]]
                .into_iter()
                .chain(keys)
                .map(|action| &action["action"]["name"]);
            let table = &matched["routeConfiguration"];
            let parts = [
                &filter["metadata"]["namespace"],
                &matched["context"],
                &table["portNumber"],
                &table["vhost"]["route"]["name"],
            ];
            let parts = Vec::from_iter(
                parts
                    .into_iter()
                    .chain(clusters)
                    .filter(|part| !part.is_null())
                    .map(Value::to_string),
            );
            found.push(
                parts
                    .join(" ")
                    .replace(['"'], "")
                    .replace("outbound|", "")
                    .replace(".shop.svc.cluster.local", ""),
            );
        }
    }
    found
}

#[test]
fn istio_route_only_gets_names() {
    let mut expected = objects(ISTIO.as_bytes()).unwrap().remove(0);
    expected["spec"]["http"][1]["name"] = json!("api.shop.checkout");
    expected["spec"]["http"][2]["name"] = json!("ombre-2.shop.checkout");
    assert_eq!(
        written(
            &init(ISTIO, "istio --service checkout").unwrap(),
            "VirtualService"
        ),
        [expected]
    );
}

#[test]
fn gateway_rule_gets_one_twin_that_matches_its_name() {
    let route = written(
        &init(GATEWAY, "envoy-gateway --service checkout").unwrap(),
        "HTTPRoute",
    )
    .remove(0);
    let mut original = objects(GATEWAY.as_bytes()).unwrap().remove(0);
    original["spec"]["rules"][0]["name"] = json!("ombre-0");
    let (own, twins) = items(&route, "/spec/rules").split_at(3);
    assert_eq!(own, items(&original, "/spec/rules"));
    let values = twins
        .iter()
        .map(|twin| twin["matches"][0]["headers"][0]["value"].clone());
    let expected = ["ombre-0", "api"]
        .map(|rule| format!("{SECRET}/checkout/{rule}/checkout-candidate.shop.svc:80"));
    assert_eq!(Value::from_iter(values), json!(expected));
}

#[test]
fn each_service_and_subset_gets_a_release_with_its_share() {
    let subset = |name, weight| {
        format!(
            "{{ destination: {{ host: web, subset: {name}, port: {{ number: 80 }} }}, weight: {weight} }}"
        )
    };
    let subsets = |rules: &[&[String]]| {
        let rules = Vec::from_iter(
            rules
                .iter()
                .map(|rule| format!("{{ route: [{}] }}", rule.join(", "))),
        );
        (virtual_service(&rules.join(", ")), "istio")
    };
    let services = |first, second| {
        (
            http_route(&format!(
                "{{ backendRefs: [{{ port: 80, name: {first} }}, {{ port: 80, name: {second} }}] }}"
            )),
            EG,
        )
    };
    let two = http_route(&format!(
        "{{ {WEB} }}, {{ backendRefs: [{{ name: api, port: 80 }}] }}"
    ));
    let ports = http_route(&format!(
        "{{ {WEB} }}, {{ backendRefs: [{{ name: web, port: 9090 }}] }}"
    ));
    for (name, (input, options), expected) in [
        (
            "one subset",
            subsets(&[&[subset("v1", 0)]]),
            json!([["checkout", "v1", "candidate", 0]]),
        ),
        (
            "newer has most",
            subsets(&[&[subset("v2", 80), subset("v1", 20)]]),
            json!([["checkout", "v1", "v2", 80]]),
        ),
        (
            "a subset for each rule",
            subsets(&[&[subset("a", 0)], &[subset("b", 0)]]),
            json!([
                ["checkout-a", "a", "a-candidate", 0],
                ["checkout-b", "b", "b-candidate", 0]
            ]),
        ),
        (
            "a rule for the candidate",
            subsets(&[&[subset("v2", 0)], &[subset("v1", 9), subset("v2", 1)]]),
            json!([["checkout", "v1", "v2", 10]]),
        ),
        (
            "default weights",
            services("a, weight: 2", "b"),
            json!([["checkout", "a", "b", 33.333]]),
        ),
        (
            "idle",
            services("next, weight: 0", "web"),
            json!([["checkout", "web", "next", 0]]),
        ),
        (
            "by name",
            services("web-candidate, weight: 9", "web"),
            json!([["checkout", "web", "web-candidate", 90]]),
        ),
        (
            "two Services",
            (two.clone(), EG),
            json!([
                ["checkout-web", "web", "web-candidate", 0],
                ["checkout-api", "api", "api-candidate", 0]
            ]),
        ),
        (
            "one of them",
            (two, "envoy-gateway --service api"),
            json!([["checkout", "api", "api-candidate", 0]]),
        ),
        (
            "two ports",
            (ports, EG),
            json!([["checkout", "web", "web-candidate", 0]]),
        ),
    ] {
        assert_eq!(releases(&input, options), expected, "{name}");
    }
}

#[test]
fn long_names_fit_and_differ() {
    let input = http_route(&format!(
        "{{ {WEB} }}, {{ backendRefs: [{{ name: api, port: 80 }}] }}"
    ));
    let long = releases(&input.replace("checkout", &"x".repeat(200)), EG);
    assert_ne!(long[0][0], long[1][0]);
    assert_eq!(
        format!("shop.{}.r9999", long[0][0].as_str().unwrap()).len(),
        64
    );
}

#[test]
fn split_is_settled_and_a_rule_with_another_one_is_excepted() {
    let input = http_route(&format!(
        "{{ {WEB} }}, {{ backendRefs: [{{ name: web, port: 80, weight: 4 }}, {{ name: next, port: 80 }}] }}"
    ));
    let outcome = init(&input, EG).unwrap();
    let rules = &written(&outcome, "HTTPRoute")[0]["spec"]["rules"];
    assert_eq!(
        [0, 1].map(|at| &rules[1]["backendRefs"][at]["weight"]),
        [100, 0]
    );
    assert_eq!(rules.as_array().unwrap().len(), 3);
    assert_eq!(
        written(&outcome, "Release")[0]["spec"]["except_rules"],
        json!(["checkout/ombre-0"])
    );
}

#[test]
fn patches_reach_the_proxies_and_ports_of_a_rule() {
    let two_ports = service(
        "web",
        "{ name: http, port: 80 }, { name: grpc, port: 90 }, { name: tcp-sql, port: 99 }",
    );
    let portless = sidecars(&format!("{{ {} }}", to("host: web")));
    let parent = |parent: &str| {
        http_route(&format!("{{ {WEB} }}")).replace("name: public, namespace: edge", parent)
    };
    let [http, grpc] =
        [80, 90].map(|port| format!("{port}||web {port}||web-candidate {port}||web"));
    for (name, input, options, expected) in [
        (
            "the Service's port",
            portless.clone() + &service("web", "{ port: 80 }"),
            "istio",
            vec![format!(
                "shop SIDECAR_OUTBOUND ombre-0.shop.checkout {http}"
            )],
        ),
        (
            "a named port",
            portless.clone(),
            "istio --service web:80",
            vec![format!(
                "shop SIDECAR_OUTBOUND ombre-0.shop.checkout {http}"
            )],
        ),
        (
            "each port",
            portless + &two_ports,
            "istio",
            vec![
                format!("shop SIDECAR_OUTBOUND 80 ombre-0.shop.checkout {http}"),
                format!("shop SIDECAR_OUTBOUND 90 ombre-0.shop.checkout {grpc}"),
            ],
        ),
        (
            "no route",
            two_ports,
            "istio",
            vec![
                format!("shop SIDECAR_OUTBOUND 80 default {http}"),
                format!("shop SIDECAR_OUTBOUND 90 default {grpc}"),
            ],
        ),
        (
            "named matches on any host",
            virtual_service(&format!(
                "{{ name: a, match: [{{ name: b }}, {{}}], {} }}",
                to("host: web, port: { number: 80 }")
            ))
            .replace("shop.example.com", "'*'"),
            "istio",
            vec![
                format!("istio-system GATEWAY a.shop.checkout {http}"),
                format!("istio-system GATEWAY a.shop.checkout.b {http}"),
            ],
        ),
        (
            "a Gateway",
            parent("name: public, namespace: edge"),
            "istio",
            vec![format!(
                "edge GATEWAY ombre-0.shop.checkout.httproute {http}"
            )],
        ),
        (
            "a Service as parent",
            parent("name: web, kind: Service, group: ''"),
            "istio",
            vec![format!(
                "shop SIDECAR_OUTBOUND ombre-0.shop.checkout.httproute {http}"
            )],
        ),
    ] {
        assert_eq!(patches(&input, options), expected, "{name}");
    }
}

#[test]
fn rule_without_a_port_is_patched_once_its_service_is_known() {
    let input = sidecars(&format!("{{ {} }}", to("host: web")));
    let outcome = init(&input, "istio").unwrap();
    let kinds = outcome.changes.iter().map(|change| &change.object["kind"]);
    assert_eq!(Vec::from_iter(kinds), ["WasmPlugin", "Release"]);
    assert!(outcome.left.concat().contains("--service web:PORT"));

    let live = listed(&applied(&input, "istio")) + "\n" + &service("web", "{ port: 81 }");
    assert_eq!(
        patches(&live, "istio"),
        ["shop SIDECAR_OUTBOUND ombre-0.shop.checkout 81||web 81||web-candidate 81||web"]
    );
    let mut patched = applied(&live, "istio");
    patched.retain(|object| object["kind"] != "Service");
    let again = init(listed(&patched), "istio").unwrap();
    assert!(again.changes.is_empty() && again.deleted.is_empty());
}

#[test]
fn plugin_is_added_only_for_proxies_without_one() {
    let selectors = |input: &str| {
        let plugins = written(
            &init(input, "istio --service checkout").unwrap(),
            "WasmPlugin",
        );
        Value::from_iter(plugins.iter().map(|plugin| {
            json!([
                plugin["metadata"]["namespace"],
                plugin["spec"]["selector"]["matchLabels"]
            ])
        }))
    };
    let gateway = "---\n{ apiVersion: networking.istio.io/v1, kind: Gateway, metadata: { name: public, namespace: istio-system }, spec: { selector: { app: edge } } }";
    for name in [
        "istio-system/public",
        "public.istio-system.svc.cluster.local",
    ] {
        let input = ISTIO.replace("istio-system/public", name) + gateway;
        assert_eq!(
            selectors(&input),
            json!([["istio-system", { "app": "edge" }]])
        );
    }
    let adopted = listed(&applied(ISTIO, "istio --service checkout"));
    assert_eq!(selectors(&adopted), json!([]));
    assert_eq!(
        selectors(&adopted.replace("istio-system/public", "mesh")),
        json!([["shop", null]])
    );
}

#[test]
fn second_run_changes_nothing_and_removal_gives_the_original_back() {
    let platform = include_str!("../../../../tests/meshes/envoy-gateway-platform.yaml");
    let grpc = GATEWAY.replace("HTTPRoute", "GRPCRoute");
    for (input, mesh) in [
        (ISTIO.to_owned(), "istio"),
        (GATEWAY.to_owned(), "istio"),
        (grpc, EG),
        (format!("{platform}---\n{GATEWAY}"), EG),
        (service("web", "{ port: 80 }"), "istio"),
    ] {
        let adopted = listed(&applied(&input, mesh));
        let again = init(&adopted, mesh).unwrap();
        assert!(
            again.changes.is_empty() && again.deleted.is_empty(),
            "{input}"
        );
        let sorted = |mut all: Vec<Value>| {
            // Its text is written anew.
            all.iter_mut()
                .for_each(|object| crate::manifest::remove(object, "/spec/bootstrap", "value"));
            all.sort_by_key(Value::to_string);
            all
        };
        assert_eq!(
            sorted(applied(&adopted, &format!("{mesh} --remove"))),
            sorted(objects(input.as_bytes()).unwrap())
        );
    }
}

#[test]
fn removal_leads_to_the_default_version_and_keeps_other_releases() {
    for (input, mesh, kind) in [
        (ISTIO, "istio", "VirtualService"),
        (GATEWAY, EG, "HTTPRoute"),
    ] {
        let promoted = listed(&applied(input, mesh))
            .replace(r#""default":"stable""#, r#""default":"candidate""#);
        let outcome = init(&promoted, &format!("{mesh} --remove --service checkout")).unwrap();
        assert_eq!(
            outcome.deletions(),
            ["kubectl delete release.ombre.dev checkout-checkout -n shop"]
        );
        let rest = applied(
            &listed(&applied(&promoted, mesh)),
            &format!("{mesh} --remove --service checkout"),
        );
        assert!(
            init(listed(&rest), mesh).unwrap().changes.is_empty(),
            "drift"
        );
        let route = written(&outcome, kind)[0]["spec"].to_string();
        assert_eq!(
            route.matches(r#":"checkout-candidate""#).count(),
            2,
            "{route}"
        );
        assert!(
            route.contains("beta.shop.checkout") || route.contains("beta-ombre-candidate"),
            "{route}"
        );
    }
}

#[test]
fn fallback_follows_the_default_version_there_and_back() {
    let of_patch = format!("/spec/configPatches/0{SPECIFIER}/on_no_match/action/name");
    for (input, mesh, pointer) in [
        (ISTIO, "istio", of_patch.as_str()),
        (GATEWAY, EG, "/spec/rules/0/backendRefs/0/name"),
    ] {
        let mut all = applied(input, &format!("{mesh} --service checkout"));
        for (from, to) in [("stable", "candidate"), ("candidate", "stable")] {
            let [old, new] = [from, to].map(|name| format!(r#""default":"{name}""#));
            all = applied(&listed(&all).replace(&old, &new), mesh);
            let fallback = all.iter().find_map(|object| text(object, pointer)).unwrap();
            assert_eq!(fallback.contains("-candidate"), to == "candidate", "{mesh}");
            assert!(init(listed(&all), mesh).unwrap().changes.is_empty());
        }
    }
}

#[test]
fn new_default_keeps_the_filters_of_backends_and_a_preview_rule() {
    let split = "{ backendRefs: [{ name: web, port: 80, weight: 9, filters: [old] }, { name: next, port: 81, filters: [new] }] }";
    let input = http_route(&format!(
        "{split}, {{ backendRefs: [{{ name: next, port: 81 }}] }}"
    ));
    let promoted =
        listed(&applied(&input, EG)).replace(r#""default":"stable""#, r#""default":"candidate""#);
    let route = written(&init(promoted, EG).unwrap(), "HTTPRoute").remove(0);
    let [rule, _, twin] = items(&route, "/spec/rules") else {
        panic!("{route}")
    };
    assert_eq!(
        rule["backendRefs"][1],
        json!({ "name": "next", "port": 81, "weight": 100, "filters": ["new"] })
    );
    assert_eq!(twin["backendRefs"][0]["filters"], json!(["old"]));
}

#[test]
fn no_proxy_is_selected_by_two_plugins() {
    let on = |parents: &str| {
        http_route(&format!("{{ {WEB} }}")).replace("{ name: public, namespace: edge }", parents)
    };
    let mut all = applied(&on("{ name: a }\n    - { name: b }"), "istio");
    all.retain(|object| object["kind"] == "WasmPlugin");
    assert_eq!(all.len(), 2);
    let input = format!(
        "{}\n---\n{}",
        listed(&all),
        on("{ name: web, kind: Service }")
    );
    let mut all = applied(&input, "istio");
    all.retain(|object| object["kind"] == "WasmPlugin");
    assert!(matches!(&all[..], [only] if only["spec"]["selector"].is_null()));
}

#[test]
fn twins_of_43b4065_are_refused() {
    let istio = include_str!("../../../../tests/meshes/istio-43b4065-twins.yaml");
    let gateway = include_str!("../../../../tests/meshes/envoy-gateway-43b4065-twins.yaml");
    for (twins, mesh) in [(istio, "istio"), (gateway, EG)] {
        for options in ["", " --remove"] {
            let error = init(twins, &format!("{mesh}{options}")).err().unwrap();
            let error = format!("{error:#}");
            assert!(error.contains("`ombre init --for` of 0.7.0"), "{error}");
        }
    }
}

#[test]
fn output_of_kubectl_and_helm_reads_as_the_file_that_was_applied() {
    let mut live = objects(ISTIO.as_bytes()).unwrap().remove(0);
    live["status"] = json!({ "observedGeneration": 2 });
    live["metadata"]["resourceVersion"] = json!("7");
    live["metadata"]["annotations"] =
        json!({ "kubectl.kubernetes.io/last-applied-configuration": "{}" });
    let list = listed(&[live]);
    let utf16 = format!("\u{feff}{list}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let rendered = format!(
        "---\n# Source: a\n---\nkind: Secret\n---\n{}---\n",
        ISTIO.replace("  namespace: shop\n", "")
    );
    let route = |input: &[u8]| {
        written(
            &init(input, "istio --namespace shop").unwrap(),
            "VirtualService",
        )
    };
    for input in [list.into_bytes(), utf16, rendered.into_bytes()] {
        assert_eq!(route(&input), route(ISTIO.as_bytes()));
    }
}

#[test]
fn only_istio_loads_the_filter_from_a_file() {
    let plugins = |input, mesh| {
        init(
            input,
            &format!("{mesh} --filter-url file:///opt/ombre.wasm"),
        )
    };
    assert_eq!(
        written(&plugins(ISTIO, "istio").unwrap(), "WasmPlugin")[0]["spec"]["url"],
        "file:///opt/ombre.wasm"
    );
    assert!(plugins(GATEWAY, EG).is_err());
}

#[test]
fn rules_that_are_left_have_a_place_and_a_fix() {
    let web = to("host: web, port: { number: 80 }");
    let of_istio = |rule: &str, more: &str| {
        (
            virtual_service(&format!("{{ {rule} }}, {{ {web} }}")) + more,
            "istio",
        )
    };
    let of_gateway = |backends: &str| {
        (
            http_route(&format!("{{ backendRefs: [{backends}] }}, {{ {WEB} }}")),
            EG,
        )
    };
    let edits = "route: [{ destination: { host: a, port: { number: 1 } }, weight: 1, headers: {} }, { destination: { host: b, port: { number: 1 } } }]";
    for ((input, mesh), expected) in [
        (
            of_istio(
                &to("host: a"),
                &service("a", "{ name: tcp, port: 1 }, { name: tls, port: 2 }"),
            ),
            "`shop/checkout`: spec.http[0]: the Service `a` has no HTTP port",
        ),
        (
            of_istio(&to("host: a"), &service("a", "{ port: 1 }, { port: 2 }")),
            "several ports: add",
        ),
        (
            of_istio(&to("host: a.other.svc.cluster.local"), ""),
            "is not a Service in the namespace `shop`",
        ),
        (
            of_istio(
                &to("host: a"),
                &service("a", "{ port: 1 }").replace("ports", "type: ExternalName, ports"),
            ),
            "ExternalName",
        ),
        (of_istio("delegate: { name: a }", ""), "it delegates"),
        (of_istio(edits, ""), "move these edits to the rule"),
        (
            of_gateway("{ name: a, port: 1, kind: Backend }"),
            "spec.rules[0]: `a` is not a Service",
        ),
        (
            of_gateway("{ name: a, port: 1, namespace: b }"),
            "`a` is not a Service",
        ),
        (of_gateway("{ name: a, port: 1, weight: 0 }"), "raise one"),
        (
            of_gateway("{ name: a, port: 1 }, { name: a, port: 1 }"),
            "twice",
        ),
        (
            of_gateway("{ name: a, port: 1 }, { name: b, port: 1 }, { name: c, port: 1 }"),
            "keep two",
        ),
        (
            of_gateway("{ name: web-candidate, port: 80 }"),
            "a version of another Release",
        ),
    ] {
        let left = init(input, mesh).expect(expected).left;
        assert!(
            matches!(&left[..], [one] if one.contains(expected)),
            "{expected}: {left:?}"
        );
    }
}

#[test]
fn refusals_have_a_place_and_a_fix() {
    let edit = |from: &str, to: &str| GATEWAY.replace(from, to);
    let many = Vec::from_iter(
        (0..9).map(|at| format!("{{ matches: [{{ path: {{ value: /{at} }} }}], {WEB} }}")),
    );
    let headers =
        Vec::from_iter((0..16).map(|at| format!("{{ name: h{at}, value: a }}"))).join(", ");
    let waypoint = "---\n{ apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: { name: public }, spec: { gatewayClassName: istio-waypoint } }";
    let class = "---\n{ apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: { name: cloud }, spec: { controllerName: example.com/gateway } }";
    let foreign = format!(
        "{GATEWAY}{}\n{class}",
        waypoint.replace("istio-waypoint", "cloud")
    );
    let ambient = service("web", "{ port: 80 }").replace(
        "name: web",
        "name: web, labels: { istio.io/use-waypoint: a }",
    );
    let patch = "{ match: { routeConfiguration: { vhost: { route: { name: api } } } } }";
    let by_name = format!(
        "{ISTIO}---\n{{ apiVersion: networking.istio.io/v1alpha3, kind: EnvoyFilter, metadata: {{ name: limits }}, spec: {{ configPatches: [{patch}] }} }}"
    );
    for (input, options, expected) in [
        (String::new(), EG, "no object with `kind: HTTPRoute`"),
        (ISTIO.to_owned(), EG, "--for istio reads its VirtualService"),
        (
            format!("{GATEWAY}---\n{}", edit("5s", "6s")),
            EG,
            "pass the one that the cluster has",
        ),
        (
            edit("  namespace: shop\n", ""),
            EG,
            "name it with --namespace",
        ),
        (
            GATEWAY.to_owned(),
            "envoy-gateway --namespace a",
            "is `shop`, not `a`",
        ),
        (
            edit("  name: checkout\n  n", "  name: ../a\n  n"),
            EG,
            "metadata.name: write",
        ),
        (
            edit("shop\n", &format!("{}\n", "n".repeat(50))),
            EG,
            "at most 49 characters",
        ),
        (
            edit("port: 80\n", "port: 70000\n"),
            EG,
            "spec.rules[0].backendRefs[0]: invalid value",
        ),
        (
            http_route("{ backendRefs: { name: a } }"),
            EG,
            "spec.rules[0].backendRefs: write a list",
        ),
        (
            http_route(&format!("{{ filters: 1, {WEB} }}")),
            EG,
            "spec.rules[0]: its headers have the wrong form",
        ),
        (
            http_route("{ backendRefs: [{ name: a }] }"),
            EG,
            "spec.rules[0]: its backend `a` has no port",
        ),
        (http_route(&many.join(", ")), EG, "it has 18 rules"),
        (
            http_route(&format!(
                "{{ matches: [{{ headers: [{headers}] }}], {WEB} }}"
            )),
            EG,
            "more than 16",
        ),
        (
            GATEWAY.to_owned(),
            "envoy-gateway --service a",
            "leads to `a`",
        ),
        (
            format!("{GATEWAY}{waypoint}"),
            "istio",
            "a waypoint serves it",
        ),
        (
            edit(
                "name: public,",
                "kind: ListenerSet, name: a }\n    - { name: public,",
            ),
            EG,
            "ListenerSets",
        ),
        (foreign.clone(), EG, "another controller"),
        (foreign, "istio", "another controller"),
        (ambient, "istio", "a waypoint serves it"),
        (
            ISTIO.replace("  hosts: [shop.example.com]\n", ""),
            "istio",
            "it belongs to a delegate",
        ),
        (
            by_name,
            "istio",
            "the EnvoyFilter `limits` patches it by the old one",
        ),
    ] {
        let error = format!("{:#}", init(input, options).err().expect(expected));
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

fn application(deployments: &[&str]) -> String {
    let mut text =
        service("web", "{ port: 80 }").replace("ports:", "selector: { app: web }, ports:");
    for name in deployments {
        text += &format!(
            "---\n{{ apiVersion: apps/v1, kind: Deployment, metadata: {{ name: {name} }}, spec: {{ template: {{ metadata: {{ labels: {{ app: web }} }} }} }} }}\n"
        );
    }
    text
}

#[test]
fn only_deployment_behind_a_rule_becomes_its_workload() {
    for (mesh, route) in [
        (
            "envoy-gateway",
            http_route("{ backendRefs: [{ name: web, port: 80 }] }"),
        ),
        (
            "istio",
            virtual_service("{ route: [{ destination: { host: web } }] }"),
        ),
        (
            "istio",
            virtual_service("{ route: [{ destination: { host: web, subset: v1 } }] }"),
        ),
    ] {
        let text = route.clone() + &application(&["server"]);
        let release = written(&init(&text, mesh).unwrap(), "Release").remove(0);
        let spec = &release["spec"];
        assert_eq!(
            spec["workload"],
            json!({ "deployment": "server", "service": { "name": "web", "port": 80 } })
        );
        assert_eq!(
            [&spec["rollout"], &spec["degrade"]],
            [&json!({ "weight": 10, "within": "5m" }), &json!({})]
        );
        assert!(
            init(listed(&applied(&text, mesh)), mesh)
                .unwrap()
                .changes
                .is_empty()
        );

        for deployments in [&["a", "b"][..], &["no.label"]] {
            let outcome = init(route.clone() + &application(deployments), mesh).unwrap();
            assert!(written(&outcome, "Release")[0]["spec"]["versions"].is_array());
        }
    }
}

#[test]
fn header_rule_names_the_candidate_of_the_default_rule() {
    let gateway = |stable: &str, canary: &str| {
        http_route(&format!(
            "{{ matches: [{{ headers: [{{ name: env, value: test }}] }}], backendRefs: [{{ name: {canary}, port: 80 }}] }}, {{ backendRefs: [{{ name: {stable}, port: 80 }}] }}"
        ))
    };
    let subsets = virtual_service(
        "{ match: [{ headers: { user: { exact: ann } } }], route: [{ destination: { host: web, subset: v2 } }] }, { route: [{ destination: { host: web, subset: v1 } }] }",
    ) + &application(&[]);
    for (options, text, name, candidate) in [
        (
            "envoy-gateway",
            gateway("web", "web-canary"),
            "web",
            "web-canary",
        ),
        (
            "envoy-gateway --service web",
            gateway("web", "web-2"),
            "web",
            "web-2",
        ),
        ("istio", gateway("web-v1", "web-v2"), "web-v1", "web-v2"),
        ("istio", subsets, "web", "v2"),
    ] {
        let [release] = written(&init(&text, options).unwrap(), "Release")
            .try_into()
            .unwrap();
        assert_eq!(release["metadata"]["name"], name);
        assert!(
            release["spec"]["versions"][1]
                .to_string()
                .contains(candidate),
            "{release}"
        );
        assert_eq!(release["spec"]["rollout"]["weight"], 0);
    }
    let unrelated = init(gateway("web", "web-admin"), "envoy-gateway").unwrap();
    assert_eq!(written(&unrelated, "Release").len(), 2);
}

#[test]
fn old_envoy_gateway_is_refused() {
    let notes = |version| {
        let labels = format!("labels: {{ app.kubernetes.io/version: {version} }}, namespace");
        let text = GATEWAY.to_owned() + &service("envoy-gateway", "").replace("namespace", &labels);
        init(text, "envoy-gateway").map(|outcome| outcome.notes.concat())
    };
    assert!(
        notes("v1.8.3")
            .unwrap_err()
            .to_string()
            .contains("1.9 or later, and the input has 1.8")
    );
    assert!(!notes("v1.10.0").unwrap().contains("1.9"));
    assert!(notes("latest").unwrap().contains("1.9 or later"));
}
