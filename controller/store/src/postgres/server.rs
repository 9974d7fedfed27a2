//! Which PostgreSQL, and what proves who asks: the address has no secret, because every user of a machine can read the
//! arguments of its programs.

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use ombre_language::text::password;
use rustls::ClientConfig;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts, SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::sql::parameter::SqlResult;

/// How long one host may take to accept a connection.
const CONNECTING: Duration = Duration::from_secs(2);
/// What was sent is confirmed within this time, or the connection has ended.
const SILENCE: Duration = Duration::from_secs(5);

/// A PostgreSQL database.
#[derive(Clone)]
pub struct PostgresServer {
    address: String,
    config: Config,
    password_file: Option<PathBuf>,
    tls: MakeRustlsConnect,
}

/// Why an address cannot be used. It may have a password, and is not repeated.
#[derive(Debug, thiserror::Error)]
pub enum PostgresAddressError {
    /// It is no address of PostgreSQL.
    #[error(
        "the address of the store cannot be read: {0}; write it like `postgres://ombre@db.example.com/ombre`"
    )]
    Unreadable(String),
    /// It has a password.
    #[error(
        "the address of the store has a password, which every user of this machine can read: put it into a file, and name that with --store-password-file"
    )]
    HasPassword,
}

impl PostgresServer {
    /// The database at this address. Without `sslmode` in the address TLS is required, but for a Unix socket.
    pub fn new(
        address: &str,
        password_file: Option<PathBuf>,
        tls: ClientConfig,
    ) -> Result<Self, PostgresAddressError> {
        let unreadable = |error: tokio_postgres::Error| {
            let cause = std::error::Error::source(&error);
            let cause = cause.map_or_else(|| error.to_string(), ToString::to_string);
            PostgresAddressError::Unreadable(cause)
        };
        let is_url = ["postgres://", "postgresql://"]
            .iter()
            .any(|scheme| address.starts_with(scheme));
        if !is_url {
            let text = "it does not begin with `postgres://`";
            return Err(PostgresAddressError::Unreadable(text.to_owned()));
        }
        let mut config: Config = address.parse().map_err(unreadable)?;
        if config.get_password().is_some() {
            return Err(PostgresAddressError::HasPassword);
        }
        let mut hosts = config.get_hosts().iter();
        let is_local =
            config.get_hostaddrs().is_empty() && hosts.all(|host| matches!(host, Host::Unix(_)));
        if !address.contains("sslmode=") {
            config.ssl_mode(match is_local {
                true => SslMode::Disable,
                false => SslMode::Require,
            });
        }
        config.application_name("ombre");
        config.connect_timeout(CONNECTING);
        config.tcp_user_timeout(SILENCE);
        config.keepalives_idle(SILENCE);
        // Of several hosts, the one that is not a replica.
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        // One that accepts connections and does not answer takes all of the time. The next attempt may begin with another.
        config.load_balance_hosts(LoadBalanceHosts::Random);
        Ok(Self {
            address: address.to_owned(),
            config,
            password_file,
            tls: MakeRustlsConnect::new(tls),
        })
    }

    /// The address, for messages.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// How to connect now: the password may be another one than last time.
    pub(super) fn config(&self) -> SqlResult<Config> {
        let mut config = self.config.clone();
        if let Some(file) = &self.password_file {
            let password = fs::read(file).and_then(|bytes| Ok(password(&bytes)?));
            let password = password.map_err(|error| {
                let text = format!("`{}`: {error}", file.display());
                std::io::Error::new(error.kind(), text)
            })?;
            config.password(password);
        }
        Ok(config)
    }

    pub(super) fn tls(&self) -> MakeRustlsConnect {
        self.tls.clone()
    }
}

impl fmt::Debug for PostgresServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PostgresServer")
            .field(&self.address)
            .finish()
    }
}
