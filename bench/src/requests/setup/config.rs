//! The configuration of the measured Envoy: a listener per case, and the clusters. Also starts the
//! upstreams and the fake controllers, which run in this program.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use ombre_tests::ports::Port;
use ombre_tests::{binaries, module};
use serde_json::{Value, json};

use super::Answers;
use crate::requests::cases::{Case, Files, Frame, Kind, PROCESSOR, Policy, string_value};
use crate::requests::delivery::{self, Successes};
use crate::requests::{policies, routes, upstream};

/// The configuration for all cases, which listen on these ports.
pub(super) fn of(
    cases: &[Case],
    ports: &[Port],
    successes: &[Successes],
    answers: Answers,
    processor: Option<SocketAddr>,
    dir: &Path,
) -> Result<Value> {
    let ombre = binaries::wasm()?;
    let sdk_noop = binaries::workspace().join("target/noop.wasm");
    ensure!(
        sdk_noop.is_file() || cases.iter().all(|case| case.kind != Kind::SdkNoop),
        "`{}` is not built: run bench/build-noop",
        sdk_noop.display()
    );
    let sources = binaries::workspace().join("bench/cases");
    let raw_noop = dir.join("noop.wasm");
    fs::write(&raw_noop, wat::parse_file(sources.join("noop.wat"))?)?;
    let script = fs::read_to_string(sources.join("classify.lua")).context("no script")?;
    let [lua, lua_own_hash] =
        ["false", "true"].map(|own_hash| dir.join(format!("own-hash-{own_hash}.lua")));
    fs::write(&lua, script.replace("@OWN_HASH@", "false"))?;
    fs::write(&lua_own_hash, script.replace("@OWN_HASH@", "true"))?;
    let lua_counting = dir.join("counting.lua");
    let counting = fs::read_to_string(sources.join("count.lua"))?;
    fs::write(
        &lua_counting,
        script.replace("@OWN_HASH@", "false") + &counting,
    )?;
    let files = Files {
        lua_counting: &lua_counting,
        ombre: &ombre,
        raw_noop: &raw_noop,
        sdk_noop: &sdk_noop,
        lua: &lua,
        lua_own_hash: &lua_own_hash,
    };

    let mut clusters = Vec::new();
    // Requests of no service reach `demo_v1` in the cases that have one route.
    for (name, upstream) in [
        ("demo_v1", "demo_v1"),
        ("demo_v2", "demo_v2"),
        (routes::OTHER, "demo_v1"),
    ] {
        clusters.push(match answers {
            Answers::Upstream => cluster(name, Some(upstream::start(upstream)?)),
            Answers::Envoy => cluster(name, None),
        });
    }
    clusters.extend(processor.map(grpc_cluster));
    clusters.extend(ombre_tests::rescue::clusters());
    let mut pollers = Vec::new();
    for (case, successes) in cases.iter().zip(successes) {
        let (policy, build) = match &case.kind {
            Kind::Ombre(policy, build) => (policy, build),
            Kind::Module { policy, file, .. } => {
                // A library has one poller and one policy, so each case loads its own copy.
                let built = module::folder().join("libombre.so");
                let copy = dir.join(format!("lib{}.so", case.vm_id()));
                fs::copy(file.as_ref().unwrap_or(&built), copy).context("run module/build")?;
                (policy, &None)
            }
            _ => continue,
        };
        let text = match policy {
            Policy::Demo => policies::demo()?,
            Policy::Experiment => policies::measured()?,
            Policy::Counted => policies::demo()? + "    degrade: {}\n",
            Policy::Bound => policies::bound()? + "    degrade: {}\n",
            Policy::Protected => {
                policies::bound()? + "    degrade: { rescue: {} }\n    local_breaker: true\n"
            }
            Policy::Idle => policies::readme()?,
            Policy::Releasing | Policy::ReleasingJson => policies::releasing()?,
            Policy::ReleasingUnreadJson => policies::without_json(&policies::releasing()?),
            Policy::IdleMarked => policies::marked()?,
            Policy::IdleMember => policies::behind_front(&policies::readme()?),
            Policy::ReleasingMember => policies::behind_front(&policies::releasing()?),
            Policy::FirstHop => policies::readme()? + policies::CALLEE,
            Policy::InnerHop => policies::releasing()? + "    behind: [shop]\n" + policies::CALLEE,
            Policy::Routing => policies::routing()?,
            Policy::Large => policies::large()?,
            Policy::Rules => policies::rules()?,
            Policy::List(ids) => policies::list(*ids)?,
        };
        let program = build.as_ref().and_then(|build| build.controller.as_deref());
        let document = match program {
            Some(program) => delivery::sealed_by(program, &text)?,
            None => delivery::sealed(text)?,
        };
        let name = case.controller();
        clusters.push(cluster(
            &name,
            Some(delivery::start(document, successes.clone())?),
        ));
        if matches!(case.kind, Kind::Module { .. }) {
            pollers.push(module_poller(&name, &case.vm_id()));
        }
    }
    let pairs = cases.iter().zip(ports);
    let listeners: Vec<Value> = pairs
        .map(|(case, port)| listener(case, port, &files))
        .collect();
    Ok(json!({
        "node": { "id": "bench", "cluster": "bench" },
        "bootstrap_extensions": pollers,
        "static_resources": { "listeners": listeners, "clusters": clusters },
    }))
}

fn module_poller(cluster: &str, library: &str) -> Value {
    json!({ "name": "envoy.bootstrap.dynamic_modules", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.bootstrap.dynamic_modules.v3.DynamicModuleBootstrapExtension",
        "dynamic_module_config": { "name": library },
        "extension_config": string_value(&json!({ "cluster": cluster, "node": "bench" })),
    }})
}

fn cluster(name: &str, host: Option<SocketAddr>) -> Value {
    let endpoint = |host: SocketAddr| json!({ "endpoint": { "address": { "socket_address": { "address": host.ip().to_string(), "port_value": host.port() } } } });
    let hosts: Vec<Value> = host.map(endpoint).into_iter().collect();
    json!({
        "name": name,
        "type": "STATIC",
        "connect_timeout": "1s",
        "load_assignment": { "cluster_name": name, "endpoints": [{ "lb_endpoints": hosts }] },
    })
}

/// The cluster of the external processor.
fn grpc_cluster(host: SocketAddr) -> Value {
    let mut cluster = cluster(PROCESSOR, Some(host));
    if let Some(fields) = cluster.as_object_mut() {
        let options = json!({ "envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
            "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
            "explicit_http_config": { "http2_protocol_options": {} },
        }});
        fields.insert("typed_extension_protocol_options".to_owned(), options);
    }
    cluster
}

/// Turns every request into one that the upstream answers with JSON.
fn api_calls() -> Value {
    let header = json!({ "key": "accept", "value": upstream::JSON });
    json!([{ "name": "api", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation",
        "mutations": [{ "append": { "header": header, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD" } }],
    }}])
}

/// A listener as over xDS, without the settings that no case needs.
fn listener(case: &Case, port: &Port, files: &Files<'_>) -> Value {
    let header_mutation = json!([{ "name": "guard", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation",
        "mutations": [
            { "remove_on_match": { "key_matcher": { "prefix": "x-ombre-", "ignore_case": true } } },
            { "remove": "x-traffic-tag" },
            { "append": {
                "header": { "key": "x-ombre-cluster", "value": "demo_v1" },
                "append_action": "OVERWRITE_IF_EXISTS_OR_ADD",
            } },
        ],
    }}]);
    let response_headers = json!([
        { "header": { "key": "x-ombre-decision", "value": "%REQ(x-ombre-decision)%" }, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD" },
        { "header": { "key": "set-cookie", "value": "%REQ(x-ombre-set-cookie)%" }, "append_action": "APPEND_IF_EXISTS_OR_ADD" },
        { "header": { "key": "vary", "value": "%REQ(x-ombre-vary)%" }, "append_action": "APPEND_IF_EXISTS_OR_ADD" },
        { "header": { "key": "cache-control", "value": "%REQ(x-ombre-cache-control)%" }, "append_action": "APPEND_IF_EXISTS_OR_ADD" },
    ]);
    let (header_mutation, response_headers, removed) = match case.frame {
        _ if matches!(
            case.policy(),
            Some(Policy::ReleasingJson | Policy::ReleasingUnreadJson)
        ) =>
        {
            (api_calls(), json!([]), json!(["x-ombre-route"]))
        }
        Frame::None | Frame::Weighted => (json!([]), json!([]), json!([])),
        Frame::Full => (header_mutation, response_headers, json!([])),
        Frame::Specifier(_) | Frame::Marked | Frame::NoService | Frame::Unmanaged => {
            (json!([]), json!([]), json!(["x-ombre-route"]))
        }
    };
    let router = json!({ "name": "router", "typed_config": { "@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router" } });
    let filters: Vec<Value> = case.filter(files).into_iter().chain([router]).collect();
    json!({
        "name": case.name,
        "address": { "socket_address": { "address": "127.0.0.1", "port_value": port.number() } },
        "filter_chains": [{ "filters": [{ "name": "hcm", "typed_config": {
            "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
            "stat_prefix": "traffic",
            "use_remote_address": true,
            "preserve_external_request_id": true,
            "normalize_path": true,
            "path_with_escaped_slashes_action": "KEEP_UNCHANGED",
            "max_request_headers_kb": 96,
            "common_http_protocol_options": { "max_headers_count": 400, "idle_timeout": "3600s" },
            "early_header_mutation_extensions": header_mutation,
            "http_filters": filters,
            "route_config": {
                "name": case.name,
                "virtual_hosts": [{ "name": "all", "domains": ["*"], "routes": routes::of(case) }],
                "cluster_specifier_plugins": routes::specifiers(case),
                "request_headers_to_remove": removed,
                "response_headers_to_add": response_headers,
            },
        }}]}],
    })
}
