//! Writes the bootstrap of an Envoy that gets the rest of its configuration from the controller.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use ombre_language::policy::SIGNATURE_ALGORITHMS;
use ombre_language::policy::{OWN_CLUSTER, SubjectName};
use ombre_plan::filter_kind::FilterKind;
use serde_json::json;

use crate::policy::Quoted;

/// The settings of a bootstrap. No text may contain control characters.
#[derive(Clone, Copy)]
pub struct Bootstrap<'a> {
    /// `node.id`.
    pub id: &'a str,
    /// `node.cluster`.
    pub cluster: &'a str,
    /// `node.metadata`. The last value of a repeated key counts.
    pub metadata: &'a [(String, String)],
    /// Where Envoy connects.
    pub controller: &'a ControllerAddress,
    /// The token of an `envoy` principal.
    pub token: Option<&'a str>,
    /// Ignored for a Unix socket.
    pub tls: Option<Tls<'a>>,
    /// How Envoy runs the filter.
    pub filter: FilterKind,
    /// Whether Envoy uses delta xDS.
    pub delta: bool,
    /// The address of the admin interface.
    pub admin: SocketAddr,
    /// The limit of concurrent client connections.
    pub max_connections: u32,
    /// The regex of the statistics that Envoy pushes.
    pub statistics: &'a str,
}

/// How Envoy verifies the controller, and identifies itself.
#[derive(Clone, Copy)]
pub struct Tls<'a> {
    /// The path of the CA bundle.
    pub ca: &'a str,
    /// The name in the controller's certificate, if that is not its host.
    pub san: Option<&'a str>,
    /// The path of the client certificate.
    pub cert: Option<&'a str>,
    /// The path of its key.
    pub key: Option<&'a str>,
}

/// Where a controller serves xDS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControllerAddress {
    /// A Unix socket.
    Socket(String),
    /// An IP address or a DNS name, and the port.
    Network(String, u16),
}

/// The bootstrap in YAML, with comments.
pub fn write(args: &Bootstrap<'_>) -> String {
    write_named(args, OWN_CLUSTER)
}

/// The same with this name for the controller's cluster.
pub(crate) fn write_named(args: &Bootstrap<'_>, name: &str) -> String {
    let Bootstrap {
        token,
        id,
        cluster,
        controller,
        delta,
        admin,
        max_connections,
        ..
    } = *args;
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
    let statistics = statistics(args, name, &token);
    let api = if delta { "DELTA_GRPC" } else { "GRPC" };
    let tls = match (args.tls, controller) {
        (Some(tls), ControllerAddress::Network(host, _)) => tls_socket(tls, host),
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
          cluster_name: {name}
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
    - name: {name}
      type: {kind}
      dns_lookup_family: V4_PREFERRED
      connect_timeout: 1s
      load_assignment:
        cluster_name: {name}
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
fn reporter(args: &Bootstrap<'_>) -> String {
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
fn statistics(args: &Bootstrap<'_>, name: &str, token: &str) -> String {
    let (id, filter) = (Quoted(args.id), Quoted(args.statistics));
    format!(
        r#"# Sends the statistics by which the controller judges releases, and nothing else. The interval is that of all sinks of
# this Envoy.
stats_flush_interval: 1s
stats_sinks:
  - name: envoy.stat_sinks.open_telemetry
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.stat_sinks.open_telemetry.v3.SinkConfig
      grpc_service:
        envoy_grpc: {{ cluster_name: {name} }}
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

fn metadata(args: &Bootstrap<'_>) -> String {
    let texts: BTreeMap<_, _> = args
        .metadata
        .iter()
        .map(|(key, text)| (key.as_str(), text.as_str()))
        .collect();
    if texts.is_empty() {
        return String::new();
    }
    let lines = texts.iter();
    let lines = lines.map(|(key, text)| format!("    {}: {}\n", Quoted(key), Quoted(text)));
    format!("  metadata:\n{}", lines.collect::<String>())
}

fn tls_socket(tls: Tls<'_>, host: &str) -> String {
    let name = tls.san.unwrap_or(host);
    let kind = match SubjectName::of(name) {
        SubjectName::Dns(_) => "DNS",
        SubjectName::Uri(_) => "URI",
        SubjectName::Ip(_) => "IP_ADDRESS",
    };
    let (name, ca) = (Quoted(name), Quoted(tls.ca));
    // SNI cannot contain an address.
    let sni = match host.parse::<IpAddr>() {
        Ok(_) => String::new(),
        Err(_) => format!("          sni: {}\n", Quoted(host)),
    };
    let signatures = SIGNATURE_ALGORITHMS.join(", ");
    let identity = tls.cert.zip(tls.key);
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
            tls_params: {{ ecdh_curves: [P-256, P-384], signature_algorithms: [{signatures}] }}
{identity}            validation_context:
              trusted_ca: {{ filename: {ca} }}
              match_typed_subject_alt_names: [{{ san_type: {kind}, matcher: {{ exact: {name} }} }}]
"#
    )
}
