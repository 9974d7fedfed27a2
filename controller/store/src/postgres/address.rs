//! Reads a PostgreSQL URL as libpq documents it. `tokio-postgres` knows only a part of its parameters.

use std::path::PathBuf;

use ombre_trust::{Requirements, TrustError, cause};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

/// The URL overrides these. A host that accepts connections and does not answer uses up the whole timeout, so each attempt
/// starts at a random one.
const DEFAULTS: &str =
    "application_name=ombre&tcp_user_timeout=5000&keepalives_idle=5&load_balance_hosts=random";

/// What a URL says.
#[derive(Clone)]
pub(super) struct Address {
    /// The URL without its password, for messages.
    pub(super) shown: String,
    pub(super) config: Config,
    /// The file with the only authorities to trust, or `system`.
    pub(super) root_file: Option<PathBuf>,
    pub(super) tls: Requirements,
    pub(super) sends_sni: bool,
    pub(super) passfile: Option<PathBuf>,
}

/// The query of a URL, sorted by what handles each parameter.
#[derive(Default)]
struct Parameters {
    /// For `tokio-postgres`, which takes the last of a name.
    passed: Vec<String>,
    ssl_mode: Option<String>,
    root_file: Option<PathBuf>,
    tls: Requirements,
    omits_sni: bool,
    passfile: Option<PathBuf>,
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
        "the address of the store has a password, and every user of this machine can read a command line: use --store-password-file, or set the address in `OMBRE_STORE`"
    )]
    HasPassword,
    /// The file that `sslrootcert` names cannot be used.
    #[error("`PGSSLROOTCERT` or `sslrootcert` in the address of the store: {0}")]
    RootFile(#[from] TrustError),
}

impl Address {
    /// Without `sslmode` TLS is required, except for a Unix socket.
    pub(super) fn parse(url: &str) -> Result<Self, PostgresAddressError> {
        let (server, shown_server, query) = split(url)?;
        let (mut parameters, mut shown) = (Parameters::default(), Vec::new());
        for parameter in query.split('&').filter(|it| !it.is_empty()) {
            let (key, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let key = percent_decode_str(key).decode_utf8_lossy();
            parameters.add(&key, value)?;
            shown.extend((!key.ends_with("password")).then_some(parameter));
        }
        let Parameters {
            passed,
            ssl_mode,
            root_file,
            mut tls,
            omits_sni,
            passfile,
        } = parameters;
        if tls.versions.is_empty() {
            return Err(unreadable(
                "`ssl_min_protocol_version` and `ssl_max_protocol_version` must allow TLSv1.2 or TLSv1.3",
            ));
        }
        tls.host_name = ssl_mode.as_ref().is_none_or(|mode| mode == "verify-full");
        let ssl_mode = ssl_mode.as_deref().map(parse_ssl_mode).transpose()?;
        let passed = Vec::from_iter(
            [DEFAULTS]
                .into_iter()
                .chain(passed.iter().map(String::as_str)),
        );
        let config = with_query(server, &passed).parse::<Config>();
        let mut config = config.map_err(|error| unreadable(&cause(&error)))?;
        let mut hosts = config.get_hosts().iter();
        let is_local =
            config.get_hostaddrs().is_empty() && hosts.all(|host| matches!(host, Host::Unix(_)));
        config.ssl_mode(ssl_mode.unwrap_or(match is_local {
            true => SslMode::Disable,
            false => SslMode::Require,
        }));
        Ok(Self {
            shown: with_query(&shown_server, &shown),
            config,
            root_file,
            tls,
            sends_sni: !omits_sni,
            passfile,
        })
    }
}

impl Parameters {
    /// Honors a parameter, ignores it where that is safe, or refuses it.
    fn add(&mut self, key: &str, encoded: &str) -> Result<(), PostgresAddressError> {
        let value = percent_decode_str(encoded).decode_utf8_lossy();
        let (oldest, newest) = self.tls.versions.clone().into_inner();
        match (key, &*value) {
            ("sslmode", mode) => self.ssl_mode = Some(mode.to_owned()),
            ("ssl", "true") | ("requiressl", "1") => self.ssl_mode = Some("require".to_owned()),
            ("sslrootcert", path) => self.root_file = Some(path.into()),
            ("ssl_min_protocol_version", name) => {
                self.tls.versions = tls_version(key, name)?.max(2)..=newest
            }
            ("ssl_max_protocol_version", name) => {
                self.tls.versions = oldest..=tls_version(key, name)?
            }
            ("sslsni", sent) => self.omits_sni = sent == "0",
            ("passfile", path) => self.passfile = Some(path.into()),
            // ombre always needs the primary, always speaks UTF-8, and has neither GSSAPI nor client keys.
            ("target_session_attrs" | "client_encoding" | "sslcompression" | "sslpassword", _)
            | ("gsslib" | "gssdelegation" | "krbsrvname" | "max_protocol_version", _)
            | ("gssencmode", "disable" | "prefer")
            | ("sslcertmode", "disable" | "allow")
            | ("replication", "false" | "off" | "no" | "0")
            | ("min_protocol_version", "3.0")
            | ("keepalives_count" | "requiressl", "0") => {}
            ("keepalives_count", _) => self.passed.push(format!("keepalives_retries={encoded}")),
            ("fallback_application_name", _) => {
                self.passed.insert(0, format!("application_name={encoded}"))
            }
            ("sslcert" | "sslkey" | "sslcertmode", _) => {
                return Err(unreadable(
                    "client certificates are not supported: remove `sslcert` and `sslkey`, and use a password",
                ));
            }
            (
                "gssencmode" | "sslcrl" | "sslcrldir" | "requirepeer" | "require_auth" | "service",
                _,
            ) => {
                return Err(unreadable(&format!(
                    "`{key}={value}` is not supported, and ignoring it would be unsafe: remove it, and use `sslmode=verify-full`"
                )));
            }
            _ => self.passed.push(format!(
                "{}={encoded}",
                utf8_percent_encode(key, NON_ALPHANUMERIC)
            )),
        }
        Ok(())
    }
}

/// The minor version in a name such as `TLSv1.2`.
fn tls_version(key: &str, name: &str) -> Result<u8, PostgresAddressError> {
    let mut versions = (0..).zip(["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]);
    let found =
        versions.find_map(|(minor, known)| known.eq_ignore_ascii_case(name).then_some(minor));
    found.ok_or_else(|| unreadable(&format!("`{key}` is not a version such as `TLSv1.2`")))
}

/// The URL up to its query, the same without a password, and the query. As in `tokio-postgres`, the first `@` ends the
/// credentials.
fn split(url: &str) -> Result<(&str, String, &str), PostgresAddressError> {
    let parts = url.split_once("://");
    let parts = parts.filter(|(scheme, _)| matches!(*scheme, "postgres" | "postgresql"));
    let (scheme, rest) = parts.ok_or_else(|| unreadable("it does not begin with `postgres://`"))?;
    let (credentials, rest) = rest.split_once('@').unwrap_or(("", rest));
    let (hosts, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
    let server = url.trim_suffix(query);
    // A part of the password would be taken for the host or the user, and appear in messages.
    if credentials.contains('?') || credentials.contains(':') && rest.contains('@') {
        return Err(unreadable(
            "it is ambiguous: write `%40` for `@` and `%3F` for `?` in a user name, password or parameter",
        ));
    }
    let shown = match credentials.split_once(':') {
        Some((user, _)) => format!("{scheme}://{user}@{hosts}"),
        None => server.to_owned(),
    };
    Ok((server, shown, query.trim_start_matches('?')))
}

/// Whether TLS is used. ombre then always verifies the authority.
fn parse_ssl_mode(mode: &str) -> Result<SslMode, PostgresAddressError> {
    match mode {
        "disable" => Ok(SslMode::Disable),
        "allow" | "prefer" => Ok(SslMode::Prefer),
        "require" | "verify-ca" | "verify-full" => Ok(SslMode::Require),
        _ => Err(unreadable(
            "`sslmode` is not one of `disable`, `allow`, `prefer`, `require`, `verify-ca` and `verify-full`",
        )),
    }
}

fn with_query(server: &str, parameters: &[&str]) -> String {
    match parameters {
        [] => server.to_owned(),
        _ => format!("{server}?{}", parameters.join("&")),
    }
}

fn unreadable(problem: &str) -> PostgresAddressError {
    PostgresAddressError::Unreadable(problem.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_of_libpq_are_understood() {
        for (query, mode, root_file) in [
            ("", SslMode::Require, None),
            ("?sslmode=disable", SslMode::Disable, None),
            ("?sslmode=allow", SslMode::Prefer, None),
            (
                "?sslmode=verify-ca&sslrootcert=system",
                SslMode::Require,
                Some("system"),
            ),
            (
                "?sslrootcert=%2Fca.pem&sslmode=verify-full",
                SslMode::Require,
                Some("/ca.pem"),
            ),
            ("?target_session_attrs=primary", SslMode::Require, None),
            ("?options=-csslmode=disable", SslMode::Require, None),
        ] {
            let url = format!("postgres://ombre@db1,db2:5433/ombre{query}");
            let address = Address::parse(&url).unwrap();
            assert_eq!(address.config.get_ssl_mode(), mode, "{query}");
            assert_eq!(address.root_file, root_file.map(PathBuf::from), "{query}");
            assert_eq!(address.shown, url);
        }
    }

    #[test]
    fn parameters_override_the_defaults() {
        let query = "keepalives_count=3&keepalives_idle=30&tcp_user_timeout=900&application_name=a%20b&fallback_application_name=c";
        let config = Address::parse(&format!("postgres://db?{query}"))
            .unwrap()
            .config;
        assert_eq!(config.get_keepalives_retries(), Some(3));
        assert_eq!(config.get_keepalives_idle().as_secs(), 30);
        assert_eq!(config.get_tcp_user_timeout().unwrap().as_millis(), 900);
        assert_eq!(config.get_application_name(), Some("a b"));
    }

    #[test]
    fn password_is_never_shown() {
        for (url, expected) in [
            (
                "postgres://ombre:secret@db/ombre",
                "postgres://ombre@db/ombre",
            ),
            (
                "postgresql://ombre:a=secret/@db?sslmode=require",
                "postgresql://ombre@db?sslmode=require",
            ),
            (
                "postgres://db?pass%77ord=secret&user=ombre",
                "postgres://db?user=ombre",
            ),
            (
                "postgres://db/ombre?user=ombre@azure&password=secret",
                "write `%40`",
            ),
            ("postgres://db:5432/ombre?password=a@secret", "write `%40`"),
            ("postgres://ombre:a@secret@db/ombre", "write `%40`"),
            ("postgres://db?sslpassword=secret", "postgres://db"),
            (
                "postgres://ombre:secret@db?sslkey=key.pem",
                "client certificates",
            ),
            (
                "postgres://ombre:secret@db?pgbouncer=true",
                "unknown option `pgbouncer`",
            ),
        ] {
            let shown = Address::parse(url).map_or_else(|error| error.to_string(), |it| it.shown);
            assert!(
                shown.contains(expected) && !shown.contains("secret"),
                "{shown}"
            );
        }
    }
}
