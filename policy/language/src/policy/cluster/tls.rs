//! TLS to the hosts of a cluster.

use std::net::IpAddr;

use crate::policy::names::check_file;
use crate::raw::RawUpstreamTls;
use crate::report::Field;

/// The signatures that an Envoy must accept from a server: its own defaults, and Ed25519.
pub const SIGNATURE_ALGORITHMS: [&str; 10] = [
    "ecdsa_secp256r1_sha256",
    "rsa_pss_rsae_sha256",
    "rsa_pkcs1_sha256",
    "ecdsa_secp384r1_sha384",
    "rsa_pss_rsae_sha384",
    "rsa_pkcs1_sha384",
    "rsa_pss_rsae_sha512",
    "rsa_pkcs1_sha512",
    "rsa_pkcs1_sha1",
    "ed25519",
];

/// TLS to the hosts, whose certificates are always verified. The files are on Envoy's machine.
#[derive(Clone, Debug, PartialEq)]
pub struct UpstreamTls {
    /// The server name for SNI.
    pub sni: Option<String>,
    /// The file with the trusted certificate authorities.
    pub ca: String,
    /// The files of Envoy's own certificate and its key.
    pub identity: Option<(String, String)>,
    /// The accepted names: a host's certificate must have one of them. There is at least one.
    pub san: Vec<SubjectName>,
}

/// A name in a certificate.
#[derive(Clone, Debug, PartialEq)]
pub enum SubjectName {
    /// `checkout.internal`.
    Dns(String),
    /// `spiffe://example.com/checkout`.
    Uri(String),
    /// `10.0.0.1`.
    Ip(IpAddr),
}

impl UpstreamTls {
    pub(super) fn validate(at: &Field<'_>, raw: &RawUpstreamTls, dns: Option<&str>) -> Self {
        let sni = raw.sni.as_deref().or(dns).map(str::to_owned);
        if let Some(name) = &sni {
            check_subject(&at.key("sni"), name);
        }
        check_file(&at.key("ca"), &raw.ca);
        for (key, file) in [("cert", &raw.cert), ("key", &raw.key)] {
            if let Some(file) = file {
                check_file(&at.key(key), file);
            }
        }
        if raw.cert.is_some() != raw.key.is_some() {
            at.error("give both `cert` and `key`, or neither");
        }
        let names = raw.san.as_deref().unwrap_or(sni.as_slice());
        let san_at = at.key("san");
        if names.is_empty() {
            san_at.error("is empty: name at least one, or set `sni`; otherwise every certificate signed by `ca` would be accepted");
        }
        for (at, name) in san_at.items(names) {
            check_subject(&at, name);
        }
        Self {
            ca: raw.ca.clone(),
            identity: raw.cert.clone().zip(raw.key.clone()),
            san: names.iter().map(|name| SubjectName::of(name)).collect(),
            sni,
        }
    }
}

impl SubjectName {
    /// Reads a name by its form: an IP address, else a URI if it has `://`, else a DNS name.
    pub fn of(text: &str) -> Self {
        if let Ok(ip) = text.parse() {
            Self::Ip(ip)
        } else if text.contains("://") {
            Self::Uri(text.to_owned())
        } else {
            Self::Dns(text.to_owned())
        }
    }
}

/// Checks a name for SNI or in a certificate.
fn check_subject(at: &Field<'_>, name: &str) {
    if !(1..=255).contains(&name.len()) || !name.bytes().all(|b| b.is_ascii_graphic()) {
        at.error(format!(
            "`{name}` is not a name: use 1 to 255 visible ASCII characters"
        ));
    }
}
