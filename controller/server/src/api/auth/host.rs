//! Protects a loopback address from web pages. A page cannot reach it under a host name of its own (DNS rebinding),
//! because such names are refused.

use std::net::IpAddr;

use axum::http::{HeaderMap, StatusCode, header};

use crate::api::errors::ApiError;

/// Refuses requests for host names that somebody else could own. Only for an address that serves this machine alone:
/// one for other machines has host names that are not known here.
pub(in crate::api) fn check(
    headers: &HeaderMap,
    console_origin: Option<&str>,
) -> Result<(), ApiError> {
    let host = headers.get(header::HOST);
    let host = host.map_or("localhost", |host| host.to_str().unwrap_or("."));
    let console = console_origin.and_then(|origin| origin.split_once("://"));
    if is_local(host) || console.is_some_and(|(_, own)| own.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    let detail = "this address serves only its own machine; use `localhost`, an IP address or a name without a dot, or name a proxy with --console-url";
    Err(ApiError::new(StatusCode::MISDIRECTED_REQUEST, detail))
}

/// Whether the host is an IP address or a name without a dot, with or without a port. A name
/// without a dot cannot be registered, and Envoy sends the names of its clusters.
fn is_local(host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    name.parse::<IpAddr>().is_ok() || !name.contains('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registrable_host_names_are_not_local() {
        for (host, expected) in [
            ("localhost:8600", true),
            ("127.0.0.1:8600", true),
            ("[::1]:8600", true),
            ("[::1]", true),
            ("ombre", true),
            ("", true),
            ("evil.example", false),
            ("evil.example:8600", false),
            ("127.0.0.1.evil.example", false),
            ("[evil.example]", false),
        ] {
            assert_eq!(is_local(host), expected, "{host}");
        }
    }
}
