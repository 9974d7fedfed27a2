//! The trusted certificate authorities. Their file is read for each handshake, so rotating one needs no restart.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tracing::{debug, warn};

/// The certificate authorities that a client trusts.
#[derive(Clone, Copy, Debug)]
pub enum Authorities<'a> {
    /// Those of the system, and those in this file. A system without any is not an error: plain HTTP needs none.
    SystemAnd(Option<&'a Path>),
    /// Only those in this file.
    Only(&'a Path),
}

/// What a client requires of a server beside a trusted authority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirements {
    /// Whether the certificate must name the host.
    pub host_name: bool,
    /// The acceptable minor versions of TLS 1.
    pub versions: RangeInclusive<u8>,
}

impl Default for Requirements {
    fn default() -> Self {
        Self {
            host_name: true,
            versions: 2..=3,
        }
    }
}

/// Why the authorities cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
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

/// The checks of rustls' own verifier, with roots that can change.
#[derive(Debug)]
struct Verifier {
    system: RootCertStore,
    file: Option<PathBuf>,
    /// The roots of the last handshake. They stay while the file is unreadable or half-written.
    roots: Mutex<Arc<RootCertStore>>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_name: bool,
}

impl Authorities<'_> {
    /// The settings of a client. No crypto provider is installed for the whole process, so nothing depends on the order of
    /// initialization.
    ///
    /// # Errors
    /// When the file is not PEM or has no certificate.
    pub fn client_config(self) -> Result<ClientConfig, TrustError> {
        self.requiring(&Requirements::default())
    }

    /// The same with other requirements.
    ///
    /// # Errors
    /// Also when they allow no version of TLS.
    pub fn requiring(self, required: &Requirements) -> Result<ClientConfig, TrustError> {
        let versions = [(3, &TLS13), (2, &TLS12)].into_iter();
        let versions = versions
            .filter_map(|(minor, version)| required.versions.contains(&minor).then_some(version));
        let (system, file) = match self {
            Self::SystemAnd(file) => (system_roots(), file),
            Self::Only(file) => (RootCertStore::empty(), Some(file)),
        };
        let roots = file.map_or_else(|| Ok(system.clone()), |file| with_file(&system, file))?;
        let provider = crate::crypto_provider();
        let verifier = Verifier {
            system,
            file: file.map(Path::to_owned),
            roots: Mutex::new(Arc::new(roots)),
            algorithms: provider.signature_verification_algorithms,
            checks_name: required.host_name,
        };
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&Vec::from_iter(versions))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        // A resumed session is not verified again, and would outlive the removal of its authority.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

impl Verifier {
    fn roots(&self) -> Arc<RootCertStore> {
        let mut roots = self.roots.lock();
        match self.file.as_ref().map(|file| with_file(&self.system, file)) {
            Some(Ok(read)) => *roots = Arc::new(read),
            Some(Err(error)) => warn!(%error, "the previous certificate authorities stay in use"),
            None => {}
        }
        Arc::clone(&roots)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let certificate = ParsedCertificate::try_from(certificate)?;
        let (roots, algorithms) = (self.roots(), self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &roots,
            intermediates,
            now,
            algorithms,
        )?;
        if self.checks_name {
            verify_server_name(&certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Reads a PEM file as UTF-8. One that is not text stays as it is, because PEM allows any bytes around its sections.
///
/// # Errors
/// When the file cannot be read.
pub fn read_pem(path: &Path) -> std::io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    Ok(ombre_language::text::decode(&bytes).map_or(bytes, String::into_bytes))
}

fn system_roots() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        warn!(%error, "some certificates of the system cannot be read");
    }
    let mut roots = RootCertStore::empty();
    let (added, ignored) = roots.add_parsable_certificates(found.certs);
    debug!(
        added,
        ignored, "certificate authorities of the system loaded"
    );
    roots
}

fn with_file(system: &RootCertStore, path: &Path) -> Result<RootCertStore, TrustError> {
    let pem = |source| TrustError::Pem {
        path: path.to_owned(),
        source,
    };
    let bytes = read_pem(path).map_err(|error| pem(pem::Error::Io(error)))?;
    let mut roots = system.clone();
    for certificate in CertificateDer::pem_slice_iter(&bytes) {
        let added = roots.add(certificate.map_err(pem)?);
        added.map_err(|source| TrustError::Certificate {
            path: path.to_owned(),
            source,
        })?;
    }
    match roots.len() > system.len() {
        true => Ok(roots),
        false => Err(TrustError::Empty(path.to_owned())),
    }
}
