//! The plugin configuration: JSON, or over xDS the documents. Unknown fields are
//! errors, because a misspelt one would otherwise be ignored.

use std::{env, fmt};

use ombre_plan::active::ApplyError;
use ombre_plan::document::DocumentError;
use ombre_plan::routing::SHORTEST_SECRET;
use ombre_plan::switches::Switches;
use serde::{Deserialize, Serialize};

/// A worker's configuration: where its documents come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerConfig<'a> {
    /// From the poller.
    Poller,
    /// The configuration is the documents. Over xDS every change of them is a new configuration.
    Documents(&'a [u8]),
}

/// The end of the error about a configuration that is no filter entry.
pub const CONVERSION: &str =
    "If routes use `cluster_header` or twins, first run `ombre init --convert` of ombre 0.7.0";

/// The first bytes of the documents. No JSON begins with them.
pub const DOCUMENTS: &[u8] = b"OMB";

/// Where a poller finds the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PollerConfig {
    /// The controller's Envoy cluster.
    pub cluster: String,
    /// Proves that this is an Envoy, to a controller on another machine that asks for no certificate.
    pub token: Option<Token>,
}

/// The configuration of a filter entry: `{"cluster": "ombre_controller", "secret": ".."}`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntryConfig {
    /// The controller's Envoy cluster.
    pub cluster: String,
    /// As [`PollerConfig::token`].
    pub token: Option<Token>,
    /// The first part of the value that Envoy matches.
    pub secret: Token,
    /// Whether that value is for the specifiers of an Envoy's own configuration, instead of a mesh's routes.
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

    /// Checks the secret of `x-ombre-route`.
    ///
    /// # Errors
    /// When it could be guessed, or is not valid in the value of the header.
    pub fn check_secret(&self) -> Result<(), WeakSecret> {
        let is_valid = |byte: u8| byte.is_ascii_graphic() && byte != b'/';
        let is_strong = self.0.len() >= SHORTEST_SECRET && self.0.bytes().all(is_valid);
        is_strong.then_some(()).ok_or(WeakSecret)
    }
}

/// The secret of `x-ombre-route` cannot be used.
#[derive(Debug, thiserror::Error)]
#[error(
    "`secret` needs {SHORTEST_SECRET} or more visible ASCII characters, and no `/`: use the output of `openssl rand -hex 16`"
)]
pub struct WeakSecret;

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// Why a plugin configuration was rejected. Envoy does not start with it; over xDS Envoy rejects the
/// update and keeps the configuration before it.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// It is not the JSON of a filter entry.
    #[error(
        "plugin configuration: {0}; write {{\"cluster\": \"<the controller's Envoy cluster>\", \"secret\": \"<that of the cluster specifiers>\", \"specifier\": true}}. {CONVERSION}"
    )]
    Entry(#[source] serde_json::Error),
    /// Its secret cannot be used.
    #[error("plugin configuration: {0}")]
    Secret(#[from] WeakSecret),
    /// It consists of documents, and they cannot be applied.
    #[error("plugin configuration: {0}; use the controller and the filter of one release")]
    Documents(#[from] ApplyError),
    /// The poller of this Envoy has another release, and writes documents that this worker cannot read.
    #[error(
        "{0}; the poller of this Envoy still runs the `ombre.wasm` of another release: restart Envoy, so that all its listeners load one file"
    )]
    Poll(#[source] DocumentError),
}

impl EntryConfig {
    /// Reads the configuration of a filter entry.
    ///
    /// # Errors
    /// When it lacks `cluster` or `secret`, or has an unknown field or a weak secret.
    pub fn parse(bytes: &[u8]) -> Result<Self, ConfigError> {
        let mut config: Self = serde_json::from_slice(bytes).map_err(ConfigError::Entry)?;
        config.secret.check_secret()?;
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
    fn entry_has_a_cluster_a_secret_and_a_token() {
        let text = br#"{"cluster": "c", "secret": "0123456789abcdef", "token": "t0p"}"#;
        let parsed = EntryConfig::parse(text).expect("valid");
        assert_eq!(parsed.token, Some(Token("t0p".to_owned())));
        assert!(!format!("{parsed:?}").contains("t0p"));
        for (name, text, message) in [
            (
                "worker of a bootstrap poller",
                "",
                "--convert` of ombre 0.7.0",
            ),
            ("no cluster", "{}", "missing field `cluster`"),
            ("no secret", r#"{"cluster": "c"}"#, "missing field `secret`"),
            ("misspelt", r#"{"clutser": "c"}"#, "unknown field `clutser`"),
            ("number", r#"{"cluster": 1}"#, "invalid type"),
            (
                "short secret",
                r#"{"cluster": "c", "secret": "s"}"#,
                "16 or more",
            ),
        ] {
            let error = EntryConfig::parse(text.as_bytes()).expect_err(name);
            assert!(error.to_string().contains(message), "{name}: {error}");
        }
    }
}
