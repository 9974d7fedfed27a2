//! The OIDC token of a GitHub Actions job. It lasts a few minutes, and a job with `id-token: write` can ask for the next.

use std::time::Duration;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ombre_runtime::clock::wall;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::body::{BodyError, body, send};
use reqwest::Url;
use serde::Deserialize;

const AUDIENCE: &str = "ombre";
/// A token is renewed so many seconds before it expires, which covers clocks that differ.
const MARGIN_SECONDS: u64 = 60;
const TIME_LIMIT: Duration = Duration::from_secs(10);
const BACKOFF_MILLIS: [u64; 4] = [250, 500, 1000, 2000];
const LARGEST_ANSWER: usize = 64 << 10;

/// The job's token endpoint.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct GitHubActions {
    url: Url,
    bearer: String,
    audience: String,
}

/// What a client needs of a job's token. Only the controller verifies it.
#[derive(Deserialize)]
struct Claims {
    aud: String,
    exp: u64,
}

#[derive(Deserialize)]
struct Issued {
    value: String,
}

impl GitHubActions {
    pub(super) fn find(env: impl Fn(&'static str) -> Option<String>) -> Option<Self> {
        Some(Self {
            url: env("ACTIONS_ID_TOKEN_REQUEST_URL")?.parse().ok()?,
            bearer: env("ACTIONS_ID_TOKEN_REQUEST_TOKEN")?,
            audience: env("OMBRE_AUDIENCE").unwrap_or_else(|| AUDIENCE.to_owned()),
        })
    }

    /// The endpoint for the successors of a token that the job has requested itself. `None` if that is no JWT.
    pub(super) fn renewing(self, token: &str) -> Option<Self> {
        Some(Self {
            audience: claims(token)?.aud,
            ..self
        })
    }

    /// A new token, unless this one will do.
    pub(super) async fn renew(
        &self,
        token: &str,
        clients: &Clients,
    ) -> anyhow::Result<Option<String>> {
        let left = claims(token).map_or(0, |claims| {
            claims.exp.saturating_sub(wall().unix_millis() / 1000)
        });
        if left > MARGIN_SECONDS {
            return Ok(None);
        }
        let mut issued = self.request(clients).await;
        if left > 0 {
            return Ok(issued.ok());
        }
        for pause in BACKOFF_MILLIS {
            if !issued.as_ref().is_err_and(is_transient) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(pause)).await;
            issued = self.request(clients).await;
        }
        issued
            .map(Some)
            .context("GitHub Actions did not issue a token")
    }

    async fn request(&self, clients: &Clients) -> anyhow::Result<String> {
        let mut url = self.url.clone();
        url.query_pairs_mut()
            .append_pair("audience", &self.audience);
        let request = clients
            .builder()
            .timeout(TIME_LIMIT)
            .build()?
            .get(url)
            .bearer_auth(&self.bearer);
        let answer = body(send(request).await?, LARGEST_ANSWER).await?;
        let issued = serde_json::from_slice::<Issued>(&answer).ok();
        Ok(issued.context("its response has no `value`")?.value)
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(BodyError::Status(status)) => matches!(status.as_u16(), 408 | 429 | 500..),
        Some(BodyError::Http(_)) => true,
        _ => false,
    }
}

fn claims(token: &str) -> Option<Claims> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}
