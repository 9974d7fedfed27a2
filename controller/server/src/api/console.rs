//! The files of the console, built from `controller/console/` and embedded here. They contain no data, and need no proof.

use axum::extract::Path;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};

use super::errors::{ApiError, NotFound};

/// No inline script, no request to anywhere else, and no frame in which another page could have a button clicked.
const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; object-src 'none'";

const PAGE: &str = include_str!("../../../console/dist/index.html");
const SCRIPT: &str = include_str!("../../../console/dist/console/index.js");
const STYLE: &str = include_str!("../../../console/dist/console/index.css");
const ICON: &str = include_str!("../../../console/dist/console/icon.svg");

/// `GET /`.
#[utoipa::path(get, path = "/", operation_id = "console", tag = "console",
    responses((status = 200, description = "serves the web console", body = String, content_type = "text/html")))]
pub(super) async fn page() -> Response {
    serve("text/html; charset=utf-8", PAGE)
}

/// `GET /console/{file}`.
#[utoipa::path(get, path = "/console/{file}", operation_id = "console_file", tag = "console",
    params(("file" = String, Path, description = "the file name")),
    responses((status = 200, description = "serves a script, stylesheet or icon of the web console"), NotFound))]
pub(super) async fn file(Path(name): Path<String>) -> Response {
    match name.as_str() {
        "index.js" => serve("text/javascript; charset=utf-8", SCRIPT),
        "index.css" => serve("text/css; charset=utf-8", STYLE),
        "icon.svg" => serve("image/svg+xml", ICON),
        _ => ApiError::no_route().into_response(),
    }
}

/// Forbids caches to keep an answer. A proxy knows that by itself for a request with a token, but not for one with a cookie.
pub(super) async fn forbid_caching(mut response: Response) -> Response {
    let entry = response.headers_mut().entry(header::CACHE_CONTROL);
    entry.or_insert(HeaderValue::from_static("no-store"));
    response
}

fn serve(kind: &'static str, text: &'static str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, browsers may send `Origin: null`, which the guard refuses.
        (header::REFERRER_POLICY, "same-origin"),
    ];
    (headers, text).into_response()
}
