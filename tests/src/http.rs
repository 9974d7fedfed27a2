//! The HTTP client of the tests. It trusts only the certificate authority that it is given, so that it does not
//! load those of the system.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use ombre_trust::crypto_provider;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

/// A client. (`Client::new()` panics in a build where no TLS provider is installed.)
///
/// # Errors
/// When it cannot be built.
pub fn client() -> Result<Client> {
    Ok(builder(RootCertStore::empty())?.build()?)
}

/// A client whose requests all go to this Unix socket.
///
/// # Errors
/// When it cannot be built.
pub fn local_client(socket: &Path) -> Result<Client> {
    Ok(builder(RootCertStore::empty())?
        .unix_socket(socket)
        .build()?)
}

/// A client for servers with a certificate of this authority, given as PEM.
///
/// # Errors
/// When it cannot be built.
pub fn trusting(authority: &str) -> Result<Client> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.as_bytes())?)?;
    Ok(builder(roots)?.build()?)
}

fn builder(roots: RootCertStore) -> Result<ClientBuilder> {
    let tls = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    #[expect(clippy::disallowed_methods, reason = "it follows no redirect")]
    let client = Client::builder().redirect(Policy::none());
    Ok(client.no_proxy().tls_backend_preconfigured(tls))
}
