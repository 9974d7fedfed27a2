//! `ombre bootstrap`: prints the bootstrap of an Envoy that gets the rest of its configuration from the
//! controller.

mod args;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use anyhow::{Context, ensure};
use ombre_language::policy::{OWN_CLUSTER, SubjectName};
use ombre_plan::filter_kind::FilterKind;
use ombre_xds::node::FILTER_KEY;
use serde_json::json;

use super::output::OutputFormat;
use crate::evidence::pushed_filter;
use crate::files::read_token;
pub use args::{BootstrapArgs, ControllerAddress};

/// Prints the bootstrap. Envoy reads it as YAML and as JSON.
pub fn run(args: &BootstrapArgs, output: OutputFormat) -> anyhow::Result<()> {
    let is_local = matches!(args.controller, ControllerAddress::Socket(_));
    ensure!(
        !is_local || (args.ca.is_none() && args.token_file.is_none()),
        "a socket on this machine has no TLS and needs no token: leave --ca and --token-file out, or give --controller HOST:PORT"
    );
    let token = args.token_file.as_deref().map(read_token);
    let token = token.transpose().context("--token-file")?;
    let bootstrap = bootstrap(args, token.as_deref());
    let json: serde_json::Value = serde_saphyr::from_str(&bootstrap)?;
    output.print(&json, bootstrap.trim_end())
}

pub(super) fn bootstrap(args: &BootstrapArgs, token: Option<&str>) -> String {
    let BootstrapArgs {
        id,
        cluster,
        controller,
        delta,
        admin,
        max_connections,
        ..
    } = args;
    let (kind, address, keepalive) = endpoint(controller);
    let (reporter, authorization) = (reporter(args), authorization(token));
    let token = token.map_or(String::new(), |token| {
        let bearer = format!("Bearer {token}");
        let key = "authorization";
        format!(
            "        initial_metadata: [{{ key: {key}, value: {} }}]\n",
            Quoted(&bearer)
        )
    });
    let statistics = statistics(id, &token);
    let api = if *delta { "DELTA_GRPC" } else { "GRPC" };
    let tls = args.ca.as_deref();
    let tls = match (tls, controller) {
        (Some(ca), ControllerAddress::Network(host, _)) => tls_socket(args, ca, host),
        _ => String::new(),
    };
    let (id, cluster, metadata) = (Quoted(id), Quoted(cluster), metadata(args));
    let (admin_host, admin_port) = (admin.ip().to_string(), admin.port());
    let admin_host = Quoted(&admin_host);
    format!(
        r#"# Bootstrap of an Envoy that gets the rest of its configuration from ombre. Written by `ombre bootstrap`.
node:
  id: {id}
  cluster: {cluster}
{metadata}
dynamic_resources:
  # One stream for all types keeps the order in which no request is lost.
  ads_config:
    api_type: {api}
    transport_api_version: V3
    set_node_on_first_message_only: true
    grpc_services:
      - envoy_grpc:
          cluster_name: {OWN_CLUSTER}
          # How fast Envoy reconnects after the controller was away.
          retry_policy: {{ retry_back_off: {{ base_interval: 0.25s, max_interval: 5s }} }}
{token}  # Envoy is ready (/ready) only when it has both. By default it would be ready after 15 s without them,
  # and serve nothing.
  cds_config: {{ ads: {{}}, resource_api_version: V3, initial_fetch_timeout: 0s }}
  lds_config: {{ ads: {{}}, resource_api_version: V3, initial_fetch_timeout: 0s }}

# A name server that does not answer delays a new cluster, and the policy that needs it. These limits make
# that seconds instead of minutes.
typed_dns_resolver_config:
  name: envoy.network.dns_resolver.cares
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.network.dns_resolver.cares.v3.CaresDnsResolverConfig
    query_timeout_seconds: 1
    query_tries: 2

static_resources:
  clusters:
    # The controller. While it is away, Envoy keeps its configuration.
    - name: {OWN_CLUSTER}
      type: {kind}
      dns_lookup_family: V4_PREFERRED
      connect_timeout: 1s
      load_assignment:
        cluster_name: {OWN_CLUSTER}
        endpoints: [{{ lb_endpoints: [{{ endpoint: {{ address: {address} }} }}] }}]
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config:
            # Nothing is sent while nothing changes, so only this detects a dead connection.
            http2_protocol_options: {{ connection_keepalive: {{ interval: 10s, timeout: 5s }} }}
{authorization}{keepalive}{tls}
{reporter}{statistics}
# The controller judges a version by the share of requests slower than 400 and 800 ms: both must be bounds
# of the histogram.
stats_config:
  histogram_bucket_settings:
    - match: {{ safe_regex: {{ regex: '(cluster|vhost\..+\.route)\..+' }} }}
      buckets: [1, 5, 10, 25, 50, 100, 200, 400, 800, 1600, 3200, 10000, 30000]

# Further client connections are closed at once, before Envoy runs out of memory or open files. The admin
# interface does not count.
overload_manager:
  resource_monitors:
    - name: envoy.resource_monitors.global_downstream_max_connections
      typed_config:
        "@type": type.googleapis.com/envoy.extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig
        max_active_downstream_connections: {max_connections}

# Everybody who can connect to this can stop Envoy.
admin:
  ignore_global_conn_limit: true
  address: {{ socket_address: {{ address: {admin_host}, port_value: {admin_port} }} }}
"#
    )
}

/// The extension that reports what a dynamic module counts. The wasm filter reports by itself.
fn reporter(args: &BootstrapArgs) -> String {
    if args.filter != FilterKind::Module {
        return String::new();
    }
    let config = json!({ "cluster": OWN_CLUSTER, "node": args.id, "xds": true }).to_string();
    let config = Quoted(&config);
    format!(
        r#"# Reports to the controller how requests end.
bootstrap_extensions:
  - name: envoy.bootstrap.dynamic_modules
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.bootstrap.dynamic_modules.v3.DynamicModuleBootstrapExtension
      dynamic_module_config: {{ name: ombre, do_not_close: true, metrics_namespace: wasmcustom }}
      extension_name: ombre_reporter
      extension_config: {{ "@type": type.googleapis.com/google.protobuf.StringValue, value: {config} }}

"#
    )
}

/// Lets the controller's cluster add the token to the filter's reports, so that the filter needs no secret.
fn authorization(token: Option<&str>) -> String {
    let Some(token) = token else {
        return String::new();
    };
    let bearer = format!("Bearer {}", token.replace('%', "%%"));
    let bearer = Quoted(&bearer);
    format!(
        r#"          http_filters:
            - name: envoy.filters.http.header_mutation
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
                mutations:
                  request_mutations:
                    - append: {{ header: {{ key: authorization, value: {bearer} }}, append_action: ADD_IF_ABSENT }}
            - name: envoy.filters.http.upstream_codec
              typed_config: {{ "@type": type.googleapis.com/envoy.extensions.filters.http.upstream_codec.v3.UpstreamCodec }}
"#
    )
}

/// The sink that sends the controller the statistics by which it judges releases. `token` is a line with the proof that
/// Envoy needs, if any.
fn statistics(id: &str, token: &str) -> String {
    let (id, filter) = (Quoted(id), pushed_filter());
    let filter = Quoted(&filter);
    format!(
        r#"# Sends the statistics by which the controller judges releases, and nothing else. The interval is that of all sinks of
# this Envoy.
stats_flush_interval: 1s
stats_sinks:
  - name: envoy.stat_sinks.open_telemetry
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.stat_sinks.open_telemetry.v3.SinkConfig
      grpc_service:
        envoy_grpc: {{ cluster_name: {OWN_CLUSTER} }}
{token}      emit_tags_as_attributes: false
      use_tag_extracted_name: false
      resource_detectors:
        - name: envoy.tracers.opentelemetry.resource_detectors.static_config
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.tracers.opentelemetry.resource_detectors.v3.StaticConfigResourceDetectorConfig
            attributes: {{ node: {id} }}
      custom_metric_conversions:
        matcher_list:
          matchers:
            - predicate:
                not_matcher:
                  single_predicate:
                    input:
                      name: name
                      typed_config: {{ "@type": type.googleapis.com/envoy.extensions.matching.common_inputs.stats.v3.StatFullNameMatchInput }}
                    value_match: {{ safe_regex: {{ google_re2: {{}}, regex: {filter} }} }}
              on_match:
                action:
                  name: drop
                  typed_config: {{ "@type": type.googleapis.com/envoy.extensions.stat_sinks.open_telemetry.v3.SinkConfig.DropAction }}
"#
    )
}

/// How Envoy reaches the controller: the type of the cluster, the address, and options of the connection.
fn endpoint(controller: &ControllerAddress) -> (&'static str, String, &'static str) {
    const KEEPALIVE: &str = "      upstream_connection_options:
        tcp_keepalive: { keepalive_probes: 3, keepalive_time: 10, keepalive_interval: 5 }
";
    match controller {
        ControllerAddress::Socket(path) => {
            let address = format!("{{ pipe: {{ path: {} }} }}", Quoted(path));
            ("STATIC", address, "")
        }
        ControllerAddress::Network(host, port) => {
            let kind = match host.parse::<IpAddr>() {
                Ok(_) => "STATIC",
                Err(_) => "STRICT_DNS",
            };
            let host = Quoted(host);
            let address =
                format!("{{ socket_address: {{ address: {host}, port_value: {port} }} }}");
            (kind, address, KEEPALIVE)
        }
    }
}

fn metadata(args: &BootstrapArgs) -> String {
    // The last value of a repeated key counts.
    let mut texts: BTreeMap<_, _> = args
        .metadata
        .iter()
        .map(|(key, text)| (key.as_str(), text.as_str()))
        .collect();
    if args.filter != FilterKind::default() {
        texts.insert(FILTER_KEY, args.filter.name());
    }
    if texts.is_empty() {
        return String::new();
    }
    let lines = texts.iter();
    let lines = lines.map(|(key, text)| format!("    {}: {}\n", Quoted(key), Quoted(text)));
    format!("  metadata:\n{}", lines.collect::<String>())
}

fn tls_socket(args: &BootstrapArgs, ca: &str, host: &str) -> String {
    let name = args.san.as_deref().unwrap_or(host);
    let kind = match SubjectName::of(name) {
        SubjectName::Dns(_) => "DNS",
        SubjectName::Uri(_) => "URI",
        SubjectName::Ip(_) => "IP_ADDRESS",
    };
    let (name, ca) = (Quoted(name), Quoted(ca));
    // SNI cannot contain an address.
    let sni = match host.parse::<IpAddr>() {
        Ok(_) => String::new(),
        Err(_) => format!("          sni: {}\n", Quoted(host)),
    };
    let identity = args.cert.as_deref().zip(args.key.as_deref());
    let identity = identity.map_or(String::new(), |(cert, key)| {
        let (cert, key) = (Quoted(cert), Quoted(key));
        format!(
            "            tls_certificates: [{{ certificate_chain: {{ filename: {cert} }}, private_key: {{ filename: {key} }} }}]\n"
        )
    });
    format!(
        r#"      transport_socket:
        name: envoy.transport_sockets.tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
{sni}          common_tls_context:
            alpn_protocols: [h2]
{identity}            validation_context:
              trusted_ca: {{ filename: {ca} }}
              match_typed_subject_alt_names: [{{ san_type: {kind}, matcher: {{ exact: {name} }} }}]
"#
    )
}

/// A text in double quotes, escaped for YAML. The arguments reject control characters.
pub(super) struct Quoted<'a>(pub(super) &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"")?;
        for character in self.0.chars() {
            match character {
                '"' | '\\' => write!(f, "\\{character}")?,
                ' '..='~' => write!(f, "{character}")?,
                _ => write!(f, "\\U{:08x}", u32::from(character))?,
            }
        }
        f.write_str("\"")
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::cli::{Cli, Subcommand};

    fn parsed(args: &[&str]) -> Value {
        let base = [
            "ombre",
            "bootstrap",
            "--node",
            "edge-1",
            "--cluster",
            "edge",
        ];
        let args = Cli::try_parse_from([&base, args].concat()).unwrap();
        let Subcommand::Bootstrap(args) = args.subcommand else {
            panic!("another command");
        };
        serde_saphyr::from_str(&bootstrap(
            &args,
            args.token_file.is_some().then_some("t0p"),
        ))
        .unwrap()
    }

    fn at<'v>(value: &'v Value, path: &str) -> &'v Value {
        value.pointer(path).unwrap_or(&Value::Null)
    }

    const CLUSTER: &str = "/static_resources/clusters/0";
    const ADDRESS: &str =
        "/load_assignment/endpoints/0/lb_endpoints/0/endpoint/address/socket_address";
    const PIPE: &str = "/load_assignment/endpoints/0/lb_endpoints/0/endpoint/address/pipe/path";
    const TOKEN: &str = "/dynamic_resources/ads_config/grpc_services/0/initial_metadata/0/value";
    const CONNECTIONS: &str =
        "/overload_manager/resource_monitors/0/typed_config/max_active_downstream_connections";
    const TLS: &str = "/transport_socket/typed_config";
    const SINK: &str = "/stats_sinks/0/typed_config";
    const NODE: &str = "/resource_detectors/0/typed_config/attributes/node";
    const FILTER: &str = "/custom_metric_conversions/matcher_list/matchers/0/predicate/not_matcher/single_predicate/value_match/safe_regex/regex";

    #[test]
    fn arguments_appear_in_the_bootstrap() {
        let local = parsed(&[]);
        let plain = parsed(&["--controller", "127.0.0.1:18000"]);
        let full = parsed(&[
            "--controller",
            "ombre.internal:1",
            "--token-file",
            "token",
            "--delta",
            "--admin",
            "[::1]:2",
            "--metadata",
            "zone=a",
            "--max-connections",
            "7",
            "--ca",
            "ca.pem",
            "--cert",
            "c.pem",
            "--key",
            "k.pem",
        ]);
        let spiffe = ["--ca", "ca.pem", "--san", "spiffe://x/ombre"];
        let spiffe = parsed(&[&["--controller", "127.0.0.1:1"], &spiffe[..]].concat());
        let cluster = |rest: &str| format!("{CLUSTER}{rest}");
        let san = cluster(&format!(
            "{TLS}/common_tls_context/validation_context/match_typed_subject_alt_names/0"
        ));
        for (value, path, expected) in [
            (&plain, "/node/id".to_owned(), Value::from("edge-1")),
            (&plain, "/node/cluster".to_owned(), "edge".into()),
            (&plain, format!("{SINK}{NODE}"), "edge-1".into()),
            (
                &full,
                format!("{SINK}/grpc_service/initial_metadata/0/value"),
                "Bearer t0p".into(),
            ),
            (&plain, "/node/metadata".to_owned(), Value::Null),
            (
                &plain,
                "/dynamic_resources/ads_config/api_type".to_owned(),
                "GRPC".into(),
            ),
            (&local, cluster("/type"), "STATIC".into()),
            (&local, cluster(PIPE), "ombre-run/xds.sock".into()),
            (&local, cluster("/upstream_connection_options"), Value::Null),
            (&local, TOKEN.to_owned(), Value::Null),
            (&full, TOKEN.to_owned(), "Bearer t0p".into()),
            (&plain, cluster("/type"), "STATIC".into()),
            (
                &plain,
                cluster(&format!("{ADDRESS}/address")),
                "127.0.0.1".into(),
            ),
            (
                &plain,
                cluster(&format!("{ADDRESS}/port_value")),
                18000.into(),
            ),
            (&plain, cluster("/transport_socket"), Value::Null),
            (
                &plain,
                "/admin/address/socket_address/port_value".to_owned(),
                9901.into(),
            ),
            (&full, "/node/metadata/zone".to_owned(), "a".into()),
            (&plain, CONNECTIONS.to_owned(), 50_000.into()),
            (&full, CONNECTIONS.to_owned(), 7.into()),
            (
                &full,
                "/dynamic_resources/ads_config/api_type".to_owned(),
                "DELTA_GRPC".into(),
            ),
            (&full, cluster("/type"), "STRICT_DNS".into()),
            (
                &full,
                cluster(&format!("{ADDRESS}/address")),
                "ombre.internal".into(),
            ),
            (
                &full,
                "/admin/address/socket_address/address".to_owned(),
                "::1".into(),
            ),
            (
                &full,
                cluster(&format!("{TLS}/sni")),
                "ombre.internal".into(),
            ),
            (&full, format!("{san}/san_type"), "DNS".into()),
            (
                &full,
                format!("{san}/matcher/exact"),
                "ombre.internal".into(),
            ),
            (
                &full,
                cluster(&format!(
                    "{TLS}/common_tls_context/tls_certificates/0/private_key/filename"
                )),
                "k.pem".into(),
            ),
            (&spiffe, cluster(&format!("{TLS}/sni")), Value::Null),
            (&spiffe, format!("{san}/san_type"), "URI".into()),
            (
                &spiffe,
                format!("{san}/matcher/exact"),
                "spiffe://x/ombre".into(),
            ),
        ] {
            assert_eq!(*at(value, &path), expected, "{path}");
        }
    }

    #[test]
    fn every_example_sends_what_is_read() {
        let read = |name: &str| {
            let path = format!("{}/../envoy/{name}", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(path).unwrap();
            serde_saphyr::from_str::<Value>(&text).unwrap()
        };
        let examples = ["envoy.yaml", "eight-places.yaml", "lifecycle.yaml"].map(read);
        for example in examples.into_iter().chain([parsed(&[])]) {
            let filter = at(&example, &format!("{SINK}{FILTER}"));
            assert_eq!(*filter, Value::from(pushed_filter()));
            let node = at(&example, "/node/id");
            assert_eq!(at(&example, &format!("{SINK}{NODE}")), node);
        }
    }

    #[test]
    fn envoy_is_not_ready_without_controller() {
        let value = parsed(&[]);
        for kind in ["cds_config", "lds_config"] {
            let path = format!("/dynamic_resources/{kind}/initial_fetch_timeout");
            assert_eq!(*at(&value, &path), "0s", "{kind}");
        }
    }

    #[test]
    fn dns_queries_have_short_time_limit() {
        let value = parsed(&[]);
        let resolver = at(&value, "/typed_dns_resolver_config/typed_config");
        for (key, most) in [("query_timeout_seconds", 1), ("query_tries", 2)] {
            assert_eq!(resolver[key], most, "{key}");
        }
    }

    #[test]
    fn incomplete_arguments_are_rejected() {
        let base = ["ombre", "bootstrap", "--node", "a", "--cluster", "b"];
        for args in [
            &["--cert", "c.pem", "--key", "k.pem"][..],
            &["--ca", "ca.pem", "--cert", "c.pem"],
            &["--ca", "ca.pem", "--key", "k.pem"],
            &["--san", "ombre.internal"],
            &["--metadata", "zone"],
            &["--max-connections", "0"],
            &["--controller", "ombre"],
        ] {
            let args = [&base[..], args].concat();
            assert!(Cli::try_parse_from(&args).is_err(), "{args:?}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_quoted_correctly(id in "[^\\pC]{1,40}", text in "[ -~]{1,40}") {
            let value = parsed(&[&format!("--metadata=key={text}"), &format!("--ca={text}"), "--controller=a:1"]);
            let ca = "/common_tls_context/validation_context/trusted_ca/filename";
            prop_assert_eq!(at(&value, &format!("{CLUSTER}{TLS}{ca}")), &Value::from(text.as_str()));
            prop_assert_eq!(at(&value, "/node/metadata/key"), &Value::from(text.as_str()));
            let quoted = serde_saphyr::from_str::<String>(&Quoted(&id).to_string()).unwrap();
            prop_assert_eq!(quoted, id);
        }
    }
}
