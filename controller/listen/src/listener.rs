//! Binds addresses. One that other machines reach needs TLS, unless it is configured to be insecure.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tracing::{info, warn};

use crate::connection::HTTP2;
use crate::local::{LocalListener, SocketError, SocketFolder};
use crate::tls::{Tls, TlsError, TlsFiles};

/// All Envoys reconnect at once after an outage, and a client that does not fit in the backlog tries again only
/// after seconds. The kernel may allow less.
const BACKLOG: u32 = 4096;
/// How HTTP/1.1 is named in a TLS handshake.
const HTTP1: &str = "http/1.1";

/// An address that is bound and not served yet.
#[derive(Debug)]
pub struct BoundListener {
    /// What it serves.
    pub kind: ListenerKind,
    /// Secures connections over TCP. `None`: plain text.
    pub tls: Option<Tls>,
    /// Accepts the connections.
    pub(crate) socket: ListeningSocket,
}

/// Where clients connect.
#[derive(Debug)]
pub(crate) enum ListeningSocket {
    Tcp(TcpListener),
    Local(LocalListener),
}

/// A listener, as configured.
#[derive(Clone, Debug)]
pub struct ListenConfig {
    /// What it serves.
    pub kind: ListenerKind,
    /// Where it listens.
    pub address: SocketAddr,
    /// The certificates, if it has TLS.
    pub tls: Option<TlsFiles>,
    /// Whether other machines may connect without TLS.
    pub insecure: bool,
}

/// What a listener serves. It is displayed as in logs and in the names of options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub enum ListenerKind {
    /// The HTTP API.
    Api,
    /// Long polls for documents.
    Delivery,
    /// xDS.
    Xds,
    /// The HTTP API for the owner of the state directory, over a Unix socket.
    Admin,
}

/// Why a listener cannot be opened. Each message names the option to change.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The address cannot be bound.
    #[error("cannot listen on {} (--{})", .1, .0.option())]
    Bind(ListenerKind, SocketAddr, #[source] io::Error),
    /// Other machines could connect without TLS.
    #[error(
        "{1} (--{opt}) can be reached from other machines: pass --{0}-tls-cert and --{0}-tls-key, or --{0}-insecure to serve without TLS", opt = .0.option()
    )]
    Insecure(ListenerKind, SocketAddr),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

impl BoundListener {
    /// Binds an address that is served without TLS.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub fn plain(kind: ListenerKind, address: SocketAddr) -> Result<Self, ListenError> {
        Ok(Self {
            kind,
            tls: None,
            socket: ListeningSocket::Tcp(
                bind(address).map_err(|error| ListenError::Bind(kind, address, error))?,
            ),
        })
    }

    /// Binds a Unix socket with this name.
    ///
    /// # Errors
    /// When the path is too long, and when the system refuses.
    pub fn local(
        kind: ListenerKind,
        folder: &SocketFolder,
        name: &Path,
    ) -> Result<Self, SocketError> {
        Ok(Self {
            kind,
            tls: None,
            socket: ListeningSocket::Local(folder.bind(name)?),
        })
    }

    /// Binds an address. Its certificates are reloaded until `stop` becomes true.
    ///
    /// # Errors
    /// When the address cannot be bound, when the certificates cannot be used, and when there are none although
    /// other machines can connect and `insecure` is not set.
    pub fn open(config: ListenConfig, stop: &watch::Receiver<bool>) -> Result<Self, ListenError> {
        let kind = config.kind;
        let mut listener = Self::plain(kind, config.address)?;
        let address = listener.address().unwrap_or(config.address);
        match config.tls {
            Some(files) => {
                listener.tls = Some(Tls::open(files, kind.alpn(), stop.clone())?);
            }
            None if address.ip().is_loopback() => {}
            None if config.insecure => {
                warn!(listener = %kind, %address, "serving without TLS: documents and tokens are sent in plain text");
            }
            None => return Err(ListenError::Insecure(kind, address)),
        }
        if kind != ListenerKind::Api {
            info!(listener = %kind, %address, tls = listener.tls.is_some(), "listening for envoys");
        }
        Ok(listener)
    }

    /// The address, with the port that the system chose if it was 0.
    ///
    /// # Errors
    /// When the system does not say, and for a Unix socket.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match &self.socket {
            ListeningSocket::Tcp(listener) => listener.local_addr(),
            ListeningSocket::Local(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

impl ListenerKind {
    /// The option that gives its address.
    const fn option(self) -> &'static str {
        match self {
            Self::Api => "listen",
            Self::Delivery => "delivery-listen",
            Self::Xds => "xds-listen",
            Self::Admin => "state-dir",
        }
    }

    /// The protocols that it offers to TLS clients, the preferred one first.
    const fn alpn(self) -> &'static [&'static str] {
        match self {
            Self::Api | Self::Admin => &[HTTP1],
            // An Envoy may offer both and speak HTTP/1.1. One with HTTP/2 in its cluster offers only that.
            Self::Delivery => &[HTTP1, HTTP2],
            Self::Xds => &[HTTP2],
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use super::*;

    fn config(kind: ListenerKind, address: &str, insecure: bool) -> ListenConfig {
        ListenConfig {
            kind,
            address: address.parse().unwrap(),
            tls: None,
            insecure,
        }
    }

    #[tokio::test]
    async fn other_machines_need_tls_or_insecure() {
        let (_stop, stopped) = watch::channel(false);
        for (kind, option) in [
            (ListenerKind::Xds, "--xds-insecure"),
            (ListenerKind::Delivery, "--delivery-insecure"),
            (ListenerKind::Api, "--api-insecure"),
        ] {
            for (name, address, insecure, fine) in [
                ("loopback", "127.0.0.1:0", false, true),
                ("all interfaces", "0.0.0.0:0", false, false),
                ("all interfaces, insecure", "0.0.0.0:0", true, true),
            ] {
                let opened = BoundListener::open(config(kind, address, insecure), &stopped);
                match (opened, fine) {
                    (Ok(listener), true) => assert!(listener.tls.is_none(), "{name}"),
                    (Err(error), false) => {
                        assert!(error.to_string().contains(option), "{error}");
                    }
                    (opened, _) => panic!("{name}: {:?}", opened.err()),
                }
            }
        }
    }

    #[tokio::test]
    async fn address_in_use_is_reported_with_its_option() {
        let (_stop, stopped) = watch::channel(false);
        let any = "127.0.0.1:0".parse().unwrap();
        let taken = BoundListener::plain(ListenerKind::Api, any).unwrap();
        let address = taken.address().unwrap();
        let again = config(ListenerKind::Delivery, &address.to_string(), false);
        let error = BoundListener::open(again, &stopped).unwrap_err();
        let expected = format!("cannot listen on {address} (--delivery-listen)");
        assert_eq!(error.to_string(), expected);
        let source = error.source().unwrap().to_string();
        assert!(source.contains("in use"), "{source}");
    }
}
