//! Findings about specifiers and audiences. Where a client can see the fault, the test shows it too.

use anyhow::{Result, ensure};
use ombre_tests::client::Ask;
use ombre_tests::envoy::{Example, SECRET};
use ombre_tests::feed::Feed;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::stack::{Setup, Stack};
use serde_json::{Value, json};

const SHOP: &str = r#"apiVersion: ombre/v1
services:
  - name: shop
    routes: [{ name: pages, path: "/shop/{*rest}" }]
    versions: [{ name: v1, cluster: demo_v1 }, { name: v2, cluster: demo_v2 }]
    default: v1
    unit: [mint]
    rollout: { candidate: v2, weight: 10 }
"#;
const MANAGER: &str = "/static_resources/listeners/0/filter_chains/0/filters/0/typed_config";

/// What `ombre doctor` says about the Envoy.
#[derive(Debug)]
struct Report {
    faults: Vec<String>,
    notes: Vec<String>,
}

impl Report {
    fn of(stack: &Stack) -> Result<Self> {
        let admin = format!("http://{}", stack.envoy.admin());
        let mut doctor =
            stack
                .controller
                .cli(&["doctor", "-o", "json", "--envoy-admin", &admin])?;
        let output = doctor.output()?;
        let text = String::from_utf8(output.stdout)?;
        ensure!(!text.contains(SECRET), "{text}");
        let answer: Value = serde_json::from_str(&text)?;
        let code = if answer["mend"] == json!([]) { 0 } else { 2 };
        ensure!(output.status.code() == Some(code), "{text}");
        let own = |list: &str| -> Result<Vec<String>> {
            let mut all: Vec<String> = serde_json::from_value(answer[list].clone())?;
            all.retain(|text| text.starts_with("the Envoy at http"));
            Ok(all)
        };
        Ok(Self {
            faults: own("mend")?,
            notes: own("notes")?,
        })
    }

    /// Restarts the Envoy with this configuration first.
    async fn after(stack: &mut Stack, config: &Value) -> Result<Self> {
        stack.envoy.restart_with(&config.to_string())?;
        stack.envoy.ready().await?;
        Self::of(stack)
    }

    /// Each of these faults has all of its words, and there is no other.
    fn fails_with(&self, expected: &[&[&str]]) -> Result<()> {
        let fits = |fault: &String, words: &[&str]| words.iter().all(|word| fault.contains(word));
        ensure!(
            expected
                .iter()
                .all(|words| self.faults.iter().any(|fault| fits(fault, words)))
                && self
                    .faults
                    .iter()
                    .all(|fault| expected.iter().any(|words| fits(fault, words))),
            "expected {expected:?}: {self:#?}"
        );
        Ok(())
    }

    fn notes(&self, text: &str) -> Result<()> {
        ensure!(
            self.notes.iter().any(|note| note.contains(text)),
            "no note has {text:?}: {self:#?}"
        );
        Ok(())
    }
}

fn parsed(stack: &Stack) -> Result<Value> {
    Ok(serde_saphyr::from_str(&stack.envoy.config()?)?)
}

pub(super) fn manager(config: &mut Value) -> &mut Value {
    config.pointer_mut(MANAGER).expect("a connection manager")
}

fn routes(config: &mut Value) -> &mut Value {
    &mut manager(config)["route_config"]["virtual_hosts"][0]["routes"]
}

pub(super) fn matcher(config: &mut Value) -> &mut Value {
    let plugin = &mut manager(config)["route_config"]["cluster_specifier_plugins"][0];
    &mut plugin["extension"]["typed_config"]["cluster_matcher"]
}

fn prepend(list: &mut Value, item: Value) {
    list.as_array_mut().expect("a list").insert(0, item);
}

fn filter(name: &str, message: &str, mut config: Value) -> Value {
    config["@type"] = format!("type.googleapis.com/envoy.extensions.filters.http.{message}").into();
    json!({ "name": name, "typed_config": config })
}

fn cluster_of_controller(config: &mut Value) -> &mut Value {
    &mut config["static_resources"]["clusters"][0]
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_around_a_specifier_are_named() -> Result<()> {
    let run = Setup::new(SHOP).example(Example::Specifier).run(async |stack| {
        let sound = Report::of(stack)?;
        ensure!(sound.faults.is_empty() && sound.notes.is_empty(), "{sound:#?}");

        let mut config = parsed(stack)?;
        let keys = &mut matcher(&mut config)["matcher_tree"]["exact_match_map"]["map"];
        let v2 = keys[format!("{SECRET}/demo_v2")].take();
        *keys = json!({ "another-secret-of-16/demo_v2": v2 });
        matcher(&mut config)["on_no_match"] = v2;
        let beta = json!([{ "name": "x-beta", "present_match": true }]);
        let plain = json!({ "match": { "prefix": "/plain", "headers": beta }, "route": { "cluster": "demo_v1" } });
        prepend(routes(&mut config), plain);
        manager(&mut config)["route_config"]["request_headers_to_remove"] = json!([]);
        let edits = json!({ "mutations": { "request_mutations": [{ "remove": "x-beta" }] } });
        let edits = filter("edits", "header_mutation.v3.HeaderMutation", edits);
        prepend(&mut manager(&mut config)["http_filters"], edits);
        cluster_of_controller(&mut config)["typed_extension_protocol_options"] = json!({});
        Report::after(stack, &config).await?.fails_with(&[
            &["specifier `shop`", "no key for `demo_v1`"],
            &["no key for `demo_v2` with the filter's secret"],
            &["falls back to `demo_v2`, the candidate"],
            &["`/plain`", "does not name the cluster specifier"],
            &["upstreams get the filter's secret"],
            &["belongs before `edits`"],
            &["`ombre_last_known`"],
        ])
    });
    run.await
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_envoy_with_a_missing_fallback_is_named() -> Result<()> {
    let run = Setup::new(SHOP)
        .example(Example::Specifier)
        .run(async |stack| {
            let mut config = parsed(stack)?;
            matcher(&mut config)["on_no_match"]["action"]["typed_config"]["cluster"] =
                json!("gone");
            let address =
                json!({ "address": "127.0.0.1", "port_value": stack.controller.address().port() });
            let endpoints = &mut cluster_of_controller(&mut config)["load_assignment"]["endpoints"];
            endpoints[0]["lb_endpoints"][0]["endpoint"]["address"] =
                json!({ "socket_address": address });
            let filters = manager(&mut config)["http_filters"]
                .as_array_mut()
                .expect("filters");
            filters.insert(1, filter("web", "grpc_web.v3.GrpcWeb", json!({})));
            let report = Report::after(stack, &config).await?;
            ensure!(
                report
                    .faults
                    .iter()
                    .any(|fault| fault.contains("`gone`, which Envoy lacks")),
                "{report:#?}"
            );
            report
                .notes("if it starts while the controller is down, it sends requests to `gone`")?;
            report.notes("rules do not see the edits of `web`")
        });
    run.await
}

#[tokio::test(flavor = "multi_thread")]
async fn statistics_are_demanded_only_where_a_release_uses_them() -> Result<()> {
    let policy = format!("{SHOP}    degrade: {{}}\n");
    let setup = Setup::new(&policy).statistics().admin(String::new());
    let setup = setup.edit(
        "- name: demo_v2\n",
        "- name: demo_v2\n      http2_protocol_options: {}\n",
    );
    let run = setup.run(async |stack| {
        let mut config = parsed(stack)?;
        config["stats_sinks"] = json!([]);
        config["stats_config"] = json!({ "stats_matcher": { "exclusion_list": { "patterns": [{ "prefix": "cluster." }] } } });
        let filters = manager(&mut config)["http_filters"].as_array_mut().expect("filters");
        filters.retain(|filter| filter["name"] != "ombre_grpc_stats");
        Report::after(stack, &config).await?.fails_with(&[])?;

        let policy = policy.replace("degrade: {}", "degrade: { evidence: { source: statistics } }");
        stack.change_policy(&policy).await?;
        eventually(LONG, "statistics are demanded", async || {
            let faults = Report::of(stack)?.faults.join("\n");
            let expected = ["grpc_stats` after ombre", "has no statistics"];
            ensure!(expected.iter().all(|text| faults.contains(text)), "{faults}");
            Ok(())
        })
        .await
    });
    run.await
}

#[tokio::test(flavor = "multi_thread")]
async fn envoy_that_the_controller_configures_has_no_fault() -> Result<()> {
    let policy = format!("{SHOP}    degrade: {{ evidence: {{ source: statistics }} }}\n");
    let run = Setup::new(&policy).feed(Feed::Sotw).run(async |stack| {
        let report = Report::of(stack)?;
        report.fails_with(&[])?;
        report.notes("it has no listeners until the controller returns")
    });
    run.await
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn forgeable_addresses_and_unknown_payloads_are_named() -> Result<()> {
        let rules = "    rules:
      - { audience: { address: [203.0.113.0/24] }, version: v2 }
      - { audience: { claim: tenant, is: bank }, never: v2 }
";
        let policy = format!("{}{rules}", SHOP.replace("weight: 10", "weight: 0"));
        let run = Setup::new(&policy).example(Example::Specifier).run(async |stack| {
            let sound = parsed(stack)?;
            let xff = json!([{ "name": "xff", "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.http.original_ip_detection.xff.v3.XffConfig",
                "xff_num_trusted_hops": 1,
            } }]);
            // The client has sent the first entry, and one load balancer has appended the second.
            let forged = Ask::get("/shop/a").header("x-forwarded-for", "203.0.113.9, 198.51.100.1");
            for (settings, payload, is_wrong) in [
                (json!({ "xff_num_trusted_hops": 1 }), "jwt_payload", true),
                (json!({ "original_ip_detection_extensions": xff }), "jwt_payload", true),
                (json!({ "xff_num_trusted_hops": 1, "use_remote_address": true }), "payload", false),
            ] {
                let mut config = sound.clone();
                for (name, value) in settings.as_object().expect("fields") {
                    manager(&mut config)[name] = value.clone();
                }
                let jwks = json!({ "keys": [{ "kty": "oct", "alg": "HS256", "k": "c2VjcmV0" }] }).to_string();
                let provider = json!({ "local_jwks": { "inline_string": jwks }, "payload_in_metadata": payload });
                let jwt = filter("jwt", "jwt_authn.v3.JwtAuthentication", json!({ "providers": { "idp": provider } }));
                prepend(&mut manager(&mut config)["http_filters"], jwt);
                let faults: [&[&str]; 2] = [
                    &["clients can choose their address"],
                    &["no request has `payload.tenant`", "`jwt_payload`"],
                ];
                Report::after(stack, &config).await?.fails_with(if is_wrong { &faults } else { &[] })?;
                stack.in_force().await?;
                let version = stack.ask(&forged).await?.echo()?.version;
                ensure!((version == "v2") == is_wrong, "{settings}: {version}");
            }
            Ok(())
        });
        run.await
    }
}
