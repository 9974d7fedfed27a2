//! The HTTP clients of the controller, all built here: TLS by rustls and ring, with the system's certificate
//! authorities and those of an optional file. No crypto provider is installed for the whole process, so that
//! nothing depends on the order of initialisation.

pub mod address;
pub mod body;
pub mod stream;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use address::origin;
use ombre_listen::read_pem;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::crypto::ring::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{self, PemObject};
use rustls::{ClientConfig, RootCertStore};
use tracing::{debug, warn};

/// Builds clients with the same TLS settings.
#[derive(Clone, Debug)]
pub struct Clients {
    tls: ClientConfig,
}

/// Why clients cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum ClientsError {
    /// The file cannot be read or is not PEM.
    #[error("`{}` cannot be read as certificates in PEM: {source}", .path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: pem::Error,
    },
    /// The file has a certificate that cannot be used.
    #[error("`{}` has a certificate that cannot be used: {source}", .path.display())]
    Certificate {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: rustls::Error,
    },
    /// The file has no certificate. Without this error the mistake would show much later.
    #[error("`{}` has no certificate; give a file with at least one in PEM", .0.display())]
    Empty(PathBuf),
    /// rustls refuses its settings.
    #[error("TLS cannot be set up: {0}")]
    Tls(#[from] rustls::Error),
}

/// The answer is a redirect.
#[derive(Debug, thiserror::Error)]
#[error("it redirects to {0}, which is not followed: give the address that answers itself")]
struct Redirected(String);

impl Clients {
    /// Clients that trust the system's certificate authorities and those in `ca_file`. A system without any
    /// is no error: plain HTTP needs none.
    ///
    /// # Errors
    /// When the file is not PEM or has no certificate.
    pub fn new(ca_file: Option<&Path>) -> Result<Self, ClientsError> {
        let mut roots = RootCertStore::empty();
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            warn!(%error, "some certificates of the system cannot be read");
        }
        let (added, ignored) = roots.add_parsable_certificates(found.certs);
        debug!(
            added,
            ignored, "certificate authorities of the system loaded"
        );
        if let Some(path) = ca_file {
            add(&mut roots, path)?;
        }
        let tls = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self { tls })
    }

    /// The TLS settings.
    pub const fn tls(&self) -> &ClientConfig {
        &self.tls
    }

    /// A client that uses no proxy and waits this long for an answer.
    ///
    /// # Errors
    /// When it cannot be built.
    pub fn direct(&self, limit: Duration) -> reqwest::Result<Client> {
        self.builder().timeout(limit).no_proxy().build()
    }

    /// Starts a client. The caller sets time limits and proxies. A redirect is an error: it could send a request to
    /// any address that this machine reaches, such as Envoy's admin address.
    pub fn builder(&self) -> ClientBuilder {
        let refuse = Policy::custom(|redirect| {
            let target = origin(redirect.url());
            redirect.error(Redirected(target))
        });
        #[expect(clippy::disallowed_methods, reason = "the one place that may call it")]
        let builder = Client::builder();
        builder
            .tls_backend_preconfigured(self.tls.clone())
            .redirect(refuse)
    }
}

fn add(roots: &mut RootCertStore, path: &Path) -> Result<(), ClientsError> {
    let pem = |source| ClientsError::Pem {
        path: path.to_owned(),
        source,
    };
    let before = roots.len();
    let bytes = read_pem(path).map_err(|error| pem(pem::Error::Io(error)))?;
    for certificate in CertificateDer::pem_slice_iter(&bytes) {
        let added = roots.add(certificate.map_err(pem)?);
        added.map_err(|source| ClientsError::Certificate {
            path: path.to_owned(),
            source,
        })?;
    }
    if roots.len() == before {
        return Err(ClientsError::Empty(path.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
