//! TLS from PEM files. The files are read again while the server runs, because automatically issued
//! certificates are replaced every few hours.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ombre_trust::{KEY_TYPES, read_pem};
use parking_lot::RwLock;
use rustls::RootCertStore;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{error, info};
use x509_cert::Certificate;
use x509_cert::der::Decode;

use crate::certificate::CertificateNames;
use crate::expired::{ExpiredClient, ExpiryRecorder};

/// How often the files are checked for changes.
const RELOAD_EVERY: Duration = Duration::from_secs(5);

/// The PEM files of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server's certificate chain.
    pub cert: PathBuf,
    /// The private key of that certificate.
    pub key: PathBuf,
    /// Which certificates clients may have.
    pub clients: ClientCertificates,
}

/// Which certificates clients show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientCertificates {
    /// None: clients prove who they are in another way.
    Unused,
    /// Every client needs one of the authorities in this file.
    Required(PathBuf),
    /// A client may have one of the authorities in this file.
    Optional(PathBuf),
}

impl ClientCertificates {
    const fn authorities(&self) -> Option<&PathBuf> {
        match self {
            Self::Unused => None,
            Self::Required(path) | Self::Optional(path) => Some(path),
        }
    }
}

/// The certificates that new connections are accepted with.
#[derive(Clone, Debug)]
pub struct Tls(Arc<RwLock<Loaded>>);

/// When a server's certificate ends.
#[derive(Clone, Debug)]
pub struct CertificateEnd {
    /// Its file.
    pub path: PathBuf,
    /// Since when it is valid.
    pub since: SystemTime,
    /// From then on clients refuse it.
    pub at: SystemTime,
}

/// What was made of the files.
#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    end: Option<CertificateEnd>,
    recorder: Arc<ExpiryRecorder>,
}

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("`{}` cannot be read: {}; make it readable by the user that runs ombre", .0.display(), .1)]
    Read(PathBuf, #[source] io::Error),
    /// A file has another content than expected.
    #[error("`{}` {}; expected PEM format", .0.display(), .1)]
    Content(PathBuf, &'static str),
    /// The key is of a type or size that is not supported.
    #[error("`{}` has an unsupported private key: issue the certificate with {KEY_TYPES}", .0.display())]
    Key(PathBuf),
    /// Certificate and key do not belong together.
    #[error("`{}` and `{}` cannot be used together: {}", .0.display(), .1.display(), .2)]
    Pair(PathBuf, PathBuf, #[source] rustls::Error),
    /// No client certificate could be verified with it.
    #[error("`{}` cannot be used as certificate authority: {}", .0.display(), .1)]
    Authority(PathBuf, String),
}

/// The bytes of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FileContents {
    cert: Vec<u8>,
    key: Vec<u8>,
    client_ca: Option<Vec<u8>>,
}

impl Tls {
    /// Reads the files now, and again whenever they change until `stop` becomes true. If changed files cannot
    /// be used, an error is logged and the old certificates stay. `alpn` names the protocols that are offered, the preferred
    /// one first.
    ///
    /// # Errors
    /// When the files cannot be used now.
    pub fn open(
        files: TlsFiles,
        alpn: &'static [&'static str],
        stop: watch::Receiver<bool>,
    ) -> Result<Self, TlsError> {
        Self::open_reloading(files, alpn, stop, RELOAD_EVERY)
    }

    /// As [`Tls::open`], but checks the files this often.
    ///
    /// # Errors
    /// As [`Tls::open`].
    pub fn open_reloading(
        files: TlsFiles,
        alpn: &'static [&'static str],
        stop: watch::Receiver<bool>,
        every: Duration,
    ) -> Result<Self, TlsError> {
        let read = FileContents::read(&files)?;
        let tls = Self(Arc::new(RwLock::new(read.config(&files, alpn)?)));
        tokio::spawn(tls.clone().reload(files, alpn, read, stop, every));
        Ok(tls)
    }

    /// The end of the certificate that is in use.
    pub fn end(&self) -> Option<CertificateEnd> {
        self.0.read().end.clone()
    }

    /// The clients that were recently refused because their certificate has expired.
    pub fn expired_clients(&self) -> Vec<ExpiredClient> {
        self.0.read().recorder.clients()
    }

    /// Runs the server's side of the handshake. It has no time limit: the caller sets one.
    ///
    /// # Errors
    /// When the client speaks no TLS, shows no certificate although it needs one, shows one of other authorities, or
    /// closes the connection.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<(Box<TlsStream<TcpStream>>, Option<CertificateNames>)> {
        let config = Arc::clone(&self.0.read().config);
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let (_, session) = stream.get_ref();
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        let names = certificate.map(CertificateNames::of);
        Ok((Box::new(stream), names))
    }

    async fn reload(
        self,
        files: TlsFiles,
        alpn: &'static [&'static str],
        mut used: FileContents,
        mut stop: watch::Receiver<bool>,
        every: Duration,
    ) {
        let mut reported = None;
        loop {
            tokio::select! {
                () = sleep(every) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            // These are three small files, so blocking is acceptable.
            let read = FileContents::read(&files);
            if read.as_ref().is_ok_and(|read| *read == used) {
                reported = None;
                continue;
            }
            let config = read.and_then(|read| Ok((read.config(&files, alpn)?, read)));
            match config {
                Ok((config, read)) => {
                    *self.0.write() = config;
                    used = read;
                    reported = None;
                    info!(cert = %files.cert.display(), "certificates reloaded");
                }
                Err(error) => {
                    let text = Some(error.to_string());
                    if reported != text {
                        error!(%error, "cannot load the changed certificates; keeping the previous ones");
                        reported = text;
                    }
                }
            }
        }
    }
}

impl FileContents {
    fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        let read =
            |path: &PathBuf| read_pem(path).map_err(|source| TlsError::Read(path.clone(), source));
        Ok(Self {
            cert: read(&files.cert)?,
            key: read(&files.key)?,
            client_ca: files.clients.authorities().map(read).transpose()?,
        })
    }

    fn config(&self, files: &TlsFiles, alpn: &'static [&'static str]) -> Result<Loaded, TlsError> {
        let chain = certificates(&self.cert, &files.cert)?;
        let own = chain
            .first()
            .and_then(|der| Certificate::from_der(der).ok());
        let end = own.map(|own| CertificateEnd {
            path: files.cert.clone(),
            since: own.tbs_certificate().validity().not_before.to_system_time(),
            at: own.tbs_certificate().validity().not_after.to_system_time(),
        });
        let key = PrivateKeyDer::from_pem_slice(&self.key)
            .map_err(|_| TlsError::Content(files.key.clone(), "has no private key"))?;
        let provider = Arc::new(ombre_trust::crypto_provider());
        let supported = provider.key_provider.load_private_key(key.clone_key());
        supported.map_err(|_| TlsError::Key(files.key.clone()))?;
        let verifier = self.verifier(&files.clients, &provider)?;
        let recorder = Arc::new(ExpiryRecorder::new(verifier));
        let pair = |source| TlsError::Pair(files.cert.clone(), files.key.clone(), source);
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(pair)?
            .with_client_cert_verifier(Arc::<ExpiryRecorder>::clone(&recorder))
            .with_single_cert(chain, key)
            .map_err(pair)?;
        config.alpn_protocols = alpn.iter().map(|&name| name.into()).collect();
        let config = Arc::new(config);
        Ok(Loaded {
            config,
            end,
            recorder,
        })
    }

    /// Verifies the certificates of clients.
    fn verifier(
        &self,
        clients: &ClientCertificates,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let (Some(pem), Some(path)) = (&self.client_ca, clients.authorities()) else {
            return Ok(WebPkiClientVerifier::no_client_auth());
        };
        let unfit = |why: String| TlsError::Authority(path.clone(), why);
        let mut roots = RootCertStore::empty();
        for root in certificates(pem, path)? {
            roots.add(root).map_err(|why| unfit(why.to_string()))?;
        }
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
        let builder = match clients {
            ClientCertificates::Optional(_) => builder.allow_unauthenticated(),
            ClientCertificates::Required(_) | ClientCertificates::Unused => builder,
        };
        builder.build().map_err(|why| unfit(why.to_string()))
    }
}

fn certificates(pem: &[u8], path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let content = |what| TlsError::Content(path.to_owned(), what);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|_| content("has an invalid certificate"))?;
    match found.is_empty() {
        true => Err(content("has no certificate")),
        false => Ok(found),
    }
}

#[cfg(test)]
mod tests;
