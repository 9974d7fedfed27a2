//! URLs: for logs and the API without their secrets, and below an Envoy's admin address.

use std::net::IpAddr;

use reqwest::Url;

/// Pages of Envoy's admin interface that people paste in place of its address.
const ADMIN_PAGES: [&str; 7] = [
    "/stats/prometheus",
    "/stats",
    "/clusters",
    "/config_dump",
    "/server_info",
    "/ready",
    "/help",
];

/// An endpoint like `/stats` of an Envoy whose admin address may be a path of a proxy.
pub fn admin_endpoint(admin: &Url, endpoint: &str) -> Url {
    let path = admin.path().trim_end_matches('/');
    let base = ADMIN_PAGES.iter().find_map(|page| path.strip_suffix(page));
    let mut url = admin.clone();
    url.set_path(&format!("{}{endpoint}", base.unwrap_or(path)));
    url
}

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
pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_endpoint_keeps_the_path() {
        for (admin, expected) in [
            ("http://host:9901", "http://host:9901/stats"),
            ("http://host/envoy-1/", "http://host/envoy-1/stats"),
            ("http://host/a/b?key=1", "http://host/a/b/stats?key=1"),
            ("http://host/stats/prometheus", "http://host/stats"),
            ("http://host/envoy-1/ready", "http://host/envoy-1/stats"),
        ] {
            let url = admin_endpoint(&admin.parse().unwrap(), "/stats");
            assert_eq!(url.as_str(), expected);
        }
    }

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
