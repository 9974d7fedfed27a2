//! LDS: a listener whose routes follow `x-ombre-cluster`. It contains neither clusters nor the policy, so
//! that a change of these never drains it: routes come by RDS and the filter by ECDS.

use std::net::{IpAddr, Ipv4Addr};

use envoy_types::pb::envoy::config::common::mutation_rules::v3::HeaderMutation;
use envoy_types::pb::envoy::config::common::mutation_rules::v3::header_mutation::{
    Action, RemoveOnMatch,
};
use envoy_types::pb::envoy::config::core::v3::http_protocol_options::HeadersWithUnderscoresAction;
use envoy_types::pb::envoy::config::core::v3::{
    CidrRange, ExtensionConfigSource, Http1ProtocolOptions, Http2ProtocolOptions,
    HttpProtocolOptions, TypedExtensionConfig,
};
use envoy_types::pb::envoy::config::listener::v3::filter::ConfigType as FilterConfig;
use envoy_types::pb::envoy::config::listener::v3::{Filter, FilterChain, Listener as Message};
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
use envoy_types::pb::envoy::extensions::http::original_ip_detection::xff::v3::{
    XffConfig, XffTrustedCidrs,
};
use envoy_types::pb::envoy::extensions::request_id::uuid::v3::UuidRequestIdConfig;
use envoy_types::pb::envoy::r#type::matcher::v3::StringMatcher;
use envoy_types::pb::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use envoy_types::pb::google::protobuf::BoolValue;
use envoy_types::util::pack_any;
use ombre_release::duration::Millis;
use ombre_language::policy::{Listener, Peers};
use ombre_plan::filter_kind::FilterKind;
use prost::Name;

use super::proto::{
    CONNECTION_BUFFER, NO_LIMIT, address, ads, duration, flag, http2_windows, matcher, number,
};
use super::{access_log, extension, tls};
use crate::proto;

/// How long a listener waits for the filter before it serves without it.
const FILTER_PATIENCE: Millis = Millis::from_secs(15);
/// How long a client may take for the headers of a request.
const HEAD_TIMEOUT: Millis = Millis::from_secs(10);
/// How long a request may be idle.
const SILENCE: Millis = Millis::from_secs(5 * 60);
/// Concurrent requests of one HTTP/2 connection.
const STREAMS: u32 = 100;

pub(super) fn message(listener: &Listener, kind: FilterKind) -> Message {
    let manager = proto!(Filter {
        name: "envoy.filters.network.http_connection_manager".to_owned(),
        config_type: Some(FilterConfig::TypedConfig(pack_any(manager(listener, kind)))),
    });
    proto!(Message {
        name: listener.name.clone(),
        address: Some(address(&listener.address)),
        per_connection_buffer_limit_bytes: number(CONNECTION_BUFFER),
        filter_chains: vec![proto!(FilterChain {
            filters: vec![manager],
            transport_socket: listener.tls.as_ref().map(tls::downstream),
        })],
    })
}

fn manager(listener: &Listener, kind: FilterKind) -> HttpConnectionManager {
    let Listener { name, peers, .. } = listener;
    proto!(HttpConnectionManager {
        stat_prefix: name.to_owned(),
        // With this, Envoy sets x-forwarded-proto itself, and takes the peer for the client.
        use_remote_address: flag(*peers == Peers::Clients),
        original_ip_detection_extensions: Vec::from_iter(client_detection(peers)),
        // A request keeps the id that it came with.
        preserve_external_request_id: true,
        request_id_extension: Some(proto!(RequestIdExtension {
            typed_config: Some(pack_any(proto!(UuidRequestIdConfig {
                pack_trace_reason: flag(false),
            }))),
        })),
        // Only `..` is resolved: the upstream gets `/a//b` and `/a%2Fb` as the client sent them.
        normalize_path: flag(true),
        merge_slashes: false,
        path_with_escaped_slashes_action: PathWithEscapedSlashesAction::KeepUnchanged.into(),
        max_request_headers_kb: number(96),
        request_headers_timeout: Some(duration(HEAD_TIMEOUT)),
        stream_idle_timeout: Some(duration(SILENCE)),
        // Apache HttpClient offers this upgrade with every plain request, and Envoy would answer 403.
        http_protocol_options: Some(proto!(Http1ProtocolOptions {
            ignore_http_11_upgrade: vec![prefix("TLS/")],
        })),
        http2_protocol_options: Some(proto!(Http2ProtocolOptions {
            max_concurrent_streams: number(STREAMS),
            ..http2_windows()
        })),
        common_http_protocol_options: Some(proto!(HttpProtocolOptions {
            max_headers_count: number(400),
            idle_timeout: Some(duration(Millis::from_secs(3600))),
            // Many servers treat x_ombre_group as x-ombre-group, which the next setting removes.
            headers_with_underscores_action: HeadersWithUnderscoresAction::DropHeader.into(),
        })),
        early_header_mutation_extensions: vec![guard(peers)],
        http_filters: vec![filter(kind), grpc_stats(), router()],
        access_log: vec![access_log::message(listener.access_log)],
        route_specifier: Some(RouteSpecifier::Rds(proto!(Rds {
            config_source: Some(ads(NO_LIMIT)),
            route_config_name: name.to_owned(),
        }))),
    })
}

/// Takes the client's address from the `x-forwarded-for` of trusted proxies, and otherwise from the connection.
fn client_detection(peers: &Peers) -> Option<TypedExtensionConfig> {
    let Peers::Proxies { trusted } = peers else {
        return None;
    };
    let range = |address: IpAddr, length: u8| {
        proto!(CidrRange {
            address_prefix: address.to_string(),
            prefix_len: number(length.into()),
        })
    };
    // With an empty list, Envoy would trust every peer.
    let nobody = range(Ipv4Addr::UNSPECIFIED.into(), 32);
    let ranges = trusted.iter().map(|it| range(it.addr(), it.prefix_len()));
    let cidrs = ranges.chain([nobody]).collect();
    Some(proto!(TypedExtensionConfig {
        name: "envoy.http.original_ip_detection.xff".to_owned(),
        typed_config: Some(pack_any(proto!(XffConfig {
            xff_trusted_cidrs: Some(proto!(XffTrustedCidrs { cidrs })),
            skip_xff_append: flag(false),
        }))),
    }))
}

/// Removes all x-ombre-* headers of the client before the request is routed, and the tag that only a filter in front of
/// ombre may set. Behind proxies, Envoy would also keep some of the client's x-envoy-* headers.
fn guard(peers: &Peers) -> TypedExtensionConfig {
    let remove_all = |start| {
        Action::RemoveOnMatch(proto!(RemoveOnMatch {
            key_matcher: Some(prefix(start)),
        }))
    };
    let mut actions = vec![
        remove_all("x-ombre-"),
        Action::Remove("x-traffic-tag".to_owned()),
    ];
    actions.extend((*peers != Peers::Clients).then(|| remove_all("x-envoy-")));
    let mutations = actions.into_iter().map(|action| {
        proto!(HeaderMutation {
            action: Some(action),
        })
    });
    proto!(TypedExtensionConfig {
        name: "ombre_guard".to_owned(),
        typed_config: Some(pack_any(proto!(EarlyHeaderMutation {
            mutations: mutations.collect(),
        }))),
    })
}

fn prefix(start: &str) -> StringMatcher {
    proto!(StringMatcher {
        ignore_case: true,
        ..matcher(MatchPattern::Prefix(start.to_owned()))
    })
}

/// The filter, by ECDS. Until it is there, or if it cannot be loaded, a filter without effect is used:
/// requests then go to the default cluster instead of being refused.
fn filter(kind: FilterKind) -> HttpFilter {
    proto!(HttpFilter {
        name: extension::NAME.to_owned(),
        config_type: Some(ConfigType::ConfigDiscovery(proto!(ExtensionConfigSource {
            config_source: Some(ads(FILTER_PATIENCE)),
            default_config: Some(pack_any(SetMetadata::default())),
            type_urls: vec![extension::type_url(kind), SetMetadata::type_url()],
        }))),
    })
}

/// Counts the statuses of gRPC calls by cluster: a failed call is a 200 in all other statistics. It comes after the filter
/// that chooses the cluster.
fn grpc_stats() -> HttpFilter {
    let config = proto!(GrpcStats {
        // Clients choose the names of methods, and could fill the memory with them.
        per_method_stat_specifier: Some(PerMethodStatSpecifier::StatsForAllMethods(proto!(
            BoolValue { value: false }
        ))),
    });
    proto!(HttpFilter {
        name: "envoy.filters.http.grpc_stats".to_owned(),
        config_type: Some(ConfigType::TypedConfig(pack_any(config))),
    })
}

fn router() -> HttpFilter {
    proto!(HttpFilter {
        name: "envoy.filters.http.router".to_owned(),
        config_type: Some(ConfigType::TypedConfig(pack_any(Router::default()))),
    })
}
