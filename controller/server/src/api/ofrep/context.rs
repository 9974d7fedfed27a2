//! The evaluation context of OFREP, and its errors.

use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use ombre_experiments::evaluation::Subject;
use ombre_experiments::event_file::row::unit_text;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::api::body;
use crate::api::explain_request::{ExplainRequest, RequestError};

/// The body of an evaluation.
#[derive(Deserialize, ToSchema)]
pub(in crate::api) struct EvaluationRequest {
    /// `targetingKey` is the unit. `service` selects among services with the same feature. Audiences read `headers`, `url`,
    /// `address` and `claims`. Other attributes are ignored, and so are these where they mean something else.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    context: Value,
}

#[derive(Default, Deserialize)]
#[serde(
    default,
    rename_all = "camelCase",
    expecting = "an object with `targetingKey`"
)]
struct Attributes {
    targeting_key: Value,
    service: Value,
    headers: Value,
    url: Value,
    address: Value,
    claims: Value,
}

/// A valid context.
pub(super) struct Context {
    pub(super) subject: Subject,
    pub(super) service: Option<String>,
}

/// Why there is no value.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(in crate::api) struct FlagError {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    error_code: FlagErrorCode,
    error_details: String,
    #[serde(skip)]
    status: StatusCode,
}

/// OpenFeature's error codes.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum FlagErrorCode {
    ParseError,
    TargetingKeyMissing,
    InvalidContext,
    FlagNotFound,
    General,
}

impl Context {
    pub(super) fn read(body: Result<Bytes, BytesRejection>) -> Result<Self, FlagError> {
        use FlagErrorCode::{InvalidContext, ParseError};
        let request = body::json::<EvaluationRequest>(body, "an evaluation request");
        let request = request.map_err(|error| FlagError {
            status: StatusCode::from_u16(error.status()).unwrap_or(StatusCode::BAD_REQUEST),
            ..FlagError::new(ParseError, error.detail())
        })?;
        let attributes = serde_json::from_value::<Option<Attributes>>(request.context);
        let attributes = attributes.map_err(|error| {
            FlagError::new(InvalidContext, format!("the context is not valid: {error}"))
        })?;
        let mut attributes = attributes.unwrap_or_default();
        let key = Some(attributes.targeting_key.take()).filter(|key| !key.is_null() && key != "");
        let invalid = || {
            FlagError::new(
                InvalidContext,
                "`targetingKey` must be a string of 1 to 256 bytes",
            )
        };
        let unit = key
            .map(|key| unit_text(key).ok_or_else(invalid))
            .transpose()?;
        let service = attributes.service.as_str().map(str::to_owned);
        let subject = attributes
            .subject(unit)
            .map_err(|error| FlagError::new(InvalidContext, error.to_string()))?;
        Ok(Self { subject, service })
    }
}

impl Attributes {
    /// An application's own `url` or `address` may be anything, so each counts only if a request could have it.
    fn subject(self, unit: Option<String>) -> Result<Subject, RequestError> {
        let url = self.url.as_str().filter(|url| is_request(url, &[]));
        let headers = self.headers.as_object().into_iter().flatten();
        let headers =
            headers.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        let mut request = ExplainRequest {
            headers: headers
                .filter(|header| is_request("/", std::slice::from_ref(header)))
                .collect(),
            address: self.address.as_str().map(str::to_owned),
            claims: self.claims.as_object().cloned(),
            ..ExplainRequest::new("GET", url.unwrap_or("/"), &[])?
        };
        if request.client().is_err() {
            request.address = None;
        }
        let (headers, client) = (request.question()?.encoded(), request.client()?);
        Ok(Subject {
            unit,
            headers,
            client,
        })
    }
}

impl FlagError {
    pub(super) fn new(error_code: FlagErrorCode, details: impl Into<String>) -> Self {
        Self {
            key: None,
            error_code,
            error_details: details.into(),
            status: match error_code {
                FlagErrorCode::FlagNotFound => StatusCode::NOT_FOUND,
                FlagErrorCode::General => StatusCode::INTERNAL_SERVER_ERROR,
                _ => StatusCode::BAD_REQUEST,
            },
        }
    }

    /// The same for one flag.
    pub(super) fn of(self, key: &str) -> Self {
        let key = Some(key.to_owned());
        Self { key, ..self }
    }
}

impl IntoResponse for FlagError {
    fn into_response(self) -> Response {
        (self.status, Json(self)).into_response()
    }
}

fn is_request(url: &str, headers: &[(String, String)]) -> bool {
    ExplainRequest::new("GET", url, &[]).is_ok_and(|plain| {
        ExplainRequest {
            headers: headers.to_vec(),
            ..plain
        }
        .question()
        .is_ok()
    })
}
