//! URLs for logs and the API, without their secrets.

use std::net::IpAddr;

use reqwest::Url;

/// The URL without user, password, query and fragment, each of which may be a secret.
pub fn shown(url: &Url) -> String {
    let mut url = url.clone();
    // These fail only for URLs without a host.
    let _ = url.set_password(None);
    let _ = url.set_username("");
    url.set_query(None);
    url.set_fragment(None);
    url.to_string()
}

/// Scheme, host and port. The path of a webhook is often the secret that allows posting to it.
pub fn origin(url: &Url) -> String {
    let (scheme, host) = (url.scheme(), url.host_str().unwrap_or_default());
    match url.port() {
        Some(port) => format!("{scheme}://{host}:{port}"),
        None => format!("{scheme}://{host}"),
    }
}

/// Whether the address stays on this machine.
pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_removed() {
        for (address, path_shown, only_origin) in [
            (
                "https://hooks.slack.com/services/T0/B0/secret",
                "https://hooks.slack.com/services/T0/B0/secret",
                "https://hooks.slack.com",
            ),
            (
                "http://ann:secret@[::1]:9901/stats?token=secret#secret",
                "http://[::1]:9901/stats",
                "http://[::1]:9901",
            ),
            ("ftp://ann@host/x", "ftp://host/x", "ftp://host"),
            (
                "mailto:ann@example.com",
                "mailto:ann@example.com",
                "mailto://",
            ),
        ] {
            let url: Url = address.parse().unwrap();
            assert_eq!(shown(&url), path_shown, "{address}");
            assert_eq!(origin(&url), only_origin, "{address}");
        }
    }
}
