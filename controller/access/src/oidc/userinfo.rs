//! Asks the provider for the claims that it leaves out of the ID token (OpenID Connect Core, section 5.3).

use ombre_runtime::http_clients::body::BodyError;
use reqwest::header::ACCEPT;
use reqwest::{Client, StatusCode, Url};
use tracing::warn;

use super::claims::Claims;
use super::discovery::fetch;
use super::error::ProviderError;

/// The claims about the owner of an access token. `None` if the endpoint does not give them to this client as JSON. That
/// is no outage: trying again would not help, and the provider must put the groups into the ID token instead.
pub(super) async fn claims(
    client: &Client,
    endpoint: &Url,
    access_token: &str,
) -> Result<Option<Claims>, ProviderError> {
    let request = client.get(endpoint.clone()).bearer_auth(access_token);
    let error = match fetch(request.header(ACCEPT, "application/json")).await {
        Ok(claims) => return Ok(Some(claims)),
        Err(error) => error,
    };
    warn!(%error, "the OIDC provider's `userinfo` endpoint cannot be used");
    match is_permanent(&error) {
        true => Ok(None),
        false => Err(error),
    }
}

fn is_permanent(error: &ProviderError) -> bool {
    match error {
        ProviderError::Http(BodyError::Status(status)) => {
            !status.is_server_error() && *status != StatusCode::TOO_MANY_REQUESTS
        }
        ProviderError::Malformed => true,
        _ => false,
    }
}
