//! Envoy configurations shaped as Istio and Envoy Gateway generate them, for the fields that the examples use. They follow
//! Istio's `pilot/pkg/networking/core/route` and `model/extensions.go`, and Envoy Gateway's `internal/xds/translator`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use ombre_tests::binaries;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::generated::Generated;

const TYPES: &str = "type.googleapis.com/envoy";

/// Where things listen on the loopback.
pub(super) struct Ports {
    pub(super) traffic: u16,
    pub(super) admin: u16,
    pub(super) controller: u16,
    /// Istio: the controller's sidecar. Envoy Gateway: the server of the filter's code.
    pub(super) helper: u16,
    /// The Services that have endpoints.
    pub(super) services: BTreeMap<String, u16>,
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn address(port: u16) -> Value {
    json!({ "socket_address": { "address": "127.0.0.1", "port_value": port } })
}

fn cluster(name: &str, port: u16) -> Value {
    let endpoints = json!([{ "lb_endpoints": [{ "endpoint": { "address": address(port) } }] }]);
    json!({ "name": name, "load_assignment": { "cluster_name": name, "endpoints": endpoints } })
}

fn listener(port: u16, mut filters: Vec<Value>, domains: &Value, routes: &[Value]) -> Value {
    filters.push(json!({ "name": "router", "typed_config": { "@type": format!("{TYPES}.extensions.filters.http.router.v3.Router") } }));
    json!({ "address": address(port), "filter_chains": [{ "filters": [{ "name": "http", "typed_config": {
        "@type": format!("{TYPES}.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"),
        "stat_prefix": format!("port_{port}"),
        "normalize_path": true,
        "http_filters": filters,
        "route_config": { "virtual_hosts": [{ "name": "all", "domains": domains, "routes": routes }] },
    } }] }] })
}

fn bootstrap(node: &str, ports: &Ports, listeners: &[Value], clusters: &[Value]) -> String {
    let resources = json!({ "listeners": listeners, "clusters": clusters });
    let node = json!({ "id": node, "cluster": "public" });
    json!({ "node": node, "admin": { "address": address(ports.admin) }, "static_resources": resources }).to_string()
}

fn wasm(mut config: Value, settings: &Value) -> Value {
    config["configuration"] = json!({ "@type": "type.googleapis.com/google.protobuf.StringValue", "value": settings.to_string() });
    config["vm_config"]["runtime"] = json!("envoy.wasm.runtime.v8");
    json!({ "@type": format!("{TYPES}.extensions.filters.http.wasm.v3.Wasm"), "config": config })
}

fn overwrite(name: &str, value: &Value) -> Value {
    json!({ "header": { "key": name, "value": value }, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD" })
}

/// The filter comes by ECDS from a file of the agent, and has no `vm_id`. Every Service has a cluster.
pub(super) fn istio(generated: &Generated, ports: &Ports, dir: &Path) -> Result<String> {
    let (plugin, name) = (
        &generated.plugin["spec"],
        "extensions.istio.io/wasmplugin/istio-system.ombre",
    );
    let of_host = items(&plugin["vmConfig"]["env"])
        .iter()
        .filter(|it| it["valueFrom"] == "HOST");
    let config = json!({
        "name": "istio-system.ombre",
        "failure_policy": plugin["failStrategy"],
        "vm_config": {
            "code": { "local": { "filename": binaries::wasm()? } },
            "environment_variables": { "host_env_keys": Vec::from_iter(of_host.map(|it| &it["name"])) },
        },
    });
    let (extension, ecds) = (wasm(config, &plugin["pluginConfig"]), dir.join("ecds.json"));
    let filter = json!({ "name": name, "config_discovery": {
        "config_source": { "path_config_source": { "path": ecds } },
        "type_urls": [extension["@type"]],
    } });
    let resource = json!({ "@type": format!("{TYPES}.config.core.v3.TypedExtensionConfig"), "name": name, "typed_config": extension });
    fs::write(&ecds, json!({ "resources": [resource] }).to_string())?;

    let spec = &generated.route["spec"];
    let routes = Vec::from_iter(items(&spec["http"]).iter().flat_map(istio_routes));
    let inbound = json!({ "match": { "prefix": "/" }, "route": { "cluster": "inbound|8601||", "timeout": "0s" } });
    let listeners = [
        listener(ports.traffic, vec![filter], &spec["hosts"], &routes),
        listener(ports.helper, Vec::new(), &json!(["*"]), &[inbound]),
    ];
    let services = ports.services.iter();
    let mut clusters = Vec::from_iter(services.map(|(name, port)| {
        cluster(
            &format!("outbound|80||{name}.shop.svc.cluster.local"),
            *port,
        )
    }));
    clusters.push(cluster(
        "outbound|8601||ombre.ombre.svc.cluster.local",
        ports.helper,
    ));
    clusters.push(cluster("inbound|8601||", ports.controller));
    let node = "router~10.0.0.7~public-5d8f.istio-system~istio-system.svc.cluster.local";
    Ok(bootstrap(node, ports, &listeners, &clusters))
}

fn istio_routes(rule: &Value) -> Vec<Value> {
    let destination = &rule["route"][0]["destination"];
    let host = match text(&destination["host"]) {
        full if full.contains('.') => full.to_owned(),
        short => format!("{short}.shop.svc.cluster.local"),
    };
    let cluster = format!(
        "outbound|{}|{}|{host}",
        destination["port"]["number"],
        text(&destination["subset"])
    );
    let edits = &rule["headers"]["request"];
    let route = |matched: &Value| {
        let headers = matched["headers"].as_object().into_iter().flatten();
        let headers = Vec::from_iter(
            headers.map(|(name, value)| json!({ "name": name, "string_match": value })),
        );
        let set = edits["set"].as_object().into_iter().flatten();
        json!({
            "name": text(&rule["name"]),
            "match": { "prefix": matched["uri"]["prefix"].as_str().unwrap_or("/"), "headers": headers },
            "route": { "cluster": cluster, "timeout": rule["timeout"].as_str().unwrap_or("0s") },
            "request_headers_to_add": Vec::from_iter(set.map(|(name, value)| overwrite(name, value))),
            "request_headers_to_remove": items(&edits["remove"]),
        })
    };
    match items(&rule["match"]) {
        [] => vec![route(&Value::Null)],
        matches => matches.iter().map(route).collect(),
    }
}

/// The filter is in the listener, disabled, and enabled on each route. Each rule has a cluster, or a direct response if its
/// Service has no endpoints. RBAC follows the filter, and denies requests with `x-deny`.
pub(super) fn envoy_gateway(generated: &Generated, ports: &Ports) -> Result<String> {
    let (plugin, id) = (
        &generated.plugin["spec"]["wasm"][0],
        "envoyextensionpolicy/edge/ombre/wasm/0",
    );
    let uri = json!({ "uri": "http://envoy-gateway/ombre.wasm", "cluster": "wasm_cluster", "timeout": "10s" });
    let sha256 = String::from_iter(
        Sha256::digest(fs::read(binaries::wasm()?)?)
            .iter()
            .map(|it| format!("{it:02x}")),
    );
    let config = json!({
        "name": plugin["name"],
        "fail_open": plugin["failOpen"],
        "vm_config": {
            "vm_id": id,
            "code": { "remote": { "http_uri": uri, "sha256": sha256 } },
            "environment_variables": { "host_env_keys": plugin["env"]["hostKeys"] },
        },
    });
    let name = format!("envoy.filters.http.wasm/{id}");
    let denied = json!({ "permissions": [{ "header": { "name": "x-deny", "present_match": true } }], "principals": [{ "any": true }] });
    let filters = vec![
        json!({ "name": name, "disabled": true, "typed_config": wasm(config, &plugin["config"]) }),
        json!({ "name": "rbac", "typed_config": {
            "@type": format!("{TYPES}.extensions.filters.http.rbac.v3.RBAC"),
            "rules": { "action": "DENY", "policies": { "denied": denied } },
        } }),
    ];

    let merged: Value =
        serde_saphyr::from_str(text(&generated.proxy["spec"]["bootstrap"]["value"]))?;
    let mut controller = merged["static_resources"]["clusters"][0].clone();
    let endpoint =
        controller.pointer_mut("/load_assignment/endpoints/0/lb_endpoints/0/endpoint/address");
    *endpoint.context("the controller has no address")? = address(ports.controller);
    let (mut clusters, mut routes) = (
        vec![controller, cluster("wasm_cluster", ports.helper)],
        Vec::new(),
    );
    let spec = &generated.route["spec"];
    for (at, rule) in items(&spec["rules"]).iter().enumerate() {
        let own = format!("httproute/shop/checkout/rule/{at}");
        let port = ports.services.get(text(&rule["backendRefs"][0]["name"]));
        clusters.extend(port.map(|port| cluster(&own, *port)));
        let (rank, mut route) = gateway_route(rule);
        match port {
            Some(_) => {
                route["route"] = json!({ "cluster": own, "timeout": rule["timeouts"]["request"].as_str().unwrap_or("15s") })
            }
            None => route["direct_response"] = json!({ "status": 503 }),
        }
        route["typed_per_filter_config"][&name] =
            json!({ "@type": format!("{TYPES}.config.route.v3.FilterConfig"), "config": {} });
        routes.push((rank, route));
    }
    routes.sort_by_key(|(rank, _)| Reverse(*rank));
    let routes = Vec::from_iter(routes.into_iter().map(|(_, route)| route));
    let listener = listener(ports.traffic, filters, &spec["hostnames"], &routes);
    Ok(bootstrap(
        "envoy-edge-public-7c9d",
        ports,
        &[listener],
        &clusters,
    ))
}

/// A route without its action, and its precedence: by the length of its prefix, its headers, and its exact headers.
fn gateway_route(rule: &Value) -> ([usize; 3], Value) {
    let matched = &rule["matches"][0];
    let is_exact = |header: &&Value| header["type"] != "RegularExpression";
    let header = |header: &Value| match is_exact(&header) {
        true => json!({ "name": header["name"], "string_match": { "exact": header["value"] } }),
        false => {
            json!({ "name": header["name"], "string_match": { "safe_regex": { "regex": header["value"] } } })
        }
    };
    let (prefix, headers) = (
        matched["path"]["value"].as_str().unwrap_or("/"),
        items(&matched["headers"]),
    );
    let kind = if prefix == "/" {
        "prefix"
    } else {
        "path_separated_prefix"
    };
    let edits = |filter: &str, list: &str| {
        Vec::from_iter(
            items(&rule["filters"])
                .iter()
                .flat_map(|it| items(&it[filter][list])),
        )
    };
    let set = |filter| {
        Vec::from_iter(
            edits(filter, "set")
                .into_iter()
                .map(|it| overwrite(text(&it["name"]), &it["value"])),
        )
    };
    let route = json!({
        "match": { kind: prefix, "headers": Vec::from_iter(headers.iter().map(header)) },
        "request_headers_to_add": set("requestHeaderModifier"),
        "request_headers_to_remove": edits("requestHeaderModifier", "remove"),
        "response_headers_to_add": set("responseHeaderModifier"),
    });
    (
        [
            prefix.len(),
            headers.len(),
            headers.iter().filter(is_exact).count(),
        ],
        route,
    )
}
