//! The configurations of the poller and of the filter. Unknown fields are errors, because a misspelt one would
//! otherwise be ignored.

use std::io;

use ombre_filter::config::{CONVERSION, DOCUMENTS, Token, WeakSecret};
use ombre_plan::active::ApplyError;
use serde::Deserialize;

/// `extension_config` of the poller.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BootstrapConfig {
    /// The controller's Envoy cluster.
    pub(crate) cluster: String,
    /// Envoy's `node.id`, which a bootstrap module cannot ask for.
    pub(crate) node: String,
    /// Envoy's `node.locality.zone`, for the same reason.
    #[serde(default)]
    pub(crate) zone: String,
    pub(crate) token: Option<Token>,
    /// The documents come over xDS, and the extension only reports outcomes.
    #[serde(default)]
    pub(crate) xds: bool,
}

/// `filter_config` of the filter.
#[derive(Clone, Debug)]
pub(crate) enum FilterConfig<'a> {
    /// The documents come from the poller, and cluster specifiers match this secret.
    Polled(Token),
    /// The configuration is the documents, as xDS sends it.
    Documents(&'a [u8]),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FilterOptions {
    secret: Token,
    /// As in the wasm filter. The module supports only `true`.
    specifier: bool,
}

/// Why a configuration was rejected. Envoy does not start with it; over xDS it keeps the one before.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ModuleConfigError {
    #[error(
        "`extension_config` of the poller: {0}; write {{\"cluster\": \"<the controller's Envoy cluster>\", \"node\": \"<node.id>\"}}"
    )]
    Bootstrap(#[source] serde_json::Error),
    #[error(
        "`filter_config`: {0}; write {{\"secret\": \"<that of the cluster specifiers>\", \"specifier\": true}}. {CONVERSION}"
    )]
    Filter(#[source] serde_json::Error),
    #[error("`filter_config`: {0}")]
    Secret(#[from] WeakSecret),
    #[error("`filter_config`: write `\"specifier\": true`. {CONVERSION}")]
    NoSpecifier,
    #[error("`filter_config`: {0}; use the controller and the module of one release")]
    Documents(#[from] ApplyError),
    #[error("the thread that ends freezes cannot start: {0}; allow Envoy one more thread")]
    Thread(#[from] io::Error),
}

impl BootstrapConfig {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, ModuleConfigError> {
        serde_json::from_slice(bytes).map_err(ModuleConfigError::Bootstrap)
    }
}

impl<'a> FilterConfig<'a> {
    /// It does not check the documents: applying them does.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, ModuleConfigError> {
        if bytes.starts_with(DOCUMENTS) {
            return Ok(Self::Documents(bytes));
        }
        let FilterOptions { secret, specifier } =
            serde_json::from_slice(bytes).map_err(ModuleConfigError::Filter)?;
        secret.check_secret()?;
        match specifier {
            true => Ok(Self::Polled(secret)),
            false => Err(ModuleConfigError::NoSpecifier),
        }
    }
}
