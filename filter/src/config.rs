//! The plugin configuration of each role: JSON, or for a worker over xDS its documents. Unknown fields
//! are errors, because a misspelt one would otherwise be ignored.

use std::{env, fmt};

use ombre_plan::active::ApplyError;
use ombre_plan::document::DocumentError;
use ombre_plan::routing::SHORTEST_SECRET;
use ombre_plan::switches::Switches;
use serde::{Deserialize, Serialize};

/// A worker's configuration: where its documents come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerConfig<'a> {
    /// From the poller. The configuration is `{}` or absent.
    Poller,
    /// The configuration is the documents. Over xDS every change of them is a new configuration.
    Documents(&'a [u8]),
}

/// The first bytes of the documents. No JSON begins with them.
pub const DOCUMENTS: &[u8] = b"OMB";

/// The poller's configuration: `{"cluster": "ombre_controller"}`, and `token` for a controller that asks for one.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PollerConfig {
    /// The controller's Envoy cluster.
    pub cluster: String,
    /// Proves that this is an Envoy, to a controller on another machine that asks for no certificate.
    #[serde(default)]
    pub token: Option<Token>,
}

/// The configuration of a filter entry that needs no other part: `{"cluster": "ombre_controller", "secret": ".."}`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntryConfig {
    /// The controller's Envoy cluster.
    pub cluster: String,
    /// As [`PollerConfig::token`].
    pub token: Option<Token>,
    /// The first part of the value that twin routes match. Without it routes use `cluster_header`.
    pub secret: Option<Token>,
    /// Whether a cluster specifier matches that value, instead of twin routes.
    #[serde(default)]
    pub(crate) specifier: bool,
    /// The clusters that routes lead to without the filter. Without the list, a crashed worker may reach any cluster.
    pub originals: Option<Vec<String>>,
    /// Whether routes name their cluster in [`BACKEND_HEADER`](ombre_plan::routing::BACKEND_HEADER).
    #[serde(default)]
    pub backend_header: bool,
}

/// The environment variable with the token, which Envoy's `/config_dump` then does not show.
const TOKEN_VARIABLE: &str = "OMBRE_ENVOY_TOKEN";

/// A secret, which `Debug` does not show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token(pub String);

impl Token {
    /// The token in Envoy's environment.
    pub fn of_environment() -> Option<Self> {
        let token = env::var(TOKEN_VARIABLE).ok()?.trim().to_owned();
        (!token.is_empty()).then_some(Self(token))
    }

    /// Checks the secret of twin routes.
    ///
    /// # Errors
    /// When it could be guessed, or is not valid in the value of the header.
    pub fn check_secret(&self) -> Result<(), WeakSecret> {
        let is_valid = |byte: u8| byte.is_ascii_graphic() && byte != b'/';
        let is_strong = self.0.len() >= SHORTEST_SECRET && self.0.bytes().all(is_valid);
        is_strong.then_some(()).ok_or(WeakSecret)
    }
}

/// The secret of twin routes cannot be used.
#[derive(Debug, thiserror::Error)]
#[error(
    "`secret` needs {SHORTEST_SECRET} or more visible ASCII characters, and no `/`: use the output of `openssl rand -hex 16`"
)]
pub struct WeakSecret;

/// A cluster specifier without a secret would follow any client.
#[derive(Debug, thiserror::Error)]
#[error("`specifier` needs `secret`: add the one that the cluster specifiers match")]
pub struct NoSecret;

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// Why a plugin configuration was rejected. Envoy does not start with it; over xDS Envoy rejects the
/// update and keeps the configuration before it.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// It is not the JSON of a worker.
    #[error(
        "plugin configuration: {0}; write {{\"cluster\": \"<the controller's Envoy cluster>\", \"secret\": \"<that of the twin routes>\"}}, or beside a bootstrap poller leave `configuration` out"
    )]
    Worker(#[source] serde_json::Error),
    /// It has `specifier` without a secret.
    #[error("plugin configuration: {0}")]
    NoSecret(#[from] NoSecret),
    /// Its secret cannot be used.
    #[error("plugin configuration: {0}")]
    Secret(#[from] WeakSecret),
    /// It is not the JSON of the poller.
    #[error(
        "plugin configuration of root_id `poller`: {0}; write {{\"cluster\": \"<the controller's Envoy cluster>\"}}"
    )]
    Poller(#[source] serde_json::Error),
    /// It consists of documents, and they cannot be applied.
    #[error(
        "plugin configuration of root_id `worker`: {0}; use the controller and the filter of one release"
    )]
    Documents(#[from] ApplyError),
    /// The poller of this Envoy has another release, and writes documents that this worker cannot read.
    #[error(
        "root_id `worker`: {0}; the poller of this Envoy still runs the `ombre.wasm` of another release: restart Envoy, so that it loads one file for both"
    )]
    Poll(#[source] DocumentError),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoFields {}

impl<'a> WorkerConfig<'a> {
    /// Reads a worker's configuration. It does not check the documents: applying them does.
    ///
    /// # Errors
    /// When it is neither empty, nor an object without fields, nor documents.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, ConfigError> {
        if bytes.starts_with(DOCUMENTS) {
            return Ok(Self::Documents(bytes));
        }
        if !bytes.is_empty() {
            let NoFields {} = serde_json::from_slice(bytes).map_err(ConfigError::Worker)?;
        }
        Ok(Self::Poller)
    }
}

impl PollerConfig {
    /// Reads the poller's configuration.
    ///
    /// # Errors
    /// When it is not an object with `cluster`, and has more than `token` beside it.
    pub fn parse(bytes: &[u8]) -> Result<Self, ConfigError> {
        let mut config: Self = serde_json::from_slice(bytes).map_err(ConfigError::Poller)?;
        config.token = config.token.or_else(Token::of_environment);
        Ok(config)
    }
}

impl EntryConfig {
    /// Reads the configuration of a filter entry.
    ///
    /// # Errors
    /// When it has no `cluster`, an unknown field or a weak secret.
    pub fn parse(bytes: &[u8]) -> Result<Self, ConfigError> {
        let mut config: Self = serde_json::from_slice(bytes).map_err(ConfigError::Worker)?;
        config.secret.iter().try_for_each(Token::check_secret)?;
        config.token = config.token.or_else(Token::of_environment);
        Ok(config)
    }
}

/// The `:authority` of calls to the controller. Istio's cluster names are no host names, and a sidecar refuses them.
pub(crate) fn authority(cluster: &str) -> &str {
    match cluster.as_bytes().contains(&b'|') {
        true => "ombre",
        false => cluster,
    }
}

/// The switches of this Envoy: its environment variables, over the default version that the build's own
/// `ROUTE_VERSION` compiled in. Logs every value that it ignores.
pub fn switches() -> Switches {
    let environment = |name: &str| env::var(name).ok();
    let (switches, warnings) = Switches::resolve(option_env!("ROUTE_VERSION"), environment);
    for warning in warnings {
        log::warn!("{warning}");
    }
    switches
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_configuration_has_no_fields() {
        for (name, text, is_valid) in [
            ("absent", "", true),
            ("empty", "{}", true),
            ("unknown field", r#"{"cluster": "c"}"#, false),
            ("not json", "{", false),
        ] {
            let parsed = WorkerConfig::parse(text.as_bytes());
            assert_eq!(parsed.is_ok(), is_valid, "{name}");
        }
    }

    #[test]
    fn worker_configuration_may_be_documents() {
        let joined = ombre_plan::document::join(b"policy", b"decisions");
        let parsed = WorkerConfig::parse(&joined).expect("recognised by the first bytes");
        assert_eq!(parsed, WorkerConfig::Documents(&joined));
    }

    #[test]
    fn poller_configuration_is_a_cluster_and_a_token() {
        let parsed = PollerConfig::parse(br#"{"cluster": "c"}"#).expect("valid");
        assert_eq!((parsed.cluster.as_str(), parsed.token), ("c", None));
        let parsed = PollerConfig::parse(br#"{"cluster": "c", "token": "t0p"}"#).expect("valid");
        assert_eq!(parsed.token, Some(Token("t0p".to_owned())));
        assert!(!format!("{parsed:?}").contains("t0p"));
        for (name, text, message) in [
            ("absent", "", "EOF"),
            ("no cluster", "{}", "missing field `cluster`"),
            ("misspelt", r#"{"clutser": "c"}"#, "unknown field `clutser`"),
            ("number", r#"{"cluster": 1}"#, "invalid type"),
            (
                "token is a number",
                r#"{"cluster": "c", "token": 1}"#,
                "invalid type",
            ),
        ] {
            let error = PollerConfig::parse(text.as_bytes()).expect_err(name);
            assert!(error.to_string().contains(message), "{name}: {error}");
        }
    }
}
