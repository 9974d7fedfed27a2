//! The errors of the API: one type, and one shape (RFC 9457).

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use ombre_access::AccessError;
use ombre_access::oidc::OidcError;
use ombre_api::error::ErrorCode;
use ombre_api::schemas;
use ombre_delivery::policies::publish::{OverridesError, RecoverError};
use ombre_engine::CommandError;
use ombre_language::problem::{Problem, Problems};
use ombre_runtime::store::access::StoreUnavailable;
use serde::Serialize;
use tokio::task::JoinError;
use utoipa::{IntoResponses, ToSchema};

/// An answer that is an error.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = Error)]
pub(crate) struct ApiError {
    #[serde(skip)]
    http: StatusCode,
    /// The kind of the error, for programs.
    code: ErrorCode,
    /// The status in words.
    title: &'static str,
    /// The status.
    status: u16,
    /// What is wrong, and what to do.
    detail: String,
    /// Each problem with its place, if there are several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<schemas::Problem>, required = false)]
    problems: Vec<Problem>,
}

impl ApiError {
    /// An error with one sentence that says what to do.
    pub(crate) fn new(code: StatusCode, detail: impl Into<String>) -> Self {
        Self {
            http: code,
            code: ErrorCode::of_status(code.as_u16()),
            title: code.canonical_reason().unwrap_or("error"),
            status: code.as_u16(),
            detail: detail.into(),
            problems: Vec::new(),
        }
    }

    /// The request is not valid.
    pub(crate) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    /// The request is not valid in these places.
    pub(crate) fn invalid(detail: impl Into<String>, problems: &Problems) -> Self {
        Self {
            problems: problems.iter().cloned().collect(),
            ..Self::bad_request(detail)
        }
    }

    /// The request does not prove who asks.
    pub(super) fn unauthorized(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, detail)
    }

    /// The principal may not do this.
    pub(crate) fn forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, detail)
    }

    /// What the request names does not exist.
    pub(super) fn not_found(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, detail)
    }

    /// There is no route with this path.
    pub(crate) fn no_route() -> Self {
        Self::not_found("no such endpoint")
    }

    /// The same with a more specific code.
    #[must_use]
    pub(crate) fn with_code(self, code: ErrorCode) -> Self {
        Self { code, ..self }
    }

    /// The status code.
    pub(crate) const fn status(&self) -> u16 {
        self.status
    }

    /// What is wrong, and what to do.
    pub(crate) fn detail(&self) -> &str {
        &self.detail
    }

    /// Something is not available now. The client may try again.
    pub(crate) fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }

    /// There has been no valid policy yet.
    pub(crate) fn no_policy() -> Self {
        Self::new(
            StatusCode::CONFLICT,
            "there is no valid policy yet; see /v1/status for the reason",
        )
        .with_code(ErrorCode::NoPolicy)
    }

    /// An unexpected failure. Its cause is logged, not answered.
    pub(crate) fn internal(error: &(dyn std::error::Error + 'static)) -> Self {
        tracing::error!(error, "request failed unexpectedly");
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error; see the controller's log",
        )
    }
}

impl From<JoinError> for ApiError {
    fn from(error: JoinError) -> Self {
        Self::internal(&error)
    }
}

impl From<getrandom::Error> for ApiError {
    fn from(error: getrandom::Error) -> Self {
        Self::internal(&error)
    }
}

impl From<AccessError> for ApiError {
    fn from(error: AccessError) -> Self {
        Self::unauthorized(error.to_string())
    }
}

impl From<OidcError> for ApiError {
    fn from(error: OidcError) -> Self {
        match error {
            OidcError::Invalid(_)
            | OidcError::Code
            | OidcError::NoGroupsClaim(_)
            | OidcError::TooManyGroups(_)
            | OidcError::Unverified(_) => Self::unauthorized(error.to_string()),
            OidcError::Provider(_) | OidcError::Secret(_) => Self::unavailable(error.to_string()),
        }
    }
}

impl From<StoreUnavailable> for ApiError {
    fn from(error: StoreUnavailable) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> Self {
        let status = match error {
            CommandError::NoRelease(_) => StatusCode::NOT_FOUND,
            CommandError::Refused(_)
            | CommandError::PeerRefused(..)
            | CommandError::Unrouted(_)
            | CommandError::Returning(_)
            | CommandError::Repeated(_) => StatusCode::CONFLICT,
            CommandError::Store(_) | CommandError::Stopped => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

impl From<OverridesError> for ApiError {
    fn from(error: OverridesError) -> Self {
        match &error {
            OverridesError::NoPolicy => Self::no_policy(),
            OverridesError::Invalid(problems) => Self::invalid(error.to_string(), problems),
            OverridesError::Store(_) => Self::unavailable(error.to_string()),
        }
    }
}

impl From<RecoverError> for ApiError {
    fn from(error: RecoverError) -> Self {
        match error {
            RecoverError::NoPolicy => Self::no_policy(),
            RecoverError::TooLarge => Self::bad_request(error.to_string()),
            RecoverError::Store(_) => Self::unavailable(error.to_string()),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let kind = [(header::CONTENT_TYPE, "application/problem+json")];
        let proof = [(header::WWW_AUTHENTICATE, "Bearer")];
        let proof = (self.http == StatusCode::UNAUTHORIZED).then_some(proof);
        (self.http, kind, proof, Json(self)).into_response()
    }
}

/// Declares an error in the OpenAPI document.
macro_rules! documented {
    ($($(#[$doc:meta])* $name:ident = $status:literal;)+) => {
        $(
            $(#[$doc])*
            #[derive(IntoResponses)]
            #[response(status = $status, content_type = "application/problem+json")]
            #[expect(dead_code, reason = "used only in the OpenAPI document")]
            pub(super) struct $name(ApiError);
        )+
    };
}

documented! {
    /// The request is not valid.
    Invalid = 400;
    /// A token or a client certificate is needed, or this one is not valid.
    Unauthorized = 401;
    /// The principal does not have the role that is needed, or not for this service; or a page of another origin asks.
    Forbidden = 403;
    /// There is no such thing.
    NotFound = 404;
    /// Not possible now: there is no policy yet, or the release refuses the command.
    Conflict = 409;
    /// The body is larger than 1 MiB.
    TooLarge = 413;
    /// The body is not `application/json`.
    UnsupportedType = 415;
    /// Not available now; try again.
    Unavailable = 503;
    /// The sync log is full: trying again does not help.
    Full = 507;
}
