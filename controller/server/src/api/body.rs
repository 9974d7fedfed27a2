//! Reads JSON bodies.

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use serde::de::DeserializeOwned;

use super::errors::ApiError;

/// The largest body that is accepted, in bytes.
pub const LIMIT: usize = 1 << 20;

/// Reads a body that has to be `what`, for the error message.
pub(super) fn json<T: DeserializeOwned>(
    body: Result<Bytes, BytesRejection>,
    what: &str,
) -> Result<T, ApiError> {
    serde_json::from_slice(&bytes(body)?)
        .map_err(|error| ApiError::bad_request(format!("the body is not {what}: {error}")))
}

/// Reads a body of any kind.
pub(super) fn bytes(body: Result<Bytes, BytesRejection>) -> Result<Bytes, ApiError> {
    body.map_err(|error| unreadable(&error))
}

fn unreadable(error: &BytesRejection) -> ApiError {
    let status = error.status();
    let detail = match status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            format!("the body is larger than {LIMIT} bytes; split the request")
        }
        _ => format!("the body cannot be read: {error}"),
    };
    ApiError::new(status, detail)
}
