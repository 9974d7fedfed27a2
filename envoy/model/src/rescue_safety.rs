//! Decides whether a read behaves the same through a composite cluster. Envoy takes some settings from the cluster of the
//! route, and others from the cluster of the host. The composite cluster lacks the former, so only listed settings pass.

use ombre_plan::protection::RescuePair;
use serde_json::Value;

use crate::document::{Part, is_field};
use crate::model::{Model, Table};
use crate::requirements::has_other_prefix;
use crate::rescue;
use crate::routes::Route;

/// Cluster fields that discover, choose or connect to a host, or that the composite cluster copies.
const CLUSTER: &str = "@type name alt_stat_name type cluster_type eds_cluster_config load_assignment health_checks \
    outlier_detection circuit_breakers connect_timeout per_connection_buffer_limit_bytes max_requests_per_connection \
    dns_lookup_family dns_refresh_rate dns_failure_refresh_rate dns_jitter respect_dns_ttl typed_dns_resolver_config \
    wait_for_warm_on_init ignore_health_on_host_removal close_connections_on_host_health_failure track_cluster_stats \
    lb_policy load_balancing_policy common_lb_config lb_subset_config round_robin_lb_config least_request_lb_config \
    ring_hash_lb_config maglev_lb_config transport_socket upstream_bind_config upstream_connection_options \
    typed_extension_protocol_options upstream_http_protocol_options common_http_protocol_options http_protocol_options \
    http2_protocol_options protocol_selection";
/// Cluster types and load balancers.
const EXTENSIONS: &str =
    "STATIC STRICT_DNS LOGICAL_DNS EDS DnsCluster RoundRobin LeastRequest Random RingHash Maglev";
/// Fields of a route's action.
const ROUTE: &str = "cluster weighted_clusters cluster_header cluster_specifier_plugin inline_cluster_specifier_plugin \
    cluster_not_found_response_code prefix_rewrite regex_rewrite path_rewrite path_rewrite_policy host_rewrite_literal \
    auto_host_rewrite host_rewrite_header host_rewrite_path_regex append_x_forwarded_host timeout idle_timeout \
    max_stream_duration max_grpc_timeout retry_policy request_mirror_policies rate_limits include_vh_rate_limits \
    hash_policy metadata_match cors upgrade_configs internal_redirect_policy";
/// HTTP filters that choose no host and run no user code inside Envoy.
const FILTERS: &str = "router adaptive_concurrency admission_control api_key_auth bandwidth_limit basic_auth buffer cache \
    cdn_loop compressor connect_grpc_bridge cors credential_injector csrf custom_response decompressor ext_authz ext_proc \
    fault geoip grpc_http1_bridge grpc_json_transcoder grpc_stats grpc_web header_mutation header_to_metadata health_check \
    ip_tagging json_to_metadata jwt_authn local_ratelimit oauth2 ratelimit rbac set_metadata tap";
/// Exceptions at any depth of those: they depend on the route's cluster, or act only on a request that may be retried.
const UNSAFE_FIELDS: &str =
    "drop_overloads destination_cluster upstream_cluster hedge_policy rate_limited_retry_back_off";
/// Formats and expressions that would name the composite cluster. Cluster `metadata` is not listed above.
const UNSAFE_TEXTS: [&str; 2] = ["%UPSTREAM_CLUSTER", "xds.cluster_name"];

/// Why a table must not use the pair's composite cluster. `is_own` recognizes the clusters of the service.
pub(crate) fn obstacle(
    model: &Model<'_>,
    table: &Table<'_>,
    pair: &RescuePair,
    is_own: impl Fn(&str) -> bool,
) -> Option<String> {
    let unknown = |setting: &str, place: &str| {
        Some(format!(
            "`{setting}` of {place} is not known to be safe with rescue"
        ))
    };
    if has_other_prefix(model) {
        return unknown("header_prefix", "the bootstrap");
    }
    let mut filters = Vec::new();
    for name in [&pair.candidate, &pair.stable] {
        let Some(cluster) = model.clusters.get(name.as_str()) else {
            return Some(format!(
                "only `--envoy-admin` shows the settings of `{name}`"
            ));
        };
        if let Some(setting) = of_cluster(cluster) {
            return unknown(setting, &format!("cluster `{name}`"));
        }
        filters.push(rescue::upstream_filters(cluster));
    }
    if filters.first() != filters.last() {
        return Some("the versions have different upstream `http_filters`".to_owned());
    }
    let chains = model.managers_of(table).filter_map(|it| it.chains.first());
    for filter in chains.flat_map(|chain| &chain.filters) {
        if filter.ombre.is_none() && !is_listed(FILTERS, filter.kind) {
            return unknown(filter.name, &table.place);
        }
        if let Some(setting) = filter.config.as_ref().and_then(exception) {
            return unknown(setting, &format!("filter `{}`", filter.name));
        }
    }
    let setting = table.hosts.iter().find_map(|host| {
        let own = host.routes.iter().filter(|it| leads_to(table, it, &is_own));
        let mut own = own.map(|route| &route.part).peekable();
        own.peek()?;
        own.find_map(|route| unlisted(ROUTE, &route.get("route")?).or(exception(route)))
            .or_else(|| exception(&host.part).or(exception(&table.part)))
    })?;
    unknown(setting, &format!("a route of {}", table.place))
}

/// Why a service gets no rescue unless its policy asks for it. A rescue would take the place of a route's own retries.
pub(crate) fn default_obstacle(model: &Model<'_>, pair: &RescuePair) -> Option<String> {
    let is_own = |name: &str| name == pair.stable;
    model.tables.iter().find_map(|table| {
        let mut own = table
            .routes()
            .filter(|(_, route)| leads_to(table, route, is_own))
            .peekable();
        own.peek()?;
        let retrying = own.find(|(host, route)| {
            route.part.has("route.retry_policy") || host.part.has("retry_policy")
        });
        let retries = retrying.map(|(host, route)| {
            format!(
                "it would replace the `retry_policy` of {} for reads",
                table.place_of(host, route)
            )
        });
        obstacle(model, table, pair, is_own).or(retries)
    })
}

fn leads_to(table: &Table<'_>, route: &Route<'_>, is_own: impl Fn(&str) -> bool) -> bool {
    match (table.specifier_of(route), &route.action) {
        (Some(specifier), _) => specifier.versions().any(is_own),
        (None, action) => !route.is_exempt && action.split().into_keys().any(is_own),
    }
}

fn of_cluster<'v>(cluster: &Part<'v>) -> Option<&'v str> {
    let policies = cluster.items("load_balancing_policy.policies").into_iter();
    policies
        .filter_map(|policy| policy.get("typed_extension_config"))
        .chain(cluster.get("cluster_type"))
        .filter_map(|it| it.text("typed_config.@type").or(it.text("name")))
        .filter_map(|url| url.rsplit('.').next())
        .chain(cluster.text("type"))
        .find(|name| !is_listed(EXTENSIONS, &name.to_ascii_uppercase()))
        .or_else(|| unlisted(CLUSTER, cluster))
        .or_else(|| exception(cluster))
}

fn is_listed(list: &str, key: &str) -> bool {
    list.split(' ').any(|name| is_field(key, name))
}

fn unlisted<'v>(list: &str, part: &Part<'v>) -> Option<&'v str> {
    let set = part.fields().filter(|(_, value)| **value != false);
    set.map(|(key, _)| key.as_str())
        .find(|key| !is_listed(list, key))
}

/// Skips logs, and the parts of a table or host that other services share.
fn exception<'v>(part: &Part<'v>) -> Option<&'v str> {
    const SKIPPED: &str = "upstream_log cluster_specifier_plugins virtual_hosts routes";
    match part.value {
        Value::String(text) => UNSAFE_TEXTS.into_iter().find(|it| text.contains(it)),
        Value::Array(items) => items.iter().find_map(|item| exception(&Part::root(item))),
        _ => part.fields().find_map(|(key, value)| match key.as_str() {
            key if is_listed(UNSAFE_FIELDS, key) => Some(key),
            key if is_listed(SKIPPED, key) => None,
            // The filter's limit of one retry would override it.
            key if is_field(key, "retry_policy")
                && Part::root(value).number("num_retries") == Some(0) =>
            {
                Some("num_retries: 0")
            }
            _ => exception(&Part::root(value)),
        }),
    }
}
