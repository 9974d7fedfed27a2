//! Sends a request and reads the body of a successful answer, up to a limit.

use ombre_trust::cause;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use tokio::task::JoinError;

use crate::terminal::is_invisible;

/// The characters of an excerpt.
const EXCERPT: usize = 300;

/// Why there is no body.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// There was no answer, or it broke off or came too late.
    #[error("no response: {}", cause(.0))]
    Http(#[source] reqwest::Error),
    /// The answer is no success.
    #[error("unexpected status {0}")]
    Status(StatusCode),
    /// The body is too large.
    #[error("the response is larger than {0} bytes")]
    Large(usize),
    /// The body ends too early.
    #[error("the response ends in the middle of a line")]
    Cut,
    /// The thread that parses the body has ended.
    #[error("the response cannot be parsed: {0}")]
    Parser(#[from] JoinError),
}

impl From<reqwest::Error> for BodyError {
    /// Removes the URL, which may contain a secret.
    fn from(error: reqwest::Error) -> Self {
        Self::Http(error.without_url())
    }
}

/// Sends a request. Only 2xx is a success: reqwest itself also accepts answers such as 304.
///
/// # Errors
/// When there is no answer, or another one.
pub async fn send(request: RequestBuilder) -> Result<Response, BodyError> {
    let response = request.send().await?;
    match response.status() {
        status if status.is_success() => Ok(response),
        status => Err(BodyError::Status(status)),
    }
}

/// The body of a successful answer from `url`.
///
/// # Errors
/// As [`send`] and [`body`].
pub async fn get(client: &Client, url: Url, limit: usize) -> Result<Vec<u8>, BodyError> {
    body(send(client.get(url)).await?, limit).await
}

/// The whole body, if it has at most `limit` bytes.
///
/// # Errors
/// When it is larger or breaks off.
pub async fn body(mut response: Response, limit: usize) -> Result<Vec<u8>, BodyError> {
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await? {
        if body.len() + part.len() > limit {
            return Err(BodyError::Large(limit));
        }
        body.extend_from_slice(&part);
    }
    Ok(body)
}

/// The beginning of a body as one line of text, for messages. A body that breaks off gives what has arrived.
pub async fn excerpt(mut response: Response) -> String {
    let mut body = Vec::new();
    while body.len() < 4 * EXCERPT
        && let Ok(Some(part)) = response.chunk().await
    {
        body.extend_from_slice(&part);
    }
    excerpt_of(&body)
}

/// The same for a body that has been read.
pub fn excerpt_of(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let words = text.split(|it: char| it.is_whitespace() || is_invisible(it));
    let words: Vec<&str> = words.filter(|it| !it.is_empty()).take(EXCERPT).collect();
    words.join(" ").chars().take(EXCERPT).collect()
}
