//! A certificate authority for tests. It issues certificates as PEM files for programs, and as PEM text for
//! clients and servers inside a test.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use ombre_trust::crypto_provider;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, SanType, SignatureAlgorithm, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// The DNS name in every certificate file, beside 127.0.0.1.
pub const HOST: &str = "ombre.internal";

/// A certificate authority.
pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate and its private key, as PEM.
pub struct Identity {
    /// The certificate.
    pub cert: String,
    /// The private key.
    pub key: String,
}

impl TestCa {
    /// A new authority, different from all others.
    ///
    /// # Errors
    /// When no key can be generated.
    pub fn new() -> Result<Self> {
        Self::of(CertificateParams::default(), &PKCS_ECDSA_P256_SHA256)
    }

    /// One whose keys, and those of its certificates, are on the curve P-384. Envoy refuses such a server by default.
    ///
    /// # Errors
    /// As [`TestCa::new`].
    pub fn p384() -> Result<Self> {
        Self::of(CertificateParams::default(), &PKCS_ECDSA_P384_SHA384)
    }

    /// One whose own certificate has ended.
    ///
    /// # Errors
    /// As [`TestCa::new`].
    pub fn ended() -> Result<Self> {
        let mut params = CertificateParams::new(Vec::<String>::new())?;
        params.not_after = date_time_ymd(2020, 1, 1);
        Self::of(params, &PKCS_ECDSA_P256_SHA256)
    }

    fn of(mut params: CertificateParams, algorithm: &'static SignatureAlgorithm) -> Result<Self> {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // Python verifies strictly: it needs this, and the authority's key identifier in each certificate.
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        // A certificate with the same subject as its issuer would be taken for self-signed.
        params
            .distinguished_name
            .push(DnType::CommonName, "test authority");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate_for(algorithm)?)?;
        Ok(Self { issuer })
    }

    /// The authority's own certificate, as PEM.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A certificate with these alternative names: URIs where they contain `://`, else DNS names.
    ///
    /// # Errors
    /// When a name is not valid.
    pub fn sign(&self, names: &[&str]) -> Result<Identity> {
        let mut params = CertificateParams::default();
        for name in names {
            params.subject_alt_names.push(match name.contains("://") {
                true => SanType::URI((*name).try_into()?),
                false => SanType::DnsName((*name).try_into()?),
            });
        }
        self.sign_params(params)
    }

    /// The configuration of a client that trusts this authority and shows `identity`, if there is one.
    ///
    /// # Errors
    /// When the identity cannot be used.
    pub fn client(&self, identity: Option<&Identity>) -> Result<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone())?;
        let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let Some(Identity { cert, key }) = identity else {
            return Ok(config.with_no_client_auth());
        };
        let cert = CertificateDer::from_pem_slice(cert.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())?;
        Ok(config.with_client_auth_cert(vec![cert], key)?)
    }

    /// Writes `<name>.pem` and `<name>.key` for the DNS name `id`, and for a server on [`HOST`].
    ///
    /// # Errors
    /// When the id is not valid or the files cannot be written.
    pub fn issue(&self, dir: &Path, name: &str, id: &str) -> Result<()> {
        self.sign_params(Self::params(id)?)?.write(dir, name)
    }

    /// As [`TestCa::issue`], but the certificate has expired.
    ///
    /// # Errors
    /// As [`TestCa::issue`].
    pub fn issue_expired(&self, dir: &Path, name: &str, id: &str) -> Result<()> {
        let mut params = Self::params(id)?;
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2021, 1, 1);
        self.sign_params(params)?.write(dir, name)
    }

    fn params(id: &str) -> Result<CertificateParams> {
        let names = ["127.0.0.1", HOST, id].map(str::to_owned);
        Ok(CertificateParams::new(names)?)
    }

    fn sign_params(&self, mut params: CertificateParams) -> Result<Identity> {
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(self.issuer.key().algorithm())?;
        let cert = params.signed_by(&key, &self.issuer)?;
        Ok(Identity {
            cert: cert.pem(),
            key: key.serialize_pem(),
        })
    }
}

impl Identity {
    /// What `openssl req -x509` makes with these options: a self-signed certificate that is an authority.
    ///
    /// # Errors
    /// When `openssl` fails.
    pub fn of_openssl(options: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut command = Command::new("openssl");
        command.args("req -x509 -nodes -subj /CN=127.0.0.1 -keyout key -out cert".split(' '));
        let output = command
            .args(options.split(' '))
            .current_dir(&dir)
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let read = |name: &str| fs::read_to_string(dir.path().join(name));
        Ok(Self {
            cert: read("cert")?,
            key: read("key")?,
        })
    }

    /// Writes `<name>.pem` and `<name>.key`.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn write(&self, dir: &Path, name: &str) -> Result<()> {
        fs::write(dir.join(format!("{name}.pem")), &self.cert)?;
        fs::write(dir.join(format!("{name}.key")), &self.key)?;
        Ok(())
    }
}
