//! The plugin configuration of both roles: JSON, or for a worker over xDS its documents. Unknown fields
//! are errors, because a misspelt one would otherwise be ignored.

use std::{env, fmt};

use ombre_plan::active::ApplyError;
use ombre_plan::document::DocumentError;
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

/// A secret, which `Debug` does not show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token(pub String);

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
        "plugin configuration of root_id `worker`: {0}; it takes no fields: leave `configuration` out"
    )]
    Worker(#[source] serde_json::Error),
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
        serde_json::from_slice(bytes).map_err(ConfigError::Poller)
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
