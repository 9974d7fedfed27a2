//! The listeners of Envoys that get their configuration by xDS.

use std::collections::BTreeMap;

use ombre_release::duration::Millis;
use schemars::JsonSchema;
use serde::Deserialize;

/// A listener: an address where Envoy takes requests.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawListener {
    /// The name, unique over all policy files.
    pub name: String,
    /// The IP address and port, like `0.0.0.0:8443`.
    pub address: String,
    /// The cluster for requests that no route matches.
    pub default_cluster: String,
    /// The longest time for an answer; `0s` for no limit. Default: 15s.
    pub timeout: Option<Millis>,
    /// TLS to clients. Default: plain text.
    pub tls: Option<DownstreamTls>,
    /// Whether a proxy in front ends TLS, so that requests keep its `X-Forwarded-Proto`. `trusted_proxies` implies it.
    #[serde(default)]
    pub behind_proxy: bool,
    /// The addresses or CIDR ranges of the proxies whose `X-Forwarded-For` names the client. Default: none.
    #[serde(default)]
    pub trusted_proxies: Vec<String>,
    /// The requests that Envoy logs to its standard output. Default: `errors`.
    #[serde(default)]
    pub access_log: AccessLog,
    /// The Envoys that get the listener. Default: all.
    #[serde(default)]
    pub nodes: Nodes,
}

/// The requests that Envoy logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AccessLog {
    /// Those that get a 5xx.
    #[default]
    Errors,
    /// All, each with its client's address and user agent.
    All,
}

/// TLS to clients. The files are on Envoy's machine.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DownstreamTls {
    /// The file with the certificate chain.
    pub cert: String,
    /// The file with the certificate's key.
    pub key: String,
}

/// Selects Envoys by `node` in their bootstrap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Nodes {
    /// Only Envoys with this `node.cluster`. Default: any.
    pub cluster: Option<String>,
    /// Only Envoys with all of these texts in `node.metadata`.
    #[serde(default)]
    pub metadata: BTreeMap<String, String>,
}
