//! Which PostgreSQL to connect to, and with which credentials.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ombre_language::text;
use ombre_trust::{Authorities, Requirements};
use rustls::ClientConfig;
use tokio_postgres::Config;
use tokio_postgres::config::{SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::address::{Address, PostgresAddressError};
use super::passfile;
use crate::sql::parameter::SqlResult;

/// The default and the minimum of `connect_timeout`.
const HOST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long connecting may take with all hosts, without `connect_timeout`.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A PostgreSQL database.
#[derive(Clone)]
pub struct PostgresServer {
    address: Address,
    password_file: Option<PathBuf>,
    tls: MakeRustlsConnect,
    /// Rises whenever another host may have become the primary. All clones share it.
    generation: Arc<AtomicU64>,
}

impl PostgresServer {
    /// The database at an address from the command line. It may have no password, because every user of a machine can read
    /// the arguments of its programs.
    pub fn new(
        address: &str,
        password_file: Option<PathBuf>,
        tls: ClientConfig,
    ) -> Result<Self, PostgresAddressError> {
        let server = Self::from_secret(address, password_file, tls)?;
        match server.address.config.get_password() {
            Some(_) => Err(PostgresAddressError::HasPassword),
            None => Ok(server),
        }
    }

    /// The database at an address that only this process can read. A password file takes precedence over its password.
    pub fn from_secret(
        address: &str,
        password_file: Option<PathBuf>,
        tls: ClientConfig,
    ) -> Result<Self, PostgresAddressError> {
        let address = Address::parse(address)?;
        let server = Self {
            tls: connector(&address, tls),
            address,
            password_file,
            generation: Arc::default(),
        };
        server.with_ca_file(None)
    }

    /// Names the further authorities of the given TLS settings. An address with TLS parameters replaces those settings.
    pub fn with_ca_file(mut self, file: Option<&Path>) -> Result<Self, PostgresAddressError> {
        let root = self.address.root_file.as_ref().filter(|it| *it != "system");
        let mut requirements = self.address.tls.clone();
        // Anyone can get a certificate from the system's authorities, so with those the name always matters.
        requirements.host_name |= root.is_none();
        let authorities = match root {
            Some(root) => Authorities::Only(root),
            None if requirements == Requirements::default() => return Ok(self),
            None => Authorities::SystemAnd(file),
        };
        self.tls = connector(&self.address, authorities.requiring(&requirements)?);
        Ok(self)
    }

    /// Uses this password unless the address or a file gives one.
    #[must_use]
    pub fn or_password(mut self, password: Option<String>) -> Self {
        if let (None, Some(password)) = (self.address.config.get_password(), password) {
            self.address.config.password(password);
        }
        self
    }

    /// Uses these files unless the address names others. Call [`Self::with_ca_file`] afterwards, which loads the certificates.
    #[must_use]
    pub fn or_files(mut self, passfile: Option<PathBuf>, root_file: Option<PathBuf>) -> Self {
        // libpq ignores a missing password file.
        self.address.passfile = self.address.passfile.or(passfile.filter(|it| it.exists()));
        if self.address.config.get_ssl_mode() != SslMode::Disable {
            self.address.root_file = self.address.root_file.or(root_file);
        }
        self
    }

    /// The address without its password, for messages.
    pub fn address(&self) -> &str {
        &self.address.shown
    }

    /// How to connect now: the password may be another one than last time.
    pub(super) fn config(&self) -> SqlResult<Config> {
        let mut config = self.address.config.clone();
        // Of several hosts, the one that is not a replica.
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        config.connect_timeout(self.host_timeout().unwrap_or(HOST_TIMEOUT));
        if let Some(file) = &self.password_file {
            config.password(read(file, |bytes| Ok(text::password(bytes)?))?);
        } else if let (Some(file), None) = (&self.address.passfile, config.get_password())
            && let Some(password) =
                passfile::find(&read(file, |bytes| Ok(text::decode(bytes)?))?, &config)
        {
            config.password(password);
        }
        Ok(config)
    }

    /// How long connecting may take, with all hosts of the address.
    pub(super) fn connect_timeout(&self) -> Duration {
        let config = &self.address.config;
        let hosts = config.get_hosts().len().max(config.get_hostaddrs().len());
        self.host_timeout().map_or(TOTAL_TIMEOUT, |each| {
            each.saturating_mul(hosts.max(1) as u32)
        })
    }

    fn host_timeout(&self) -> Option<Duration> {
        Some(HOST_TIMEOUT.max(*self.address.config.get_connect_timeout()?))
    }

    pub(super) fn tls(&self) -> MakeRustlsConnect {
        self.tls.clone()
    }

    /// Connections of an earlier generation may lead to a former primary.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    pub(super) fn next_generation(&self) {
        self.generation.fetch_add(1, Ordering::Relaxed);
    }
}

fn connector(address: &Address, mut tls: ClientConfig) -> MakeRustlsConnect {
    // `sslnegotiation=direct` requires it, and servers before PostgreSQL 17 ignore it.
    tls.alpn_protocols = vec![b"postgresql".to_vec()];
    tls.enable_sni = address.sends_sni;
    MakeRustlsConnect::new(tls)
}

fn read(file: &Path, decode: fn(&[u8]) -> io::Result<String>) -> io::Result<String> {
    let text = fs::read(file).and_then(|bytes| decode(&bytes));
    text.map_err(|error| io::Error::new(error.kind(), format!("`{}`: {error}", file.display())))
}

impl fmt::Debug for PostgresServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PostgresServer")
            .field(&self.address())
            .finish()
    }
}
