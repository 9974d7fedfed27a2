//! The clusters of Envoys that get their configuration by xDS.

use ombre_release::duration::Millis;
use schemars::JsonSchema;
use serde::de::Unexpected;
use serde::{Deserialize, Deserializer};

use super::scalar_or_map::ScalarOrMap;

/// A cluster: the hosts that serve a version.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawCluster {
    /// The name, unique over all policy files.
    pub name: String,
    /// The addresses of the hosts.
    pub endpoints: Option<Vec<RawEndpoint>>,
    /// A DNS name with a port, like `checkout.internal:8080`, instead of `endpoints`.
    pub dns: Option<String>,
    /// The longest time to connect. Default: 1s.
    pub connect_timeout: Option<Millis>,
    /// TLS to the hosts. Default: plain text.
    pub tls: Option<RawUpstreamTls>,
    /// Whether the hosts speak HTTP/2. Default: false.
    #[serde(default)]
    pub http2: bool,
    /// The limits of one Envoy's traffic to the cluster. Requests beyond them get 503.
    #[serde(default)]
    pub circuit_breakers: RawCircuitBreakers,
    /// When to eject a failing host.
    #[serde(default)]
    pub outlier_detection: RawOutlierDetection,
    /// How Envoy finds out without a request whether a host serves. Default: it connects to the host.
    #[serde(default)]
    pub health_check: RawHealthCheck,
}

/// A host: an address like `10.0.0.1:8080`, or a map.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(untagged)]
pub enum RawEndpoint {
    /// The IP address and port.
    Address(String),
    /// The address with weight and health.
    Full(RawFullEndpoint),
}

/// A host with weight and health.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawFullEndpoint {
    /// The IP address and port, like `10.0.0.1:8080`.
    pub address: String,
    /// The weight relative to the other hosts, 1 to 1000. Default: 1.
    pub weight: Option<u32>,
    /// Whether the host gets requests. Default: `healthy`.
    #[serde(default)]
    pub health: Health,
}

/// Whether a host gets requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// It gets requests.
    #[default]
    Healthy,
    /// It completes its requests and gets no new ones.
    Draining,
    /// It gets no requests.
    Unhealthy,
}

/// TLS to the hosts of a cluster, whose certificates are always verified. The files are on Envoy's machine.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawUpstreamTls {
    /// The server name for SNI. Default: the name in `dns`.
    pub sni: Option<String>,
    /// The file with the trusted certificate authorities.
    pub ca: String,
    /// The file with Envoy's own certificate.
    pub cert: Option<String>,
    /// The file with the key of Envoy's own certificate.
    pub key: Option<String>,
    /// The accepted names: a host's certificate must have one of them. Default: `sni`.
    pub san: Option<Vec<String>>,
}

/// The limits of one Envoy's traffic to a cluster.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawCircuitBreakers {
    /// Connections. Default: 1024.
    pub connections: Option<u32>,
    /// Requests waiting for a connection. Default: 1024.
    pub pending: Option<u32>,
    /// Concurrent requests. Default: 4096.
    pub requests: Option<u32>,
    /// Open WebSockets and event streams, which the other limits do not count. Default: 16384.
    pub streams: Option<u32>,
}

/// When to eject a failing host: `off` for never, or a map.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(rename_all = "snake_case")]
pub enum RawOutlierDetection {
    /// Never.
    Off,
    /// By these limits.
    #[schemars(untagged)]
    On(RawOutlierLimits),
}

/// When to eject a failing host, and for how long.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawOutlierLimits {
    /// 5xx answers in a row. Default: 20.
    pub consecutive_5xx: Option<u32>,
    /// Failures in a row to connect or to get an answer. Default: 5.
    pub consecutive_local_origin_failure: Option<u32>,
    /// How often hosts are checked. Default: 2s.
    pub interval: Option<Millis>,
    /// The time of the first ejection. Later ones take longer. Default: 5s.
    pub base_ejection: Option<Millis>,
    /// The largest part of the hosts that may be ejected, in percent. Default: 50.
    pub max_ejection_percent: Option<u32>,
}

/// How Envoy finds out without a request whether a host serves: `off` for not at all, or a map.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(rename_all = "snake_case")]
pub enum RawHealthCheck {
    /// Not at all.
    Off,
    /// In this way.
    #[schemars(untagged)]
    On(RawProbe),
}

/// How hosts are probed. Without `path` it is enough that they accept a connection.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawProbe {
    /// The path of a GET request, such as `/healthz`, that a host answers with 200 to 399 when it can serve.
    pub path: Option<String>,
    /// The `Host` of that request. Default: `tls.sni`, or the name in `dns`, or `localhost`.
    pub host: Option<String>,
    /// How often each Envoy probes each host. Default: 5s.
    pub interval: Option<Millis>,
    /// How long a host may take to answer. Default: 1s.
    pub timeout: Option<Millis>,
    /// Failed probes in a row after which a host gets no requests. Default: 3.
    pub unhealthy: Option<u32>,
    /// Successful probes in a row after which it gets requests again. Default: 1.
    pub healthy: Option<u32>,
}

impl Default for RawHealthCheck {
    fn default() -> Self {
        Self::On(RawProbe::default())
    }
}

impl Default for RawOutlierDetection {
    fn default() -> Self {
        Self::On(RawOutlierLimits::default())
    }
}

impl<'de> Deserialize<'de> for RawEndpoint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "an address like `10.0.0.1:8080`, or a map with `address`",
            scalar: |found| match found {
                Unexpected::Str(address) => Some(Self::Address(address.to_owned())),
                _ => None,
            },
            map: Self::Full,
        })
    }
}

impl<'de> Deserialize<'de> for RawOutlierDetection {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "`off`, or a map",
            scalar: |found| match found {
                // Some YAML writers turn `off` into false.
                Unexpected::Str("off") | Unexpected::Bool(false) => Some(Self::Off),
                _ => None,
            },
            map: Self::On,
        })
    }
}

impl<'de> Deserialize<'de> for RawHealthCheck {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "`off`, or a map",
            scalar: |found| match found {
                Unexpected::Str("off") | Unexpected::Bool(false) => Some(Self::Off),
                _ => None,
            },
            map: Self::On,
        })
    }
}
