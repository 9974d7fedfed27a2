//! Small messages that all resources use.

use std::net::SocketAddr;

use envoy_types::pb::envoy::config::core::v3::RoutingPriority;
use envoy_types::pb::envoy::config::core::v3::address::Address as AddressKind;
use envoy_types::pb::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use envoy_types::pb::envoy::config::core::v3::data_source::Specifier;
use envoy_types::pb::envoy::config::core::v3::socket_address::PortSpecifier;
use envoy_types::pb::envoy::config::core::v3::{
    Address, AggregatedConfigSource, ApiVersion, ConfigSource, DataSource, Http2ProtocolOptions,
    SocketAddress,
};
use envoy_types::pb::envoy::r#type::matcher::v3::StringMatcher;
use envoy_types::pb::envoy::r#type::matcher::v3::string_matcher::MatchPattern;
use envoy_types::pb::google::protobuf::{BoolValue, Duration, UInt32Value};
use ombre_release::duration::Millis;

use crate::proto;

/// Envoy waits for a listener's routes and a cluster's hosts without a limit: either without them would be worse.
pub(super) const NO_LIMIT: Millis = Millis::ZERO;

/// The request header in which the filter names the cluster.
pub(super) const CLUSTER_HEADER: &str = "x-ombre-cluster";

/// The priority of WebSockets and event streams. Each priority has its own circuit breakers, so they cannot starve requests.
pub(super) const STREAMS: RoutingPriority = RoutingPriority::High;

/// How much of a connection Envoy buffers, in bytes. This and the HTTP/2 windows are Envoy's recommendations
/// for an edge proxy: with its defaults one client could use 256 MiB.
pub(super) const CONNECTION_BUFFER: u32 = 32 << 10;
const STREAM_WINDOW: u32 = 64 << 10;
const CONNECTION_WINDOW: u32 = 1 << 20;

/// Flow control windows of a stream and a connection.
pub(super) fn http2_windows() -> Http2ProtocolOptions {
    proto!(Http2ProtocolOptions {
        initial_stream_window_size: number(STREAM_WINDOW),
        initial_connection_window_size: number(CONNECTION_WINDOW),
    })
}

pub(super) fn address(address: &SocketAddr) -> Address {
    named_address(&address.ip().to_string(), address.port())
}

/// The address of a DNS cluster.
pub(super) fn named_address(host: &str, port: u16) -> Address {
    proto!(Address {
        address: Some(AddressKind::SocketAddress(proto!(SocketAddress {
            address: host.to_owned(),
            port_specifier: Some(PortSpecifier::PortValue(u32::from(port))),
        }))),
    })
}

/// Resources from the ADS stream. Envoy continues without them after `patience`. Zero means no limit.
pub(super) fn ads(patience: Millis) -> ConfigSource {
    proto!(ConfigSource {
        initial_fetch_timeout: Some(duration(patience)),
        config_source_specifier: Some(
            ConfigSourceSpecifier::Ads(AggregatedConfigSource::default())
        ),
        resource_api_version: ApiVersion::V3.into(),
    })
}

/// A file on Envoy's machine.
pub(super) fn file(path: &str) -> DataSource {
    source(Specifier::Filename(path.to_owned()))
}

pub(super) fn source(specifier: Specifier) -> DataSource {
    proto!(DataSource {
        specifier: Some(specifier),
    })
}

pub(super) fn duration(span: Millis) -> Duration {
    let millis = span.get();
    proto!(Duration {
        // Validation limits durations to days.
        seconds: i64::try_from(millis / 1000).unwrap_or(i64::MAX),
        nanos: i32::try_from(millis % 1000).unwrap_or_default() * 1_000_000,
    })
}

pub(super) fn number(value: u32) -> Option<UInt32Value> {
    Some(proto!(UInt32Value { value }))
}

pub(super) fn flag(value: bool) -> Option<BoolValue> {
    Some(proto!(BoolValue { value }))
}

pub(super) fn exactly(text: &str) -> StringMatcher {
    matcher(MatchPattern::Exact(text.to_owned()))
}

pub(super) fn matcher(pattern: MatchPattern) -> StringMatcher {
    proto!(StringMatcher {
        match_pattern: Some(pattern),
    })
}
