//! The client of Prometheus' query API, for statistics and guardrails alike. Callers parse the answers.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ombre_language::text;
use ombre_runtime::http_clients::Clients;
use ombre_runtime::http_clients::body::BodyError;
use reqwest::header::{AUTHORIZATION, HeaderName, HeaderValue};
use reqwest::{Client, RequestBuilder, Response, Url};

/// The timeout of a query.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// What the store wants to see, each in a file that is read for every question, so that it can be changed.
#[derive(Clone, Debug, Default)]
pub struct StoreFiles {
    /// A bearer token.
    pub token: Option<PathBuf>,
    /// `user:password`.
    pub password: Option<PathBuf>,
    /// Headers, one a line, like `X-Scope-OrgID: shop`.
    pub headers: Option<PathBuf>,
}

/// A Prometheus, or another store with its query API.
#[derive(Clone, Debug)]
pub(super) struct Prometheus {
    client: Client,
    url: Url,
    files: StoreFiles,
}

/// Why a query got no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("`{0}` cannot be read: {1}")]
    File(String, #[source] io::Error),
    #[error("`{0}` has a line that is not a header: write `Name: value`")]
    Header(String),
    #[error("the token in `{0}` has a control character: remove it")]
    Token(String),
    #[error(transparent)]
    Transport(#[from] BodyError),
}

impl Prometheus {
    pub(super) fn new(clients: &Clients, mut url: Url, files: StoreFiles) -> reqwest::Result<Self> {
        let path = format!("{}/api/v1/query", url.path().trim_end_matches('/'));
        url.set_path(&path);
        Ok(Self {
            client: clients.direct(TIME_LIMIT)?,
            url,
            files,
        })
    }

    /// Sends an instant query.
    pub(super) async fn query(&self, query: &str) -> Result<Response, RequestError> {
        let mut form = self.url.clone();
        form.query_pairs_mut().clear().append_pair("query", query);
        let post = self
            .client
            .post(self.url.clone())
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.query().unwrap_or_default().to_owned());
        let response = self.signed(post).await?.send().await;
        Ok(response.map_err(BodyError::from)?)
    }

    async fn signed(&self, mut request: RequestBuilder) -> Result<RequestBuilder, RequestError> {
        let StoreFiles {
            token,
            password,
            headers,
        } = &self.files;
        if let Some(path) = token {
            let token = read(path, text::token).await?;
            request = match secret(&format!("Bearer {token}")) {
                Some(value) => request.header(AUTHORIZATION, value),
                None => return Err(RequestError::Token(path.display().to_string())),
            };
        }
        if let Some(path) = password {
            let both = read(path, text::password).await?;
            let both = text::trim(&both);
            let (user, password) = both.split_once(':').unwrap_or((both, ""));
            request = request.basic_auth(user, Some(password));
        }
        if let Some(path) = headers {
            for line in text::tokens(&read(path, text::decode).await?) {
                let header = header(line);
                let header = header.ok_or_else(|| RequestError::Header(path.display().to_string()));
                let (name, value) = header?;
                request = request.header(name, value);
            }
        }
        Ok(request)
    }
}

/// Whether a warning of the store means that values may be missing. Prometheus 2 and Thanos put hints on the query there too.
pub(super) fn is_about_data(warning: &str) -> bool {
    !warning.trim_start().starts_with("PromQL info:")
}

async fn read<E: Into<io::Error>>(
    path: &Path,
    decode: fn(&[u8]) -> Result<String, E>,
) -> Result<String, RequestError> {
    let bytes = tokio::fs::read(path).await;
    let text = bytes.and_then(|bytes| decode(&bytes).map_err(Into::into));
    text.map_err(|error| RequestError::File(path.display().to_string(), error))
}

fn header(line: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_once(':')?;
    Some((name.trim().parse().ok()?, secret(value.trim())?))
}

/// A header value that no log shows. It need not be ASCII.
fn secret(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(text.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}
