//! The evaluation context of OFREP, and its errors.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::api::body;
use crate::api::explain_request::{ExplainRequest, RequestError};
use crate::experiments::evaluation::Subject;
use crate::experiments::events::unit_text;

/// The body of an evaluation.
#[derive(Deserialize, ToSchema)]
pub(in crate::api) struct EvaluationRequest {
    /// `targetingKey` is the unit. `service` selects among services with the same feature. Audiences read `headers`, `url`,
    /// `address` and `claims`. Other attributes are ignored.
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
    service: Option<String>,
    headers: BTreeMap<String, String>,
    url: Option<String>,
    address: Option<String>,
    claims: Option<Map<String, Value>>,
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
        use FlagErrorCode::{InvalidContext, ParseError, TargetingKeyMissing};
        let request = body::json::<EvaluationRequest>(body, "an evaluation request");
        let request = request.map_err(|error| FlagError::new(ParseError, error.detail()))?;
        let attributes = serde_json::from_value::<Option<Attributes>>(request.context);
        let attributes = attributes.map_err(|error| {
            FlagError::new(InvalidContext, format!("the context is not valid: {error}"))
        })?;
        let mut attributes = attributes.unwrap_or_default();
        if attributes.targeting_key.is_null() || attributes.targeting_key == "" {
            return Err(FlagError::new(
                TargetingKeyMissing,
                "set `targetingKey` to the id of the unit",
            ));
        }
        let unit = unit_text(attributes.targeting_key.take());
        let unit = unit.ok_or_else(|| {
            FlagError::new(
                InvalidContext,
                "`targetingKey` must be a text of 1 to 256 bytes",
            )
        })?;
        let service = attributes.service.take();
        let subject = attributes
            .subject(unit)
            .map_err(|error| FlagError::new(InvalidContext, error.to_string()))?;
        Ok(Self { subject, service })
    }
}

impl Attributes {
    fn subject(self, unit: String) -> Result<Subject, RequestError> {
        let request = ExplainRequest {
            headers: self.headers.into_iter().collect(),
            address: self.address,
            claims: self.claims,
            ..ExplainRequest::new("GET", self.url.as_deref().unwrap_or("/"), &[])?
        };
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
        let status = match self.error_code {
            FlagErrorCode::FlagNotFound => StatusCode::NOT_FOUND,
            FlagErrorCode::General => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::BAD_REQUEST,
        };
        (status, Json(self)).into_response()
    }
}
