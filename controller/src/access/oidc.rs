//! OpenID Connect: the code flow with PKCE for the console, and JWTs of the same provider for the API. The browser keeps
//! the state of a flow, so that one controller can begin it and another one finish it.

mod discovery;
mod error;
mod jwt;
mod ring_backend;
mod settings;

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ombre_language::text;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url};
use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::identity::Proven;
use crate::clock::wall;
use crate::http_clients::Clients;
use discovery::{Discovery, fetch};
pub use error::OidcError;
use jwt::{Expectation, Jwt};
pub use settings::{GroupRole, OidcSettings, secure_url};

/// How long the provider may take to answer.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// The client of the provider that the access file names.
pub struct OidcClient {
    client: Client,
    discovery: Discovery,
}

/// One sign-in of a browser.
#[derive(Clone, Copy)]
pub struct CodeFlow<'a> {
    /// The address of the console. The provider accepts only those that are registered.
    pub redirect_uri: &'a str,
    /// The secret of PKCE. State and nonce follow from it.
    pub verifier: &'a str,
}

#[derive(Deserialize)]
struct TokenResponse {
    id_token: String,
}

impl OidcClient {
    /// A client that has asked nothing yet.
    pub fn new(clients: &Clients) -> reqwest::Result<Self> {
        let client = clients.builder().timeout(TIME_LIMIT).build()?;
        Ok(Self {
            discovery: Discovery::new(client.clone()),
            client,
        })
    }

    /// Where the browser signs in.
    pub async fn authorization_url(
        &self,
        settings: &OidcSettings,
        flow: CodeFlow<'_>,
    ) -> Result<Url, OidcError> {
        let provider = self.discovery.provider(&settings.issuer, None).await?;
        let mut url = provider.authorization.clone();
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &settings.client_id),
            ("scope", &settings.scopes.join(" ")),
            ("redirect_uri", flow.redirect_uri),
            ("state", &flow.state()),
            ("nonce", &flow.digest("nonce")),
            ("code_challenge", &flow.digest("")),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url)
    }

    /// Exchanges the code that the browser brought for its user.
    pub async fn redeem(
        &self,
        settings: &OidcSettings,
        flow: CodeFlow<'_>,
        code: &str,
    ) -> Result<Proven, OidcError> {
        let provider = self.discovery.provider(&settings.issuer, None).await?;
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([
                ("grant_type", "authorization_code"),
                ("client_id", &settings.client_id),
                ("code", code),
                ("redirect_uri", flow.redirect_uri),
                ("code_verifier", flow.verifier),
            ])
            .finish();
        let request = self.client.post(provider.token.clone()).body(form);
        let mut request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Some(path) = &settings.client_secret_file {
            let bytes = tokio::fs::read(path).await;
            let secret = bytes.and_then(|bytes| Ok(text::password(&bytes)?));
            let secret = secret.map_err(OidcError::Secret)?;
            let encoded =
                |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            request = request.basic_auth(
                encoded(&settings.client_id),
                Some(encoded(text::trim(&secret))),
            );
        }
        let TokenResponse { id_token } = fetch(request).await.map_err(OidcError::of_code)?;
        let nonce = flow.digest("nonce");
        self.check(settings, &id_token, &settings.client_id, Some(&nonce))
            .await
    }

    /// What a bearer token of the provider proves.
    pub async fn verify(&self, settings: &OidcSettings, token: &str) -> Result<Proven, OidcError> {
        let audience = settings.audience.as_ref().unwrap_or(&settings.client_id);
        self.check(settings, token, audience, None).await
    }

    async fn check(
        &self,
        settings: &OidcSettings,
        token: &str,
        audience: &str,
        nonce: Option<&str>,
    ) -> Result<Proven, OidcError> {
        let jwt = Jwt::parse(token)?;
        let provider = self
            .discovery
            .provider(&settings.issuer, jwt.key_id())
            .await?;
        let expected = Expectation {
            settings,
            audience,
            nonce,
            now: wall(),
        };
        jwt.verify(&provider.keys, &expected)
    }
}

impl CodeFlow<'_> {
    /// What the provider sends back to the browser that began this flow.
    pub fn state(&self) -> String {
        self.digest("state")
    }

    fn digest(&self, purpose: &str) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest([purpose, self.verifier].concat()))
    }
}

#[cfg(test)]
mod tests;
