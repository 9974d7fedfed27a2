//! `GET /v1/openapi.json`: the requests and answers of the API.

use std::sync::Arc;

use axum::{Extension, Json};
use ombre_api::schemas;
use utoipa::OpenApi as _;
use utoipa::openapi::OpenApi;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};

use super::errors::ApiError;

/// The name of the scheme for tokens.
pub(super) const TOKEN: &str = "token";
/// The name of the scheme for client certificates.
pub(super) const CERTIFICATE: &str = "certificate";

#[derive(utoipa::OpenApi)]
#[openapi(
    components(schemas(ApiError)),
    info(
        title = "ombre",
        description = "Gray release behind Envoy. Times are Unix milliseconds, or RFC 3339 where they are strings. Revisions are numbers that only rise. Errors are problem documents (RFC 9457)."
    )
)]
struct Head;

/// The document before any route is added.
pub(super) fn head() -> OpenApi {
    let mut document = Head::openapi();
    let components = document.components.get_or_insert_default();
    components.schemas.extend(schemas::all());
    components.add_security_scheme(
        TOKEN,
        SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)),
    );
    components.add_security_scheme(
        CERTIFICATE,
        SecurityScheme::MutualTls {
            description: None,
            deprecated: None,
            extensions: None,
        },
    );
    document
}

/// `GET /v1/openapi.json`.
#[utoipa::path(get, path = "/v1/openapi.json", operation_id = "openapi", tag = "health",
    responses((status = 200, description = "returns the OpenAPI 3.1 description of this API", body = Object)))]
pub(crate) async fn document(Extension(document): Extension<Arc<OpenApi>>) -> Json<OpenApi> {
    Json(OpenApi::clone(&document))
}

#[cfg(test)]
mod tests;
