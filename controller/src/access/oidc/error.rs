//! Why a user of an OIDC provider cannot sign in. No message contains a token or a code.

use std::io;
use std::sync::Arc;

use crate::http_clients::body::BodyError;

/// Why a code or a JWT proves nothing.
#[derive(Debug, thiserror::Error)]
pub enum OidcError {
    /// The JWT is not valid.
    #[error("this JWT is not valid: {0}")]
    Invalid(&'static str),
    /// The provider does not take the code.
    #[error(
        "the OIDC provider refuses the code: sign in again, or check `client_id` and `client_secret_file`"
    )]
    Code,
    /// The provider cannot be used now.
    #[error("the OIDC provider cannot be used: {0}")]
    Provider(#[from] Arc<ProviderError>),
    /// The secret is missing.
    #[error("`client_secret_file` cannot be read: {0}")]
    Secret(#[source] io::Error),
}

/// Why an answer of the provider cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    #[error(transparent)]
    Http(#[from] BodyError),
    /// Without the parser's message, which may quote a token.
    #[error("its answer is not what OpenID Connect describes")]
    Malformed,
    #[error("it calls itself `{0}`: write exactly this as `issuer`")]
    OtherIssuer(String),
    #[error("it names an endpoint without `https://`")]
    Insecure,
}

impl OidcError {
    /// The error of a request that sent a code.
    pub(super) fn of_code(error: ProviderError) -> Self {
        match error {
            ProviderError::Http(BodyError::Status(status)) if status.is_client_error() => {
                Self::Code
            }
            other => Self::Provider(Arc::new(other)),
        }
    }
}
