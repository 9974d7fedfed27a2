//! The flags of `ombre init` that shape its output, as they were typed. Later runs remember them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use ombre_language::policy::{AddressError, host_and_port, socket_address};
use ombre_plan::filter_kind::FilterKind;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The content of `ombre-init.yaml`.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args, Serialize, Deserialize)]
#[command(next_help_heading = "Remembered in ombre-init.yaml")]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Flags {
    /// Prepare a cluster for `ombre release`, with a copy of it at this address as its canary. May be repeated, also for
    /// several hosts of one canary. A second API version gets its own builds: name its cluster, or `shop:v2` if
    /// `--api-version` has added it.
    #[arg(long, value_name = "CLUSTER=HOST:PORT")]
    pub canary: Vec<String>,
    /// Add an API version beside a cluster. With an address, such as `shop:v2=127.0.0.1:9005`, clients ask for it with
    /// `Accept: application/vnd.api+v2` or `/api/v2/...`. With a cluster, such as `shop:v2=shop_v2`, the routes to both are
    /// adopted as they are. May be repeated, also for several hosts of one version.
    #[arg(long, value_name = "CLUSTER:VERSION=HOST:PORT|CLUSTER")]
    pub api_version: Vec<String>,
    /// The path under which Envoy sees the output directory, such as `/etc/envoy` in a container.
    #[arg(long, value_name = "DIRECTORY")]
    pub envoy_dir: Option<PathBuf>,
    /// The `--delivery-listen` address of a remote controller, instead of the local socket. Separate several with commas.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub controller: Vec<String>,
    /// Connect to the controller over TLS, and verify it against this CA bundle. This path, `--cert` and `--key` refer to
    /// files on Envoy's machine.
    #[arg(long, value_name = "FILE")]
    pub ca: Option<String>,
    /// Envoy's client certificate.
    #[arg(long, value_name = "FILE")]
    pub cert: Option<String>,
    /// The private key of Envoy's client certificate.
    #[arg(long, value_name = "FILE")]
    pub key: Option<String>,
    /// The name to expect in the controller's certificate. Defaults to the hosts of `--controller`.
    #[arg(long, value_name = "NAME")]
    pub san: Option<String>,
    /// A file with the token of an `envoy` principal, which is embedded in the output. Without it, the filter reads
    /// `OMBRE_ENVOY_TOKEN` from Envoy's environment.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Set `node.id`, under which the controller lists this Envoy. Must be unique.
    #[arg(long, value_name = "ID")]
    pub node: Option<String>,
    /// How Envoy runs the filter. Defaults to `wasm`.
    #[arg(long, value_name = "wasm|module")]
    pub filter: Option<FilterKind>,
    /// Push Envoy's statistics to the controller every second, for shadow steps and the health of hosts.
    #[arg(long)]
    pub statistics: bool,
    /// Whether routes to no service skip the filter where that is safe. Defaults to `skip` in a new directory.
    #[arg(long, value_name = "skip|filter", hide_possible_values = true)]
    pub unmanaged: Option<Unmanaged>,
    /// `--envoy-config`. This and the following flags are parsed with the other arguments of `ombre init`.
    #[arg(skip)]
    pub envoy_config: Option<PathBuf>,
    /// `--local-socket`.
    #[arg(skip)]
    pub local_socket: Option<PathBuf>,
    /// `--policy`.
    #[arg(skip)]
    pub policy: Vec<PathBuf>,
    /// 0.7.0 remembered this flag and the next one. They are dropped when the file is written again.
    #[arg(skip)]
    #[serde(skip_serializing)]
    pub twins: bool,
    /// As `twins`.
    #[arg(skip)]
    #[serde(skip_serializing)]
    pub convert: bool,
}

/// What happens on routes to no service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Unmanaged {
    /// Envoy does not run the filter.
    Skip,
    /// The filter runs, and lets their requests pass.
    Filter,
}

/// Why the flags do not fit the configuration or the policy.
#[derive(Debug, thiserror::Error)]
#[error("{flag}: {problem}")]
pub struct FlagError {
    flag: String,
    problem: String,
}

impl FlagError {
    pub(crate) fn new(flag: impl Into<String>, problem: impl ToString) -> Self {
        Self {
            flag: flag.into(),
            problem: problem.to_string(),
        }
    }
}

impl Flags {
    /// The flags that are set.
    pub fn fields(&self) -> Map<String, Value> {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(self) else {
            return Map::new();
        };
        fields.retain(|_, value| ![json!(null), json!(false), json!([])].contains(value));
        fields
    }

    /// These flags, and the remembered ones that they do not replace. Canaries and API versions are replaced one by one.
    #[must_use]
    pub fn over(&self, remembered: &Self) -> Self {
        let fields = remembered.fields().into_iter().chain(self.fields());
        let mut merged: Self = serde_json::from_value(fields.collect()).unwrap_or_default();
        merged.canary = addresses_over(&self.canary, &remembered.canary);
        merged.api_version = addresses_over(&self.api_version, &remembered.api_version);
        merged
    }

    /// The cluster of each `--canary` that is not for an API version.
    pub(crate) fn homes(&self) -> impl Iterator<Item = &str> {
        let is_version = |name: &str| self.api_version.iter().any(|it| split(it).0 == name);
        let named = self.canary.iter().map(|flag| split(flag).0);
        named.filter(move |name| !is_version(name))
    }

    /// These flags, with the `remembered` API versions that they give a canary.
    #[must_use]
    pub fn with_versions_of(&self, remembered: &Self) -> Self {
        let has_canary =
            |version: &&String| self.canary.iter().any(|it| split(it).0 == split(version).0);
        let versions = Vec::from_iter(remembered.api_version.iter().filter(has_canary).cloned());
        Self {
            api_version: addresses_over(&self.api_version, &versions),
            ..self.clone()
        }
    }

    /// Names for an Envoy that shares its controller with others, one for each of its canaries.
    pub fn derived_nodes(&self) -> impl Iterator<Item = String> {
        self.homes().map(|home| format!("{home}-envoy"))
    }

    /// The addresses of a cluster's canary.
    pub(crate) fn hosts(&self, home: &str) -> Result<Vec<(String, u16)>, FlagError> {
        let own = self.canary.iter().filter(|flag| split(flag).0 == home);
        let advice = "write CLUSTER=HOST:PORT, such as `shop=127.0.0.1:9002`";
        own.map(|flag| {
            address(split(flag).1).map_err(|_| FlagError::new(format!("--canary {flag}"), advice))
        })
        .collect()
    }
}

/// The typed values of a flag such as `--canary`, and the remembered ones for other clusters.
fn addresses_over(typed: &[String], remembered: &[String]) -> Vec<String> {
    let is_kept = |old: &&String| typed.iter().all(|new| split(new).0 != split(old).0);
    let merged = BTreeSet::from_iter(remembered.iter().filter(is_kept).chain(typed));
    merged.into_iter().cloned().collect()
}

/// Separates the address from the rest of a flag's value.
pub(crate) fn split(value: &str) -> (&str, &str) {
    value.rsplit_once('=').unwrap_or((value, ""))
}

/// Reads an IP address or a DNS name, with a port.
///
/// # Errors
/// When it is neither.
pub fn address(text: &str) -> Result<(String, u16), AddressError> {
    if text.parse::<SocketAddr>().is_err() {
        return host_and_port(text);
    }
    socket_address(text).map(|address| (address.ip().to_string(), address.port()))
}
