//! Refuses changes that a web page of somebody else sends. A browser lets any page send a form or a text to any
//! address, and adds the proofs that it has for that address, such as a client certificate.

use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use ombre_plan::outcomes::Report;

use crate::api::errors::ApiError;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// JSON, and the other formats of events. A page needs a preflight for each.
const DATA: [&str; 7] = [
    "application/json",
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/csv",
    "text/csv",
    "text/tab-separated-values",
];

/// Checks the headers of a request that may change something.
pub(in crate::api) fn check(
    headers: &HeaderMap,
    console_origin: Option<&str>,
) -> Result<(), ApiError> {
    let host = headers.get(header::HOST).map(HeaderValue::as_bytes);
    let is_own = |origin: &HeaderValue| {
        // A proxy may send another `Host` than the browser did.
        if console_origin.is_some_and(|console| origin == console) {
            return true;
        }
        let origin = origin.as_bytes();
        let origin = origin
            .strip_prefix(b"http://")
            .or_else(|| origin.strip_prefix(b"https://"));
        origin.is_some() && origin == host
    };
    let foreign_origin = !headers.get_all(header::ORIGIN).iter().all(is_own);
    let foreign_site = !headers
        .get_all(SEC_FETCH_SITE)
        .iter()
        .all(|site| site == "same-origin" || site == "none");
    if foreign_origin || foreign_site {
        let detail = "cross-origin write requests are not allowed";
        return Err(ApiError::forbidden(detail));
    }
    // Pages may send forms and texts without asking, but neither JSON nor a report.
    let kind = headers.get(header::CONTENT_TYPE);
    if !kind.is_some_and(|kind| is_data(kind) || kind == Report::MEDIA_TYPE) {
        let detail = "send the body as JSON, with `Content-Type: application/json`";
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail));
    }
    Ok(())
}

/// Whether the type is one of [`DATA`], whatever its parameters are.
fn is_data(kind: &HeaderValue) -> bool {
    let kind = kind.to_str().unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default();
    DATA.iter()
        .any(|known| kind.trim().eq_ignore_ascii_case(known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_other_origins_change_nothing() {
        const JSON: (&str, &str) = ("content-type", "application/json");
        let (forbidden, unsupported) = (Some(403), Some(415));
        for (name, sent, expected) in [
            ("program", &[JSON][..], None),
            (
                "with a charset",
                &[("content-type", "Application/JSON; charset=utf-8")],
                None,
            ),
            (
                "form",
                &[("content-type", "application/x-www-form-urlencoded")],
                unsupported,
            ),
            ("text", &[("content-type", "text/plain")], unsupported),
            (
                "JSON as a parameter",
                &[("content-type", "text/plain; application/json")],
                unsupported,
            ),
            ("no type", &[], unsupported),
            (
                "own page",
                &[
                    JSON,
                    ("origin", "http://localhost:8600"),
                    ("sec-fetch-site", "same-origin"),
                ],
                None,
            ),
            (
                "typed by a person",
                &[JSON, ("sec-fetch-site", "none")],
                None,
            ),
            (
                "foreign origin",
                &[JSON, ("origin", "https://evil.example")],
                forbidden,
            ),
            (
                "other port",
                &[JSON, ("origin", "http://localhost:3000")],
                forbidden,
            ),
            (
                "longer host",
                &[JSON, ("origin", "http://localhost:86001")],
                forbidden,
            ),
            (
                "console behind a proxy",
                &[JSON, ("origin", "https://ops.example")],
                None,
            ),
            (
                "its host without TLS",
                &[JSON, ("origin", "http://ops.example")],
                forbidden,
            ),
            ("no origin", &[JSON, ("origin", "null")], forbidden),
            (
                "own and foreign origin",
                &[
                    JSON,
                    ("origin", "http://localhost:8600"),
                    ("origin", "null"),
                ],
                forbidden,
            ),
            (
                "foreign site",
                &[JSON, ("sec-fetch-site", "cross-site")],
                forbidden,
            ),
            (
                "other port of the site",
                &[JSON, ("sec-fetch-site", "same-site")],
                forbidden,
            ),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, HeaderValue::from_static("localhost:8600"));
            for (name, value) in sent {
                headers.append(*name, HeaderValue::from_static(value));
            }
            let refused = check(&headers, Some("https://ops.example"))
                .err()
                .map(|error| error.status());
            assert_eq!(refused, expected, "{name}");
        }
    }
}
