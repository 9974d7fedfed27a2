//! LDS: a listener with the settings of `envoy/envoy.yaml`. It contains neither clusters nor the policy, so
//! that a change of these never drains it: routes come by RDS and the filter by ECDS.

use envoy_types::pb::envoy::config::accesslog::v3::access_log::ConfigType as LogConfig;
use envoy_types::pb::envoy::config::accesslog::v3::access_log_filter::FilterSpecifier;
use envoy_types::pb::envoy::config::accesslog::v3::comparison_filter::Op;
use envoy_types::pb::envoy::config::accesslog::v3::{
    AccessLog, AccessLogFilter, ComparisonFilter, StatusCodeFilter,
};
use envoy_types::pb::envoy::config::common::mutation_rules::v3::HeaderMutation;
use envoy_types::pb::envoy::config::common::mutation_rules::v3::header_mutation::{
    Action, RemoveOnMatch,
};
use envoy_types::pb::envoy::config::core::v3::http_protocol_options::HeadersWithUnderscoresAction;
use envoy_types::pb::envoy::config::core::v3::substitution_format_string::Format;
use envoy_types::pb::envoy::config::core::v3::{
    ExtensionConfigSource, Http2ProtocolOptions, HttpProtocolOptions, RuntimeUInt32,
    SubstitutionFormatString, TypedExtensionConfig, data_source,
};
use envoy_types::pb::envoy::config::listener::v3::filter::ConfigType as FilterConfig;
use envoy_types::pb::envoy::config::listener::v3::{Filter, FilterChain, Listener as Message};
use envoy_types::pb::envoy::extensions::access_loggers::stream::v3::StdoutAccessLog;
use envoy_types::pb::envoy::extensions::access_loggers::stream::v3::stdout_access_log::AccessLogFormat;
use envoy_types::pb::envoy::extensions::filters::http::grpc_stats::v3::FilterConfig as GrpcStats;
use envoy_types::pb::envoy::extensions::filters::http::grpc_stats::v3::filter_config::PerMethodStatSpecifier;
use envoy_types::pb::envoy::extensions::filters::http::router::v3::Router;
use envoy_types::pb::envoy::extensions::filters::http::set_metadata::v3::Config as SetMetadata;
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{
    PathWithEscapedSlashesAction, RouteSpecifier,
};
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::http_filter::ConfigType;
use envoy_types::pb::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, HttpFilter, Rds, RequestIdExtension,
};
use envoy_types::pb::envoy::extensions::http::early_header_mutation::header_mutation::v3::HeaderMutation as EarlyHeaderMutation;
use envoy_types::pb::envoy::extensions::request_id::uuid::v3::UuidRequestIdConfig;
use envoy_types::pb::envoy::r#type::matcher::v3::StringMatcher;
use envoy_types::pb::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use envoy_types::pb::google::protobuf::BoolValue;
use envoy_types::util::pack_any;
use ombre_release::duration::Millis;
use ombre_language::policy::Listener;
use ombre_plan::filter_kind::FilterKind;
use prost::Name;

use super::proto::{
    CONNECTION_BUFFER, NO_LIMIT, address, ads, duration, flag, http2_windows, matcher, number,
    source,
};
use super::{extension, tls};

const LOG_LINE: &str = "%START_TIME% %REQ(:METHOD)% %REQ(X-ENVOY-ORIGINAL-PATH?:PATH)% %RESPONSE_CODE% %RESPONSE_FLAGS% %RESPONSE_CODE_DETAILS% %DURATION%ms cluster=%UPSTREAM_CLUSTER% decision=\"%REQ(X-OMBRE-DECISION)%\" id=%REQ(X-REQUEST-ID)%\n";

/// How long a listener waits for the filter before it serves without it.
const FILTER_PATIENCE: Millis = Millis::from_secs(15);
/// How long a client may take for the headers of a request.
const HEAD_TIMEOUT: Millis = Millis::from_secs(10);
/// How long a request may be idle.
const SILENCE: Millis = Millis::from_secs(5 * 60);
/// Concurrent requests of one HTTP/2 connection.
const STREAMS: u32 = 100;

pub(super) fn message(listener: &Listener, kind: FilterKind) -> Message {
    let manager = Filter {
        name: "envoy.filters.network.http_connection_manager".to_owned(),
        config_type: Some(FilterConfig::TypedConfig(pack_any(manager(
            &listener.name,
            kind,
        )))),
    };
    Message {
        name: listener.name.clone(),
        address: Some(address(&listener.address)),
        per_connection_buffer_limit_bytes: number(CONNECTION_BUFFER),
        filter_chains: vec![FilterChain {
            filters: vec![manager],
            transport_socket: listener.tls.as_ref().map(tls::downstream),
            ..FilterChain::default()
        }],
        ..Message::default()
    }
}

fn manager(name: &str, kind: FilterKind) -> HttpConnectionManager {
    HttpConnectionManager {
        stat_prefix: name.to_owned(),
        // Clients are untrusted: Envoy sets x-forwarded-for to their address and removes their x-envoy-*
        // headers.
        use_remote_address: flag(true),
        // A request keeps the id that it came with.
        preserve_external_request_id: true,
        request_id_extension: Some(RequestIdExtension {
            typed_config: Some(pack_any(UuidRequestIdConfig {
                pack_trace_reason: flag(false),
                ..UuidRequestIdConfig::default()
            })),
        }),
        // Only `..` is resolved: the upstream gets `/a//b` and `/a%2Fb` as the client sent them.
        normalize_path: flag(true),
        merge_slashes: false,
        path_with_escaped_slashes_action: PathWithEscapedSlashesAction::KeepUnchanged.into(),
        max_request_headers_kb: number(96),
        request_headers_timeout: Some(duration(HEAD_TIMEOUT)),
        stream_idle_timeout: Some(duration(SILENCE)),
        http2_protocol_options: Some(Http2ProtocolOptions {
            max_concurrent_streams: number(STREAMS),
            ..http2_windows()
        }),
        common_http_protocol_options: Some(HttpProtocolOptions {
            max_headers_count: number(400),
            idle_timeout: Some(duration(Millis::from_secs(3600))),
            // Many servers treat x_ombre_group as x-ombre-group, which the next setting removes.
            headers_with_underscores_action: HeadersWithUnderscoresAction::DropHeader.into(),
            ..HttpProtocolOptions::default()
        }),
        early_header_mutation_extensions: vec![guard()],
        http_filters: vec![filter(kind), grpc_stats(), router()],
        access_log: vec![access_log()],
        route_specifier: Some(RouteSpecifier::Rds(Rds {
            config_source: Some(ads(NO_LIMIT)),
            route_config_name: name.to_owned(),
        })),
        ..HttpConnectionManager::default()
    }
}

/// Removes all x-ombre-* headers of the client before the request is routed, and the tag that only a filter in front of
/// ombre may set.
fn guard() -> TypedExtensionConfig {
    let own = StringMatcher {
        ignore_case: true,
        ..matcher(MatchPattern::Prefix("x-ombre-".to_owned()))
    };
    let remove = HeaderMutation {
        action: Some(Action::RemoveOnMatch(RemoveOnMatch {
            key_matcher: Some(own),
        })),
    };
    let remove_tag = HeaderMutation {
        action: Some(Action::Remove("x-traffic-tag".to_owned())),
    };
    TypedExtensionConfig {
        name: "ombre_guard".to_owned(),
        typed_config: Some(pack_any(EarlyHeaderMutation {
            mutations: vec![remove, remove_tag],
        })),
    }
}

/// The filter, by ECDS. Until it is there, or if it cannot be loaded, a filter without effect is used:
/// requests then go to the default cluster instead of being refused.
fn filter(kind: FilterKind) -> HttpFilter {
    HttpFilter {
        name: extension::NAME.to_owned(),
        config_type: Some(ConfigType::ConfigDiscovery(ExtensionConfigSource {
            config_source: Some(ads(FILTER_PATIENCE)),
            default_config: Some(pack_any(SetMetadata::default())),
            type_urls: vec![extension::type_url(kind), SetMetadata::type_url()],
            ..ExtensionConfigSource::default()
        })),
        ..HttpFilter::default()
    }
}

/// Counts the statuses of gRPC calls by cluster: a failed call is a 200 in all other statistics. It comes after the filter
/// that chooses the cluster.
fn grpc_stats() -> HttpFilter {
    let config = GrpcStats {
        // Clients choose the names of methods, and could fill the memory with them.
        per_method_stat_specifier: Some(PerMethodStatSpecifier::StatsForAllMethods(BoolValue {
            value: false,
        })),
        ..GrpcStats::default()
    };
    HttpFilter {
        name: "envoy.filters.http.grpc_stats".to_owned(),
        config_type: Some(ConfigType::TypedConfig(pack_any(config))),
        ..HttpFilter::default()
    }
}

fn router() -> HttpFilter {
    HttpFilter {
        name: "envoy.filters.http.router".to_owned(),
        config_type: Some(ConfigType::TypedConfig(pack_any(Router::default()))),
        ..HttpFilter::default()
    }
}

/// Logs requests with 5xx.
fn access_log() -> AccessLog {
    let from = ComparisonFilter {
        op: Op::Ge.into(),
        value: Some(RuntimeUInt32 {
            default_value: 500,
            runtime_key: "ombre.log_from".to_owned(),
        }),
    };
    let line = source(data_source::Specifier::InlineString(LOG_LINE.to_owned()));
    let format = SubstitutionFormatString {
        format: Some(Format::TextFormatSource(line)),
        ..SubstitutionFormatString::default()
    };
    AccessLog {
        name: "envoy.access_loggers.stdout".to_owned(),
        filter: Some(AccessLogFilter {
            filter_specifier: Some(FilterSpecifier::StatusCodeFilter(StatusCodeFilter {
                comparison: Some(from),
            })),
        }),
        config_type: Some(LogConfig::TypedConfig(pack_any(StdoutAccessLog {
            access_log_format: Some(AccessLogFormat::LogFormat(format)),
        }))),
    }
}
