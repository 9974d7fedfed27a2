//! The HTTP clients of the controller, all built here: whom they trust, and which proxy they use.

pub mod address;
pub mod body;
mod proxy;
pub mod stream;

use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ombre_trust::Authorities;
pub use ombre_trust::TrustError as ClientsError;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::ClientConfig;

use address::origin;
use proxy::{Destination, Proxies};

/// Builds clients with the same TLS and proxy settings.
#[derive(Clone, Debug)]
pub struct Clients {
    tls: ClientConfig,
    pub ca_file: Option<PathBuf>,
    proxies: Proxies,
}

/// The answer is a redirect.
#[derive(Debug, thiserror::Error)]
#[error("it redirects to {0}, which is not followed: use the final URL")]
struct Redirected(String);

impl Clients {
    /// Clients that trust the system's certificate authorities and those in `ca_file`.
    ///
    /// # Errors
    /// When the file is not PEM or has no certificate.
    pub fn new(ca_file: Option<&Path>) -> Result<Self, ClientsError> {
        Ok(Self {
            tls: Authorities::SystemAnd(ca_file).client_config()?,
            ca_file: ca_file.map(Path::to_owned),
            proxies: Proxies::new(|name| env::var(name).ok()),
        })
    }

    /// The TLS settings.
    pub const fn tls(&self) -> &ClientConfig {
        &self.tls
    }

    /// A client for Envoys, Prometheus and services, which waits this long for an answer.
    ///
    /// # Errors
    /// When it cannot be built.
    pub fn direct(&self, limit: Duration) -> reqwest::Result<Client> {
        self.internal().timeout(limit).build()
    }

    /// Starts a client for gates, webhooks and identity providers. The caller sets timeouts.
    pub fn builder(&self) -> ClientBuilder {
        self.start(Destination::External)
    }

    /// Starts a client for Envoys, Prometheus, services and controllers.
    pub fn internal(&self) -> ClientBuilder {
        self.start(Destination::Internal)
    }

    /// A redirect is an error: it could send a request to any address that this machine reaches, such as Envoy's admin address.
    fn start(&self, destination: Destination) -> ClientBuilder {
        let refuse = Policy::custom(|redirect| {
            let target = origin(redirect.url());
            redirect.error(Redirected(target))
        });
        #[expect(clippy::disallowed_methods, reason = "the one place that may call it")]
        let builder = Client::builder();
        let builder = builder.tls_backend_preconfigured(self.tls.clone());
        self.proxies.apply(builder, destination).redirect(refuse)
    }
}

#[cfg(test)]
mod tests;
