//! Remembers the clients that were refused because their certificate has expired, so that the status can name them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_cert::Certificate;
use x509_cert::der::Decode;

use crate::certificate::CertificateNames;

/// A refused Envoy tries again well within this time.
const REMEMBERED: Duration = Duration::from_secs(120);
const MAX_CLIENTS: usize = 100;

/// A client that was recently refused.
#[derive(Clone, Debug)]
pub struct ExpiredClient {
    /// The names in its certificate.
    pub names: CertificateNames,
    /// The end of its certificate.
    pub expired_at: SystemTime,
    refused_at: Instant,
}

/// Leaves every decision to the verifier that it wraps.
#[derive(Debug)]
pub(crate) struct ExpiryRecorder {
    verifier: Arc<dyn ClientCertVerifier>,
    clients: Mutex<BTreeMap<String, ExpiredClient>>,
}

impl ExpiryRecorder {
    pub(crate) fn new(verifier: Arc<dyn ClientCertVerifier>) -> Self {
        Self {
            verifier,
            clients: Mutex::default(),
        }
    }

    pub(crate) fn clients(&self) -> Vec<ExpiredClient> {
        let clients = self.clients.lock();
        let recent = clients
            .values()
            .filter(|it| it.refused_at.elapsed() < REMEMBERED);
        recent.cloned().collect()
    }

    /// Only a certificate that was valid at its end counts. Anyone could put names into another one.
    fn record(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Option<()> {
        let end = Certificate::from_der(own)
            .ok()?
            .tbs_certificate()
            .validity()
            .not_after;
        let last_second =
            Some(UnixTime::since_unix_epoch(end.to_unix_duration())).filter(|it| *it < now)?;
        self.verifier
            .verify_client_cert(own, chain, last_second)
            .ok()?;
        let client = ExpiredClient {
            names: CertificateNames::of(own),
            expired_at: end.to_system_time(),
            refused_at: Instant::now(),
        };
        let key = client.names.to_string();
        let mut clients = self.clients.lock();
        clients.retain(|known, it| *known != key && it.refused_at.elapsed() < REMEMBERED);
        if clients.len() < MAX_CLIENTS {
            clients.insert(key, client);
        }
        Some(())
    }
}

impl ClientCertVerifier for ExpiryRecorder {
    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(own, chain, now);
        if verified.is_ok() {
            self.clients
                .lock()
                .remove(&CertificateNames::of(own).to_string());
        } else {
            self.record(own, chain, now);
        }
        verified
    }

    fn offer_client_auth(&self) -> bool {
        self.verifier.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
