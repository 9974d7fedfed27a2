//! Exchanges an authorization code for tokens (RFC 6749, sections 4.1.3 and 5).

use ombre_language::text;
use ombre_runtime::http_clients::body::{BodyError, body};
use ombre_runtime::logging::LogLimit;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde::Deserialize;
use tracing::warn;

use super::discovery::{ClientAuth, Endpoints, LARGEST_ANSWER};
use super::error::{OidcError, ProviderError};
use super::settings::OidcSettings;

/// Anybody can send a code.
static REFUSED: LogLimit = LogLimit::new();
const LONGEST_DESCRIPTION: usize = 500;

/// What the provider gives for a code.
pub(super) struct IssuedTokens {
    pub(super) id: String,
    /// For the `userinfo` endpoint.
    pub(super) access: Option<String>,
}

#[derive(Default, Deserialize)]
struct TokenResponse {
    id_token: Option<String>,
    access_token: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// The tokens for the fields of a grant.
pub(super) async fn tokens(
    client: &Client,
    endpoints: &Endpoints,
    settings: &OidcSettings,
    grant: &[(&str, &str)],
) -> Result<IssuedTokens, OidcError> {
    let secret = secret(settings).await?;
    let request = request(client, endpoints, settings, secret.as_deref(), grant);
    let (status, answer) = answer(request).await.map_err(ProviderError::from)?;
    if status.is_success() {
        return Ok(IssuedTokens {
            id: answer.id_token.ok_or(ProviderError::Malformed)?,
            access: answer.access_token,
        });
    }
    if REFUSED.pass(answer.error.as_deref().unwrap_or_default()) {
        let description = answer.error_description.iter().flat_map(|it| it.chars());
        let description: String = description.take(LONGEST_DESCRIPTION).collect();
        warn!(%status, error = answer.error, description, "the OIDC provider refused a sign-in");
    }
    Err(match (status.as_u16(), answer.error.as_deref()) {
        (_, Some("invalid_client" | "unauthorized_client")) | (401, None) => {
            ProviderError::Client.into()
        }
        (400..500, _) if status != StatusCode::TOO_MANY_REQUESTS => OidcError::Code,
        _ => ProviderError::from(BodyError::Status(status)).into(),
    })
}

async fn secret(settings: &OidcSettings) -> Result<Option<String>, OidcError> {
    let Some(path) = &settings.client_secret_file else {
        return Ok(None);
    };
    let bytes = tokio::fs::read(path).await;
    let secret = bytes.and_then(|bytes| Ok(text::password(&bytes)?));
    Ok(Some(
        text::trim(&secret.map_err(OidcError::Secret)?).to_owned(),
    ))
}

fn request(
    client: &Client,
    endpoints: &Endpoints,
    settings: &OidcSettings,
    secret: Option<&str>,
    grant: &[(&str, &str)],
) -> RequestBuilder {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.extend_pairs(grant);
    let mut request = client.post(endpoints.token.clone());
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    match (secret, endpoints.client_auth) {
        // Okta refuses a `client_id` in the body as a second credential.
        (Some(secret), ClientAuth::Basic) => {
            request = request.basic_auth(encoded(&settings.client_id), Some(encoded(secret)));
        }
        (Some(secret), ClientAuth::Post) => {
            form.append_pair("client_id", &settings.client_id);
            form.append_pair("client_secret", secret);
        }
        (None, _) => {
            form.append_pair("client_id", &settings.client_id);
        }
    }
    request
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(form.finish())
}

async fn answer(request: RequestBuilder) -> Result<(StatusCode, TokenResponse), BodyError> {
    let response = request.send().await?;
    let status = response.status();
    let answer = serde_json::from_slice(&body(response, LARGEST_ANSWER).await?);
    Ok((status, answer.unwrap_or_default()))
}
