//! `ombre bootstrap`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ombre_envoy::bootstrap::ControllerAddress;
use ombre_envoy::flags::address;
use ombre_language::policy::AddressError;
use ombre_listen::{SocketError, check_path};
use ombre_plan::filter_kind::FilterKind;

/// `ombre bootstrap`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BootstrapArgs {
    /// The Envoy's `node.id`, under which the controller lists it. Must be unique.
    #[arg(long = "node", value_name = "ID", value_parser = plain_text)]
    pub id: String,
    /// The Envoy's `node.cluster`, shared by Envoys of the same kind. A listener's `nodes` selector can match it.
    #[arg(long, value_name = "NAME", value_parser = plain_text)]
    pub cluster: String,
    /// Node metadata that a listener's `nodes` selector can match. May be repeated.
    #[arg(long = "metadata", value_name = "KEY=TEXT", value_parser = metadata)]
    pub metadata: Vec<(String, String)>,
    /// The controller's xDS endpoint: the path of its local socket, which needs no credentials, or a remote address
    /// (see `ombre serve --xds-listen`). A relative path is resolved from Envoy's working directory.
    #[arg(long, value_name = "PATH|HOST:PORT", default_value = "ombre-run/xds.sock", value_parser = controller)]
    pub controller: ControllerAddress,
    /// A file containing the token of an `envoy` principal, for a remote controller that does not require client
    /// certificates. The token is embedded in the bootstrap and visible in Envoy's `/config_dump`.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// How Envoy runs the filter. `module` is faster but not sandboxed; it requires Envoy 1.38, and `libombre.so` in
    /// the directory that `ENVOY_DYNAMIC_MODULES_SEARCH_PATH` names in Envoy's environment.
    #[arg(long, value_name = "wasm|module", default_value = "wasm")]
    pub filter: FilterKind,
    /// Use delta xDS, which sends only changes.
    #[arg(long)]
    pub delta: bool,
    /// The address of Envoy's admin interface. Keep it on loopback: any client that can connect to it can stop Envoy.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9901")]
    pub admin: SocketAddr,
    /// The maximum number of concurrent client connections. Excess connections are closed immediately. Envoy needs a
    /// file descriptor for each client and upstream connection.
    #[arg(long, value_name = "NUMBER", default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub max_connections: u32,
    /// Connect over TLS and verify the controller's certificate against this CA bundle. This path, `--cert` and `--key`
    /// refer to files on Envoy's machine.
    #[arg(long, value_name = "FILE", value_parser = plain_text)]
    pub ca: Option<String>,
    /// Envoy's client certificate.
    #[arg(long, value_name = "FILE", requires_all = ["ca", "key"], value_parser = plain_text)]
    pub cert: Option<String>,
    /// The private key of Envoy's client certificate.
    #[arg(long, value_name = "FILE", requires_all = ["ca", "cert"], value_parser = plain_text)]
    pub key: Option<String>,
    /// The name to expect in the controller's certificate. Defaults to the host of `--controller`.
    #[arg(long, value_name = "NAME", requires = "ca", value_parser = plain_text)]
    pub san: Option<String>,
}

/// Why an address is rejected.
#[derive(Debug, thiserror::Error)]
enum ControllerAddressError {
    #[error(transparent)]
    Text(#[from] TextError),
    #[error(transparent)]
    Socket(#[from] SocketError),
    #[error(transparent)]
    Network(#[from] AddressError),
}

/// Why an argument is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum TextError {
    #[error("use 1 to 256 bytes without control characters")]
    Characters,
    #[error("write it like `zone=a`")]
    Pair,
}

fn plain_text(text: &str) -> Result<String, TextError> {
    if !(1..=256).contains(&text.len()) || text.chars().any(char::is_control) {
        return Err(TextError::Characters);
    }
    Ok(text.to_owned())
}

/// A text with a slash is a path, and a URL is neither path nor address.
fn controller(text: &str) -> Result<ControllerAddress, ControllerAddressError> {
    if text.contains('/') && !text.contains("://") {
        check_path(Path::new(text))?;
        return Ok(ControllerAddress::Socket(plain_text(text)?));
    }
    let (host, port) = address(text)?;
    Ok(ControllerAddress::Network(host, port))
}

fn metadata(text: &str) -> Result<(String, String), TextError> {
    let (key, text) = text.split_once('=').ok_or(TextError::Pair)?;
    Ok((plain_text(key)?, plain_text(text)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controller_is_path_or_address_with_port() {
        let network = |host: &str, port| Some(ControllerAddress::Network(host.to_owned(), port));
        let socket = |path: &str| Some(ControllerAddress::Socket(path.to_owned()));
        let long = format!("/{}", "x".repeat(107));
        for (text, expected) in [
            ("127.0.0.1:18000", network("127.0.0.1", 18000)),
            ("[::1]:18000", network("::1", 18000)),
            ("ombre.internal:18000", network("ombre.internal", 18000)),
            ("/run/ombre/xds.sock", socket("/run/ombre/xds.sock")),
            ("./xds.sock", socket("./xds.sock")),
            (&long, None),
            ("@ombre/xds.sock", None),
            ("xds.sock", None),
            ("127.0.0.1:0", None),
            ("127.0.0.1", None),
            ("http://ombre:18000", None),
            ("", None),
        ] {
            assert_eq!(controller(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn metadata_is_key_and_text() {
        for (text, expected) in [
            ("zone=a", Some(("zone", "a"))),
            ("zone=a=b", Some(("zone", "a=b"))),
            ("zone", None),
            ("zone=", None),
            ("=a", None),
            ("zone=a\nb", None),
        ] {
            let expected = expected.map(|(key, text)| (key.to_owned(), text.to_owned()));
            assert_eq!(metadata(text).ok(), expected, "{text}");
        }
    }
}
