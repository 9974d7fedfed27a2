//! Lets pages of any origin evaluate flags with a token of their own. The wildcard makes browsers withhold cookies and
//! client certificates, so a page gains nothing from its visitor. No other route allows another origin.

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// Answers preflights, adds the headers of CORS, and takes OFREP's `X-API-Key` for a bearer token.
pub(in crate::api) async fn allow_any_origin(mut request: Request, next: Next) -> Response {
    if !request.uri().path().starts_with("/ofrep/") {
        return next.run(request).await;
    }
    let origin = (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*");
    if request.method() == Method::OPTIONS {
        let allowed = [
            origin,
            (header::ACCESS_CONTROL_ALLOW_METHODS, "POST"),
            // The wildcard does not cover `authorization`.
            (header::ACCESS_CONTROL_ALLOW_HEADERS, "authorization, *"),
            (header::ACCESS_CONTROL_MAX_AGE, "7200"),
        ];
        return (StatusCode::NO_CONTENT, allowed).into_response();
    }
    if let Some(key) = request.headers_mut().remove("x-api-key")
        && let Ok(bearer) = HeaderValue::from_bytes(&[b"Bearer ", key.as_bytes()].concat())
    {
        request
            .headers_mut()
            .entry(header::AUTHORIZATION)
            .or_insert(bearer);
    }
    let allowed = [origin, (header::ACCESS_CONTROL_EXPOSE_HEADERS, "etag")];
    (allowed, next.run(request).await).into_response()
}
