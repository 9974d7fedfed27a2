//! OpenID Connect: the code flow with PKCE for the console, and JWTs of people and workloads for the API. The browser keeps
//! the state of a flow, so that one controller can begin it and another one finish it.
//!
//! ombre parses JWTs itself and verifies them with ring, to avoid a second cryptography library. Supporting more
//! algorithms would justify one.

mod claims;
mod discovery;
mod error;
mod jwt;
mod ring_backend;
mod settings;
mod token_request;
mod userinfo;
mod workload;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ombre_language::text;
use ombre_runtime::clock::wall;
use ombre_runtime::http_clients::Clients;
use parking_lot::Mutex;
use reqwest::{Client, Url};
use sha2::{Digest, Sha256};

use super::identity::{Identity, Proven};
use claims::Claims;
use discovery::{Discovery, Provider};
pub use error::OidcError;
use error::ProviderError;
use jwt::{Jwk, Jwt, KeySet};
pub(crate) use settings::{OidcSettings, secure_url};
pub(super) use workload::RawJwt;
pub(crate) use workload::WorkloadRule;

/// How long the provider may take to answer.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// The client of the issuers that the access file names.
pub struct OidcClient {
    client: Client,
    /// By issuer. Only those of the access file are ever asked.
    discoveries: Mutex<BTreeMap<String, Arc<Discovery>>>,
}

/// One sign-in of a browser.
#[derive(Clone, Copy)]
pub struct CodeFlow<'a> {
    /// The address of the console. The provider accepts only those that are registered.
    pub redirect_uri: &'a str,
    /// The secret of PKCE. State and nonce follow from it.
    pub verifier: &'a str,
}

impl OidcClient {
    /// A client that has asked nothing yet.
    pub fn new(clients: &Clients) -> reqwest::Result<Self> {
        let client = clients.builder().timeout(TIME_LIMIT).build()?;
        Ok(Self {
            client,
            discoveries: Mutex::default(),
        })
    }

    /// Where the browser signs in.
    pub async fn authorization_url(
        &self,
        settings: &OidcSettings,
        flow: CodeFlow<'_>,
    ) -> Result<Url, OidcError> {
        let provider = self.provider(&settings.issuer, None).await?;
        let endpoints = provider.sign_in.as_ref().ok_or(ProviderError::NoSignIn)?;
        let mut url = endpoints.authorization.clone();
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
        let provider = self.provider(&settings.issuer, None).await?;
        let endpoints = provider.sign_in.as_ref().ok_or(ProviderError::NoSignIn)?;
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", flow.redirect_uri),
            ("code_verifier", flow.verifier),
        ];
        let tokens = token_request::tokens(&self.client, endpoints, settings, &grant).await?;
        let mut claims = self
            .claims(
                &Jwt::parse(&tokens.id)?,
                &settings.issuer,
                &[&settings.client_id],
            )
            .await?;
        claims.check_sign_in(&settings.client_id, &flow.digest("nonce"))?;
        let expires = claims.expiry(wall())?;
        if matches!(claims.user(settings), Err(OidcError::NoGroupsClaim(_)))
            && let (Some(endpoint), Some(token)) = (&endpoints.userinfo, &tokens.access)
            && let Some(userinfo) = userinfo::claims(&self.client, endpoint, token).await?
        {
            claims = claims.with_userinfo(userinfo)?;
        }
        Ok(Proven {
            expires,
            identity: Identity::User(claims.user(settings)?),
        })
    }

    /// What a bearer token of the people's provider proves.
    pub async fn verify(&self, settings: &OidcSettings, token: &str) -> Result<Proven, OidcError> {
        let audience = settings.audience.as_ref().unwrap_or(&settings.client_id);
        let claims = self
            .claims(&Jwt::parse(token)?, &settings.issuer, &[audience])
            .await?;
        Ok(Proven {
            expires: claims.expiry(wall())?,
            identity: Identity::User(claims.user(settings)?),
        })
    }

    /// What a bearer token of a workload proves. `None` if no rule names its issuer.
    pub async fn verify_workload(
        &self,
        rules: &[WorkloadRule],
        token: &str,
    ) -> Result<Option<Proven>, OidcError> {
        let Some((issuer, jwt)) = Jwt::parse(token)
            .ok()
            .and_then(|jwt| Some((jwt.claimed_issuer()?, jwt)))
        else {
            return Ok(None);
        };
        let rules = Vec::from_iter(rules.iter().filter(|rule| rule.issuer == issuer));
        let audiences = Vec::from_iter(rules.iter().map(|rule| rule.audience.as_str()));
        // The access file gives all rules of an issuer the same keys.
        let claims = match rules.first().map(|rule| &rule.keys_file) {
            None => return Ok(None),
            Some(Some(file)) => jwt.verify(&read_keys(file).await?, &issuer, &audiences)?,
            Some(None) => self.claims(&jwt, &issuer, &audiences).await?,
        };
        Ok(Some(Proven {
            expires: claims.expiry(wall())?,
            identity: Identity::Workload(claims.workload(&issuer)),
        }))
    }

    async fn claims(
        &self,
        jwt: &Jwt<'_>,
        issuer: &str,
        audiences: &[&str],
    ) -> Result<Claims, OidcError> {
        let provider = self.provider(issuer, jwt.key_id()).await?;
        jwt.verify(&provider.keys, issuer, audiences)
    }

    async fn provider(&self, issuer: &str, key: Option<&str>) -> Result<Arc<Provider>, OidcError> {
        let new = || Arc::new(Discovery::new(self.client.clone(), issuer));
        let discovery = Arc::clone(
            self.discoveries
                .lock()
                .entry(issuer.to_owned())
                .or_insert_with(new),
        );
        Ok(discovery.provider(key).await?)
    }
}

async fn read_keys(file: &Path) -> Result<Vec<Jwk>, ProviderError> {
    let bytes = tokio::fs::read(file).await;
    let keys = bytes.and_then(|bytes| Ok(serde_json::from_str::<KeySet>(&text::decode(&bytes)?)?));
    Ok(keys.map_err(ProviderError::KeysFile)?.usable())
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
