//! Why a user of an OIDC provider cannot sign in. No message contains a token or a code.

use std::io;
use std::sync::Arc;

use ombre_runtime::http_clients::body::BodyError;

/// Why a code or a JWT proves nothing.
#[derive(Debug, thiserror::Error)]
pub enum OidcError {
    /// The JWT is not valid.
    #[error("this JWT is not valid: {0}")]
    Invalid(&'static str),
    /// The provider does not take the code.
    #[error(
        "the OIDC provider rejected the authorization code: sign in again; the controller's log has the provider's message"
    )]
    Code,
    /// The JWT lacks the claim that gives roles.
    #[error(
        "this JWT has no claim `{0}`: configure the provider to send it (Dex and Okta need `groups` in `scopes`, and Keycloak a mapper that adds it to the ID token), or correct `groups_claim`"
    )]
    NoGroupsClaim(String),
    /// The provider left the groups out because of their number.
    #[error(
        "the provider left the claim `{0}` out of this JWT because the user is in too many groups: configure it to send only the groups assigned to this application, or use app roles with `groups_claim: roles`"
    )]
    TooManyGroups(String),
    /// The claim that gives roles has only what the user entered.
    #[error(
        "the provider has not verified the claim `{0}` of this JWT, so it gives no role: verify the address at the provider"
    )]
    Unverified(String),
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
    #[error("its response is not valid OpenID Connect")]
    Malformed,
    #[error("it reports the issuer `{0}`: set `issuer` to exactly this value")]
    OtherIssuer(String),
    #[error("it names an endpoint without `https://`")]
    Insecure,
    #[error(
        "it only issues tokens, and has no `https://` endpoints for signing in: sign in with a token"
    )]
    NoSignIn,
    #[error(
        "it rejects ombre's credentials: check `client_id` and `client_secret_file`, and whether the secret has expired; the controller's log has the provider's message"
    )]
    Client,
    #[error("`keys_file` cannot be read: {0}")]
    KeysFile(#[source] io::Error),
}

impl From<ProviderError> for OidcError {
    fn from(error: ProviderError) -> Self {
        Self::Provider(Arc::new(error))
    }
}
