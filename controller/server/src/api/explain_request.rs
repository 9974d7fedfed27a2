//! The request that is explained, as a person writes it.

use axum::http::uri::InvalidUri;
use axum::http::{HeaderName, HeaderValue, Method, Uri};
use ombre_language::explain::Question;
use ombre_language::policy::DEFAULT_PAYLOAD;
use ombre_plan::claims;
use ombre_plan::targeting::{KnownClient, client_address};
use ombre_release::duration::Moment;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// A request to explain.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExplainRequest {
    /// `GET` if absent.
    #[serde(default = "get")]
    pub method: String,
    /// A URL or only its path.
    pub url: String,
    /// In the order in which they would be sent.
    #[serde(default)]
    pub headers: Vec<(String, String)>,
    /// When the request was made, in Unix milliseconds: with the shares and overrides of that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub at: Option<Moment>,
    /// The client address that Envoy would trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The claims that Envoy would have verified: the payload of a JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub claims: Option<Map<String, Value>>,
    /// The `payload_in_metadata` of the provider that would have verified them. `payload` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// The cluster that Envoy's route leads to. It is needed when several services have `bind`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

/// Why a request is not valid.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The method is not valid.
    #[error("`{0}` is not an HTTP method, such as `GET`")]
    Method(String),
    /// The URL is not valid.
    #[error(
        "`{url}` is not a URL: {source}; expected a URL such as `http://shop.example.com/checkout` or `/checkout`"
    )]
    Url {
        /// The text that was given.
        url: String,
        /// Why it is not valid.
        source: InvalidUri,
    },
    /// The URL has no path.
    #[error(
        "`{0}` has no path; expected a URL such as `http://shop.example.com/checkout` or `/checkout`"
    )]
    NoPath(String),
    /// A header is not `name: value`.
    #[error("`{0}` is not a header; write `name: value`")]
    Header(String),
    /// A header name is not valid.
    #[error("`{0}` is not a valid header name")]
    HeaderName(String),
    /// A header value is not valid.
    #[error("the value of `{0}` has characters that are not allowed in a header")]
    HeaderValue(String),
    /// The client's address is not valid.
    #[error("`{0}` is not an IP address, such as `203.0.113.7` or `2001:db8::1`")]
    Address(String),
}

impl ExplainRequest {
    /// A request with headers of the form `name: value`.
    pub fn new(method: &str, url: &str, headers: &[String]) -> Result<Self, RequestError> {
        let headers = headers.iter().map(|header| {
            let (name, value) = header
                .split_once(':')
                .ok_or_else(|| RequestError::Header(header.clone()))?;
            Ok((name.trim().to_owned(), value.trim().to_owned()))
        });
        Ok(Self {
            method: method.to_owned(),
            url: url.to_owned(),
            headers: headers.collect::<Result<_, _>>()?,
            at: None,
            address: None,
            claims: None,
            payload: None,
            cluster: None,
        })
    }

    /// What Envoy would know of the client.
    pub fn client(&self) -> Result<KnownClient, RequestError> {
        let address = self.address.clone().unwrap_or_default();
        if self.address.is_some() && client_address(address.as_bytes()).is_none() {
            return Err(RequestError::Address(address));
        }
        let payload = self.payload.as_deref().unwrap_or(DEFAULT_PAYLOAD);
        let verified = self
            .claims
            .iter()
            .map(|it| (payload.to_owned(), Value::Object(it.clone())));
        let metadata = claims::from_json(&verified.collect());
        Ok(KnownClient { address, metadata })
    }

    /// The request as the policy sees it: the `Host` header becomes the authority, as in Envoy.
    pub fn question(&self) -> Result<Question, RequestError> {
        let method = Method::from_bytes(self.method.as_bytes())
            .map_err(|_| RequestError::Method(self.method.clone()))?;
        let uri: Uri = self.url.parse().map_err(|source| RequestError::Url {
            url: self.url.clone(),
            source,
        })?;
        let target = uri
            .path_and_query()
            .filter(|target| target.as_str().starts_with('/'))
            .ok_or_else(|| RequestError::NoPath(self.url.clone()))?;
        let mut authority = uri.authority().map_or("", |authority| authority.as_str());
        let mut headers = Vec::new();
        for (name, value) in &self.headers {
            HeaderName::from_bytes(name.as_bytes())
                .map_err(|_| RequestError::HeaderName(name.clone()))?;
            HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| RequestError::HeaderValue(name.clone()))?;
            // Envoy removes blanks around a value.
            let value = value.trim_matches([' ', '\t']);
            if name.eq_ignore_ascii_case("host") {
                authority = value;
            } else {
                headers.push((name.clone(), value.to_owned()));
            }
        }
        Ok(Question {
            method: method.to_string(),
            scheme: uri.scheme_str().unwrap_or("http").to_owned(),
            authority: authority.to_owned(),
            target: target.to_string(),
            headers,
        })
    }
}

fn get() -> String {
    "GET".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, url: &str, headers: &[(&str, &str)]) -> ExplainRequest {
        let headers = headers.iter();
        ExplainRequest {
            method: method.to_owned(),
            url: url.to_owned(),
            headers: headers
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            at: None,
            address: None,
            claims: None,
            payload: None,
            cluster: None,
        }
    }

    #[test]
    fn host_header_becomes_authority_and_values_are_trimmed() {
        let sent = [("X-User-Id", " 7\t"), ("Host", "a.example ")];
        let question = request("POST", "http://shop.example/cart?x=1", &sent).question();
        let expected = Question {
            method: "POST".to_owned(),
            scheme: "http".to_owned(),
            authority: "a.example".to_owned(),
            target: "/cart?x=1".to_owned(),
            headers: vec![("X-User-Id".to_owned(), "7".to_owned())],
        };
        assert_eq!(question.unwrap(), expected);
    }

    #[test]
    fn invalid_requests_are_rejected() {
        for (name, request, expected) in [
            (
                "method",
                request("G T", "/", &[]),
                "`G T` is not an HTTP method",
            ),
            ("url", request("GET", "http://a b/", &[]), "is not a URL"),
            (
                "no path",
                request("GET", "shop.example", &[]),
                "has no path",
            ),
            (
                "header name",
                request("GET", "/", &[("a b", "")]),
                "`a b` is not a valid header name",
            ),
            (
                "header value",
                request("GET", "/", &[("a", "x\ny")]),
                "the value of `a`",
            ),
        ] {
            let error = request.question().unwrap_err().to_string();
            assert!(error.contains(expected), "{name}: {error}");
        }
    }
}
