//! The endpoints and keys of the provider, fetched when they are needed.

use std::sync::Arc;
use std::time::Duration;

use ombre_runtime::http_clients::body;
use reqwest::{Client, RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use tracing::warn;

use super::error::ProviderError;
use super::jwt::{Jwk, KeySet};
use super::settings::secure_url;

/// A key that the provider has withdrawn is refused after this time.
const FRESH: Duration = Duration::from_secs(600);
/// While the provider does not answer, its last keys hold this long.
const OLDEST: Duration = Duration::from_secs(24 * 3600);
/// The least time between two fetches: anybody can send a JWT with an unknown key.
const PAUSE: Duration = Duration::from_secs(10);
pub(super) const LARGEST_ANSWER: usize = 1 << 20;

type Fetched = Result<Arc<Provider>, Arc<ProviderError>>;

/// What the provider publishes.
pub(super) struct Provider {
    /// An issuer of tokens for pipelines has none.
    pub(super) sign_in: Option<Endpoints>,
    pub(super) keys: Vec<Jwk>,
    fetched: Instant,
}

/// Where people sign in.
pub(super) struct Endpoints {
    pub(super) authorization: Url,
    pub(super) token: Url,
    pub(super) userinfo: Option<Url>,
    pub(super) client_auth: ClientAuth,
}

/// How the token endpoint takes the client's secret.
#[derive(Clone, Copy)]
pub(super) enum ClientAuth {
    Basic,
    Post,
}

/// Fetches and remembers what one issuer publishes.
pub(super) struct Discovery {
    client: Client,
    issuer: String,
    fetching: Mutex<()>,
    last: watch::Sender<Option<LastFetch>>,
}

#[derive(Clone)]
struct LastFetch {
    at: Instant,
    result: Fetched,
}

#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    jwks_uri: String,
}

impl Discovery {
    pub(super) fn new(client: Client, issuer: &str) -> Self {
        Self {
            client,
            issuer: issuer.to_owned(),
            fetching: Mutex::default(),
            last: watch::Sender::default(),
        }
    }

    /// The provider, fetched again if it lacks this key.
    pub(super) async fn provider(&self, key: Option<&str>) -> Fetched {
        let last = || self.last.borrow().clone();
        let current = || last().filter(|last| last.is_current(key));
        if let Some(current) = current() {
            return current.result;
        }
        let _fetching = self.fetching.lock().await;
        if let Some(current) = current() {
            return current.result;
        }
        let result = self.discover().await.map(Arc::new).or_else(|error| {
            warn!(issuer = self.issuer, %error, "the OIDC provider cannot be used");
            last()
                .and_then(|last| last.result.ok())
                .filter(|provider| provider.fetched.elapsed() < OLDEST)
                .ok_or_else(|| Arc::new(error))
        });
        self.last.send_replace(Some(LastFetch {
            at: Instant::now(),
            result: result.clone(),
        }));
        result
    }

    async fn discover(&self) -> Result<Provider, ProviderError> {
        let issuer = self.issuer.as_str();
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let found: Configuration = fetch(self.client.get(url)).await?;
        if found.issuer != issuer {
            return Err(ProviderError::OtherIssuer(found.issuer));
        }
        let keys = secure_url(&found.jwks_uri).ok_or(ProviderError::Insecure)?;
        let keys: KeySet = fetch(self.client.get(keys)).await?;
        Ok(Provider {
            sign_in: found.endpoints(),
            keys: keys.usable(),
            fetched: Instant::now(),
        })
    }
}

impl Configuration {
    fn endpoints(&self) -> Option<Endpoints> {
        let methods = &self.token_endpoint_auth_methods_supported;
        let offers = |method: &str| methods.iter().flatten().any(|it| it == method);
        Some(Endpoints {
            authorization: secure_url(self.authorization_endpoint.as_ref()?)?,
            token: secure_url(self.token_endpoint.as_ref()?)?,
            userinfo: self.userinfo_endpoint.as_deref().and_then(secure_url),
            client_auth: match offers("client_secret_post") && !offers("client_secret_basic") {
                true => ClientAuth::Post,
                false => ClientAuth::Basic,
            },
        })
    }
}

impl LastFetch {
    fn is_current(&self, key: Option<&str>) -> bool {
        let has_key = self
            .result
            .as_ref()
            .is_ok_and(|provider| provider.keys.iter().any(|it| it.is_named(key)));
        self.at.elapsed() < if has_key { FRESH } else { PAUSE }
    }
}

/// The JSON that the provider answers.
pub(super) async fn fetch<T: DeserializeOwned>(
    request: RequestBuilder,
) -> Result<T, ProviderError> {
    let answer = body::body(body::send(request).await?, LARGEST_ANSWER).await?;
    serde_json::from_slice(&answer).map_err(|_| ProviderError::Malformed)
}

#[cfg(test)]
mod tests {
    use axum::{Json, Router};
    use ombre_runtime::http_clients::Clients;
    use serde_json::{Value, json};

    use super::*;

    fn let_pass(time: Duration, discovery: &Discovery) {
        discovery.last.send_modify(|last| {
            let Some(last) = last else { return };
            last.at -= time;
            if let Ok(provider) = &mut last.result {
                Arc::get_mut(provider).unwrap().fetched -= time;
            }
        });
    }

    #[tokio::test]
    async fn keys_follow_the_provider_and_outlast_it_by_a_day() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (publish, answer) = watch::channel(Value::Null);
        let router =
            Router::new().fallback(move || std::future::ready(Json(answer.borrow().clone())));
        tokio::spawn(axum::serve(listener, router).into_future());
        let discovery = Discovery::new(Clients::new(None).unwrap().direct(FRESH).unwrap(), &url);
        for (name, later, published, asked, is_known) in [
            ("first key", Duration::ZERO, Some("a"), "a", true),
            ("new key", PAUSE, Some("b"), "b", true),
            ("just withdrawn", PAUSE, Some("c"), "b", true),
            ("withdrawn", FRESH, Some("c"), "b", false),
            ("provider is away", FRESH, None, "c", true),
            ("away for a day", OLDEST, None, "c", false),
            ("back", PAUSE, Some("c"), "c", true),
        ] {
            let keys = published.map(|kid| json!([{ "kid": kid, "kty": "EC" }]));
            publish.send_replace(json!({ "issuer": url, "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": url, "keys": keys }));
            let_pass(later, &discovery);
            let found = discovery.provider(Some(asked)).await;
            let found = found.is_ok_and(|it| it.keys.iter().any(|key| key.is_named(Some(asked))));
            assert_eq!(found, is_known, "{name}");
        }
    }
}
