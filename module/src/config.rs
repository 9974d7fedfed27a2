//! The configurations of the poller and of the filter. Unknown fields are errors, because a misspelt one would
//! otherwise be ignored.

use std::io;

use ombre_filter::config::{DOCUMENTS, NoSecret, Token, WeakSecret};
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
    /// The documents come from the poller.
    Polled(FilterOptions),
    /// The configuration is the documents, as xDS sends it.
    Documents(&'a [u8]),
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FilterOptions {
    /// No route of Envoy matches a header that the filter writes, but for the cluster and the path. A request that
    /// keeps both then keeps its route.
    pub(crate) routes_by_cluster_only: bool,
    /// The first part of the value that twin routes match. With it the listener needs no other lines of ombre's.
    pub(crate) secret: Option<Token>,
    /// Whether cluster specifiers match that value, instead of twin routes.
    pub(crate) specifier: bool,
}

/// Why a configuration was rejected. Envoy does not start with it; over xDS it keeps the one before.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ModuleConfigError {
    #[error(
        "`extension_config` of the poller: {0}; write {{\"cluster\": \"<the controller's Envoy cluster>\", \"node\": \"<node.id>\"}}"
    )]
    Bootstrap(#[source] serde_json::Error),
    #[error("`filter_config`: {0}; leave it out, or write {{\"routes_by_cluster_only\": true}}")]
    Filter(#[source] serde_json::Error),
    #[error("`filter_config`: {0}")]
    Secret(#[from] WeakSecret),
    #[error("`filter_config`: {0}")]
    NoSecret(#[from] NoSecret),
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
        match bytes {
            [] => Ok(Self::Polled(FilterOptions::default())),
            _ if bytes.starts_with(DOCUMENTS) => Ok(Self::Documents(bytes)),
            _ => {
                let options: FilterOptions =
                    serde_json::from_slice(bytes).map_err(ModuleConfigError::Filter)?;
                options.secret.iter().try_for_each(Token::check_secret)?;
                Ok(Self::Polled(options))
            }
        }
    }
}
