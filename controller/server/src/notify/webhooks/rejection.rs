//! Why a webhook did not accept a request, and when to try again.

use std::time::{Duration, SystemTime};

use ombre_runtime::http_clients::body::{BodyError, excerpt};
use reqwest::header::RETRY_AFTER;
use reqwest::{RequestBuilder, StatusCode};

/// Later events wait behind the one that is retried, so a receiver may not ask for more.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

pub(super) struct Rejection {
    pub(super) error: BodyError,
    /// The beginning of an answer. Slack names the problem here, such as `channel_is_archived`.
    pub(super) text: Option<String>,
    pub(super) retry_after: Duration,
}

pub(super) async fn send(request: RequestBuilder) -> Result<(), Rejection> {
    let response = request.send().await.map_err(|error| Rejection {
        error: error.into(),
        text: None,
        retry_after: Duration::ZERO,
    })?;
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let header = response.headers().get(RETRY_AFTER);
    let retry_after = header.and_then(|it| wait(it.to_str().ok()?, SystemTime::now()));
    Err(Rejection {
        error: BodyError::Status(status),
        text: Some(excerpt(response).await),
        retry_after: retry_after.unwrap_or_default(),
    })
}

impl Rejection {
    /// Whether the status says that the same request will fail again.
    pub(super) fn is_lasting(&self) -> bool {
        let passing = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
        matches!(&self.error, BodyError::Status(status) if status.is_client_error() && !passing.contains(status))
    }
}

/// The value of `Retry-After`: seconds, or a date.
fn wait(value: &str, now: SystemTime) -> Option<Duration> {
    let until = || {
        httpdate::parse_http_date(value)
            .ok()?
            .duration_since(now)
            .ok()
    };
    let wait = value.parse().ok().map(Duration::from_secs).or_else(until)?;
    Some(wait.min(LONGEST_WAIT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (value, expected) in [
            ("30", Some(30)),
            ("18446744073709551615", Some(300)),
            ("Thu, 01 Jan 1970 00:01:00 GMT", Some(60)),
            ("soon", None),
        ] {
            let found = wait(value, SystemTime::UNIX_EPOCH);
            assert_eq!(found, expected.map(Duration::from_secs), "{value}");
        }
    }
}
