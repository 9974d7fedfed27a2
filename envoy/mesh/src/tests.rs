use clap::Parser;
use serde_json::{Value, json};

use crate::adoption::MeshAdoption;
use crate::args::MeshArgs;
use crate::gateway::{Platform, plugin_entry};
use crate::manifest::{items, objects, to_yaml};
use crate::plugin::{Proxies, secret_of};
use crate::plugin_files::Input;
use crate::route::MeshRoute;

const ISTIO: &str = include_str!("../../../tests/meshes/istio.yaml");
const GATEWAY: &str = include_str!("../../../tests/meshes/envoy-gateway.yaml");
const WEB: &str = "backendRefs: [{ name: web, port: 80 }]";

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: MeshArgs,
}

fn read(text: &[u8], options: &str) -> anyhow::Result<(MeshRoute, MeshArgs)> {
    let Line { args } = Line::try_parse_from(format!("init --for {options}").split(' '))?;
    Ok((
        MeshRoute::find(args.mesh.unwrap(), &objects(text)?, &args)?,
        args,
    ))
}

fn adopt(text: impl AsRef<[u8]>, options: &str) -> anyhow::Result<MeshAdoption> {
    let (route, args) = read(text.as_ref(), options)?;
    MeshAdoption::of(&route, "s", &args)
}

fn istio(rules: &str) -> String {
    let head = ISTIO.split("  http:").next().unwrap();
    format!("{head}  http: [{rules}]")
}

fn gateway(rules: &str) -> String {
    let head = GATEWAY.split("  rules:").next().unwrap();
    format!("{head}  rules: [{rules}]")
}

fn releases(adoption: &MeshAdoption) -> Vec<Value> {
    objects(adoption.releases.as_bytes()).unwrap()
}

#[test]
fn istio_twins_stand_before_their_rule_with_its_settings() {
    let adoption = adopt(ISTIO, "istio").unwrap();
    let [beta, stable, candidate, api, .., last] = items(&adoption.route, "/spec/http") else {
        panic!("{}", adoption.route);
    };
    for (twin, host) in [(stable, "checkout"), (candidate, "checkout-candidate")] {
        let mut expected = api.clone();
        let value = format!("s/shop.checkout/outbound|80||{host}.shop.svc.cluster.local");
        expected["match"][0]["headers"] = json!({ "x-ombre-route": { "exact": value } });
        expected["route"][0]["destination"]["host"] = json!(host);
        assert_eq!(*twin, expected);
    }
    assert_eq!(api["fault"]["delay"]["percentage"]["value"], 0.1);
    for rule in [beta, api, last] {
        assert_eq!(
            rule["headers"]["request"]["remove"],
            json!(["x-ombre-route"])
        );
    }
    let written = to_yaml(std::slice::from_ref(&adoption.route)).unwrap();
    assert_eq!(objects(written.as_bytes()).unwrap(), [adoption.route]);
}

#[test]
fn gateway_rules_keep_their_positions_and_name_their_backend() {
    let adoption = adopt(GATEWAY, "envoy-gateway").unwrap();
    let rules = items(&adoption.route, "/spec/rules").iter().map(|rule| {
        let header = items(rule, "/matches/0/headers").last();
        let header = header
            .filter(|it| it["name"] == "x-ombre-route")
            .map(|it| &it["value"]);
        let named = &rule["filters"][1]["responseHeaderModifier"]["set"][0]["value"];
        json!([rule["name"], header, rule["backendRefs"][0]["name"], named])
    });
    let (stable, candidate) = ("checkout.shop.svc:80", "checkout-candidate.shop.svc:80");
    let [first, second] = [stable, candidate].map(|it| format!("s/shop.checkout/{it}"));
    let expected = json!([
        [null, null, "checkout", stable],
        ["api", null, "checkout", stable],
        ["beta", null, "beta", "none"],
        [null, first, "checkout", stable],
        [null, second, "checkout-candidate", candidate],
        ["api-twin-1", first, "checkout", stable],
        ["api-twin-2", second, "checkout-candidate", candidate],
        // Without these, the twins of the first rule would outrank `beta`.
        ["beta-twin-1", first, "beta", "none"],
        ["beta-twin-2", second, "beta", "none"],
    ]);
    assert_eq!(Value::from_iter(rules), expected);
}

#[test]
fn splits_keep_their_share() {
    let subset = |name, weight| {
        format!(
            "{{ destination: {{ host: web, subset: {name}, port: {{ number: 80 }} }}, weight: {weight} }}"
        )
    };
    let subsets = |all: &[String]| {
        (
            istio(&format!("{{ route: [{}] }}", all.join(", "))),
            "istio",
        )
    };
    let services = |first, second| {
        let rule = format!(
            "{{ backendRefs: [{{ port: 80, name: {first} }}, {{ port: 80, name: {second} }}] }}"
        );
        (gateway(&rule), "envoy-gateway")
    };
    for (name, (text, mesh), expected) in [
        (
            "one subset",
            subsets(&[subset("v1", 0)]),
            json!(["v1", "candidate", 0]),
        ),
        (
            "newer has most",
            subsets(&[subset("v2", 80), subset("v1", 20)]),
            json!(["v1", "v2", 80]),
        ),
        (
            "default weights",
            services("a, weight: 2", "b"),
            json!(["a", "b", 33.333]),
        ),
        (
            "idle",
            services("next, weight: 0", "web"),
            json!(["web", "next", 0]),
        ),
        (
            "by name",
            services("web-candidate, weight: 9", "web"),
            json!(["web", "web-candidate", 90]),
        ),
    ] {
        let spec = &releases(&adopt(text, mesh).expect(name))[0]["spec"];
        let [stable, candidate] = [0, 1].map(|at| {
            let service = &spec["versions"][at]["service"];
            service.get("subset").unwrap_or(&service["name"])
        });
        assert_eq!(
            json!([stable, candidate, spec["rollout"]["weight"]]),
            expected,
            "{name}"
        );
    }
}

#[test]
fn fallback_of_a_split_leads_to_the_stable_version_alone() {
    let destination = |name, weight| {
        format!("{{ destination: {{ host: {name}, port: {{ number: 80 }} }}, weight: {weight} }}")
    };
    let of_istio = format!(
        "{{ route: [{}, {}] }}",
        destination("web", 80),
        destination("next", 20)
    );
    let of_gateway =
        "{ backendRefs: [{ name: web, port: 80, weight: 4 }, { name: next, port: 80 }] }";
    for (text, mesh, fallback) in [
        (istio(&of_istio), "istio", "/spec/http/2/route"),
        (
            gateway(of_gateway),
            "envoy-gateway",
            "/spec/rules/0/backendRefs",
        ),
    ] {
        let adoption = adopt(text, mesh).unwrap();
        let weights = items(&adoption.route, fallback)
            .iter()
            .map(|backend| backend["weight"].clone());
        assert_eq!(Value::from_iter(weights), json!([100, 0]), "{mesh}");
        assert_eq!(
            releases(&adoption)[0]["spec"]["rollout"]["weight"],
            20,
            "{mesh}"
        );
    }
}

#[test]
fn only_istio_loads_the_filter_from_a_file() {
    for (text, mesh, is_loaded) in [(ISTIO, "istio", true), (GATEWAY, "envoy-gateway", false)] {
        let (_, args) = read(
            text.as_bytes(),
            &format!("{mesh} --filter-url file:///opt/ombre.wasm"),
        )
        .unwrap();
        let input = Input::read(args.mesh.unwrap(), text.as_bytes(), &args).unwrap();
        let plugin = input.plugin("s".to_owned(), &args, None);
        let written =
            plugin.map(|plugin| plugin.files[0].1.contains("url: file:///opt/ombre.wasm"));
        assert_eq!(written.ok(), is_loaded.then_some(true), "{mesh}");
    }
}

#[test]
fn each_service_gets_a_release_whose_names_fit() {
    let text = gateway(&format!(
        "{{ {WEB} }}, {{ matches: [{{ path: {{ type: Exact, value: /a }} }}], backendRefs: [{{ name: api, port: 80 }}] }}"
    ));
    let found = |text: &str, options| {
        let all = releases(&adopt(text, options).unwrap());
        Value::from_iter(
            all.iter()
                .map(|it| json!([it["metadata"]["name"], it["spec"]["routes"][0]["path"]])),
        )
    };
    assert_eq!(
        found(&text, "envoy-gateway"),
        json!([["checkout-api", "/a"], ["checkout-web", "/{*rest}"]])
    );
    assert_eq!(
        found(&text, "envoy-gateway --service api"),
        json!([["checkout", "/a"]])
    );
    let long = found(&text.replace("checkout", &"x".repeat(200)), "envoy-gateway");
    assert_ne!(long[0][0], long[1][0]);
    assert_eq!(
        format!("shop.{}.r9999", long[0][0].as_str().unwrap()).len(),
        64
    );
}

#[test]
fn service_of_a_sidecar_has_all_of_its_names() {
    let adoption = adopt(ISTIO.replace("shop.example.com", "web"), "istio").unwrap();
    let expected = json!([
        "web",
        "web.shop",
        "web.shop.svc",
        "web.shop.svc.cluster.local"
    ]);
    assert_eq!(
        releases(&adoption)[0]["spec"]["routes"][0]["hosts"],
        expected
    );
    assert!(
        adoption
            .notes
            .concat()
            .contains("and `web`, `web.shop` in `namespaces.shop.hosts`")
    );
}

#[test]
fn output_of_kubectl_reads_as_the_file_that_was_applied() {
    let mut live = objects(ISTIO.as_bytes()).unwrap().remove(0);
    live["status"] = json!({ "observedGeneration": 2 });
    live["metadata"]["resourceVersion"] = json!("7");
    live["metadata"]["annotations"] =
        json!({ "kubectl.kubernetes.io/last-applied-configuration": "{}" });
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": [live] }).to_string();
    let utf16 = format!("\u{feff}{list}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let documents = format!("---\nkind: Service\n---\n{ISTIO}---\n");
    for text in [list.into_bytes(), utf16, documents.into_bytes()] {
        assert_eq!(
            adopt(text, "istio").unwrap().route,
            adopt(ISTIO, "istio").unwrap().route
        );
    }
}

#[test]
fn rules_that_are_left_have_a_place_and_a_fix() {
    let to = |destination| format!("route: [{{ destination: {{ {destination} }} }}]");
    let web = to("host: web, port: { number: 80 }");
    let of_istio = |rule: &str| (istio(&format!("{{ {rule} }}, {{ {web} }}")), "istio");
    let of_gateway = |rule: &str| {
        (
            gateway(&format!(
                "{{ matches: [{{ path: {{ value: /a }} }}], {rule} }}, {{ {WEB} }}"
            )),
            "envoy-gateway",
        )
    };
    let below = |rest: &str| of_istio(&format!("match: [{{ uri: {{ prefix: /a/ }} }}], {rest}"));
    for ((text, mesh), expected) in [
        (
            below(&to("host: a")),
            "spec.http[0]: its destination `a` has no port: add",
        ),
        (
            below(&to("host: a.other.svc.cluster.local")),
            "is not a Service in the namespace `shop`",
        ),
        (below("delegate: { name: a }"), "it delegates: run"),
        (
            of_istio(&format!("match: [{{ uri: {{ regex: /a.* }} }}], {web}")),
            "cannot express its path `/a.*`",
        ),
        (
            of_istio(&format!(
                "match: [{{ uri: {{ exact: /a }}, ignoreUriCase: true }}], {web}"
            )),
            "with its case",
        ),
        (
            (ISTIO.to_owned(), "istio"),
            "spec.http[0]: a Release cannot tell its requests for `/`",
        ),
        (
            of_gateway("backendRefs: [{ name: a, port: 1, kind: Backend }]"),
            "spec.rules[0]: `a` is not a Service",
        ),
        (
            of_gateway("backendRefs: [{ name: a, port: 1, namespace: b }]"),
            "`a` is not a Service",
        ),
        (
            of_gateway("backendRefs: [{ name: a, port: 1, weight: 0 }]"),
            "raise one",
        ),
        (
            of_gateway("backendRefs: [{ name: a, port: 1 }, { name: a, port: 1 }]"),
            "twice",
        ),
        (
            of_gateway(
                "backendRefs: [{ name: a, port: 1 }, { name: b, port: 1 }, { name: c, port: 1 }]",
            ),
            "keep two",
        ),
    ] {
        let left = adopt(text, mesh).expect(expected).left;
        assert!(
            matches!(&left[..], [one] if one.contains(expected)),
            "{expected}: {left:?}"
        );
    }
}

#[test]
fn refusals_have_a_place_and_a_fix() {
    let (edit, eg) = (
        |from: &str, to: &str| GATEWAY.replace(from, to),
        "envoy-gateway",
    );
    let many = (0..6).map(|at| format!("{{ matches: [{{ path: {{ value: /{at} }} }}], {WEB} }}"));
    let headers =
        Vec::from_iter((0..16).map(|at| format!("{{ name: h{at}, value: a }}"))).join(", ");
    let twinned = adopt(GATEWAY, eg).unwrap().route.to_string();
    for (text, options, expected) in [
        (String::new(), eg, "no object with `kind: HTTPRoute`"),
        (
            GATEWAY.to_owned(),
            "istio",
            "--for envoy-gateway reads its HTTPRoute",
        ),
        (
            format!("{GATEWAY}---\n{GATEWAY}"),
            eg,
            "a file with one of them",
        ),
        (
            edit("  namespace: shop\n", ""),
            eg,
            "name it with --namespace",
        ),
        (
            GATEWAY.to_owned(),
            "envoy-gateway --namespace a",
            "is `shop`, not `a`",
        ),
        (
            edit("  name: checkout\n  n", "  name: ../a\n  n"),
            eg,
            "metadata.name: write",
        ),
        (
            edit("shop\n", &format!("{}\n", "n".repeat(50))),
            eg,
            "at most 49 characters",
        ),
        (
            edit("[shop.example.com]", "[]"),
            eg,
            "spec.hostnames is empty",
        ),
        (
            ISTIO.replace("shop.example.com", "'*'"),
            "istio",
            "`*` is not a host name",
        ),
        (
            edit("port: 80\n", "port: 70000\n"),
            eg,
            "spec.rules[0].backendRefs[0]: invalid value",
        ),
        (
            gateway("{ backendRefs: { name: a } }"),
            eg,
            "spec.rules[0].backendRefs: write a list",
        ),
        (
            gateway(&format!("{{ filters: 1, {WEB} }}")),
            eg,
            "spec.rules[0]: its headers have the wrong form",
        ),
        (
            gateway("{ backendRefs: [{ name: a }] }"),
            eg,
            "spec.rules[0]: its backend `a` has no port",
        ),
        (
            gateway(&Vec::from_iter(many).join(", ")),
            eg,
            "it has 18 rules",
        ),
        (
            gateway(&format!(
                "{{ matches: [{{ headers: [{headers}] }}], {WEB} }}"
            )),
            eg,
            "more than 16",
        ),
        (twinned, eg, "spec.rules[3] is a twin already"),
        (
            GATEWAY.to_owned(),
            "envoy-gateway --service a",
            "leads to `a`",
        ),
    ] {
        let error = format!("{:#}", adopt(text, options).err().expect(expected));
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn plugin_covers_only_the_proxies_that_it_was_written_for() {
    let (secret, url) = (
        "0123456789abcdef",
        "https://example.com/ombre.wasm".parse().unwrap(),
    );
    let sidecars = ISTIO.replace("istio-system/public", "mesh");
    for (first, second, mesh, expected) in [
        (
            GATEWAY,
            GATEWAY.replace("public", "inner"),
            "envoy-gateway",
            "the Gateway `edge/inner`",
        ),
        (ISTIO, sidecars.clone(), "istio", "the sidecars of `shop`"),
        (&sidecars, ISTIO.to_owned(), "istio", "selects no gateway"),
    ] {
        let [(first, args), (second, _)] =
            [first, &second].map(|it| read(it.as_bytes(), mesh).unwrap());
        let [first, second] = [first, second].map(|it| Proxies::of(&it).unwrap());
        let plugins = match &first {
            Proxies::Gateways(gateways) => {
                let platform = Platform {
                    objects: &[],
                    gateways,
                };
                platform
                    .plugins(|| Ok(plugin_entry(&url, secret)))
                    .unwrap()
                    .objects
            }
            proxies => vec![proxies.wasm_plugin(&url, secret, &args)],
        };
        assert_eq!(secret_of(&plugins).unwrap(), secret);
        assert_eq!(first.uncovered(&plugins), [""; 0]);
        assert!(
            second.uncovered(&plugins).concat().contains(expected),
            "{expected}"
        );
    }
}
