//! The accept loop that every port uses. It bounds the number of connections and the time that a TLS handshake
//! may take, and survives a process that has run out of open files.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::geteuid;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;
use tracing::field::display;
use tracing::{debug, error, warn};

use crate::connection::{Connection, Hangup, Socket};
use crate::listener::{BoundListener, ListenerKind, ListeningSocket};
use crate::log_limit::LogLimit;
use crate::peer::Peer;
use crate::tls::Tls;

/// Without a free file descriptor no connection can be accepted: some may be closed in this time.
const PAUSE: Duration = Duration::from_secs(1);

/// Failed handshakes: a client tries again every few seconds.
static HANDSHAKES: LogLimit = LogLimit::new();
/// Connections that wait or cannot be accepted.
static OVERLOAD: LogLimit = LogLimit::new();

/// How many connections one listener accepts, and how fast they have to agree on TLS.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLimits {
    /// Connections at a time.
    pub connections: usize,
    /// What happens to a connection above that.
    pub when_full: WhenFull,
    /// How long the TLS handshake may take.
    pub handshake: Duration,
}

/// What happens to a connection for which there is no place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenFull {
    /// It waits in the kernel's backlog until another one closes.
    Wait,
    /// It is closed at once, so that the client can go to another controller.
    Close,
}

/// Accepts the connections of one listener.
pub struct Acceptor {
    listener: BoundListener,
    limits: AcceptLimits,
    places: Arc<Semaphore>,
    stop: watch::Receiver<bool>,
}

/// An accepted connection.
pub struct Accepted {
    /// The connection before any TLS.
    pub socket: Socket,
    place: OwnedSemaphorePermit,
    client: Client,
    kind: ListenerKind,
    tls: Option<Tls>,
    handshake_limit: Duration,
    stop: watch::Receiver<bool>,
}

/// What is known of a client when it connects.
#[derive(Clone, Debug)]
struct Client {
    peer: Peer,
    /// `None` on a Unix socket.
    address: Option<SocketAddr>,
}

impl Acceptor {
    /// Accepts until `stop` becomes true.
    pub fn new(listener: BoundListener, limits: AcceptLimits, stop: watch::Receiver<bool>) -> Self {
        Self {
            listener,
            limits,
            places: Arc::new(Semaphore::new(limits.connections)),
            stop,
        }
    }

    /// The next connection. `None` once `stop` is true.
    pub async fn next(&mut self) -> Option<Accepted> {
        let mut stop = self.stop.clone();
        let (socket, client, place) = tokio::select! {
            accepted = self.accept() => accepted,
            _ = stop.wait_for(|stop| *stop) => return None,
        };
        Some(Accepted {
            socket,
            place,
            client,
            kind: self.listener.kind,
            tls: self.listener.tls.clone(),
            handshake_limit: self.limits.handshake,
            stop,
        })
    }

    async fn accept(&self) -> (Socket, Client, OwnedSemaphorePermit) {
        loop {
            let place = match self.limits.when_full {
                WhenFull::Wait => self.wait_for_place().await,
                WhenFull::Close => None,
            };
            let (socket, client) = self.accept_socket().await;
            let place = place.or_else(|| Arc::clone(&self.places).try_acquire_owned().ok());
            if let Some(place) = place {
                return (socket, client, place);
            }
            debug!(listener = %self.listener.kind, client = client.address.map(display), "connection closed: connection limit reached");
        }
    }

    async fn wait_for_place(&self) -> Option<OwnedSemaphorePermit> {
        if self.places.available_permits() == 0 {
            let (listener, limit) = (self.listener.kind, self.limits.connections);
            if OVERLOAD.pass("limit") {
                warn!(%listener, limit, "connection limit reached: new connections wait until one closes");
            }
        }
        // Fails only when the semaphore is closed, which it never is.
        Arc::clone(&self.places).acquire_owned().await.ok()
    }

    async fn accept_socket(&self) -> (Socket, Client) {
        let listener = self.listener.kind;
        loop {
            match self.listener.accept().await {
                Ok((socket, client)) if client.may_connect() => return (socket, client),
                Ok((_, client)) => {
                    warn!(%listener, ?client.peer, "connection refused: the peer runs as another user")
                }
                Err(error) if is_of_one_client(&error) => {}
                Err(error) => {
                    if OVERLOAD.pass(&error.to_string()) {
                        error!(%listener, %error, "cannot accept connections");
                    }
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

impl BoundListener {
    async fn accept(&self) -> io::Result<(Socket, Client)> {
        let listener = match &self.socket {
            ListeningSocket::Tcp(listener) => {
                let (stream, address) = listener.accept().await?;
                let client = Client {
                    peer: Peer::ANONYMOUS,
                    address: Some(address),
                };
                return Ok((Either::Left(stream), client));
            }
            ListeningSocket::Local(local) => &local.listener,
        };
        let (stream, _) = listener.accept().await?;
        let peer = match self.kind {
            ListenerKind::Admin => Peer::AdminSocket {
                uid: stream.peer_cred()?.uid(),
            },
            ListenerKind::Api | ListenerKind::Delivery | ListenerKind::Xds => Peer::LocalSocket,
        };
        let client = Client {
            peer,
            address: None,
        };
        Ok((Either::Right(stream), client))
    }
}

impl Client {
    /// The permissions of the admin socket allow only its owner and root. This holds also where somebody has changed
    /// them.
    fn may_connect(&self) -> bool {
        match self.peer {
            Peer::AdminSocket { uid } => uid == 0 || uid == geteuid().as_raw(),
            Peer::LocalSocket | Peer::Network { .. } => true,
        }
    }
}

impl Accepted {
    /// Agrees on TLS, where the listener has TLS. `None` when that fails, takes too long or the server stops.
    pub async fn secure(mut self) -> Option<Connection> {
        let (listener, address) = (self.kind, self.client.address);
        let ready = move |stream, peer| Connection {
            stream,
            peer,
            address,
            hangup: Hangup::default(),
            _place: self.place,
        };
        let (tcp, tls) = match (self.socket, self.tls) {
            (Either::Left(tcp), Some(tls)) => (tcp, tls),
            (socket, _) => return Some(ready(Either::Left(socket), self.client.peer)),
        };
        // Boxed, so that a task that goes on to serve the connection does not keep the size of a handshake.
        let handshake = Box::pin(tls.accept(tcp));
        let agreed = tokio::select! {
            agreed = timeout(self.handshake_limit, handshake) => agreed,
            _ = self.stop.wait_for(|stop| *stop) => return None,
        };
        let client = address.map(display);
        match agreed {
            Ok(Ok((stream, names))) => {
                let certificate = names.map(Arc::new);
                return Some(ready(Either::Right(stream), Peer::Network { certificate }));
            }
            Ok(Err(error)) if error.kind() == ErrorKind::InvalidData => {
                if HANDSHAKES.pass(&error.to_string()) {
                    warn!(%listener, client, %error, "connection refused: the TLS handshake failed");
                }
            }
            // A health check may only connect.
            Ok(Err(error)) => {
                debug!(%listener, client, %error, "connection closed before the TLS handshake completed");
            }
            Err(_) => {
                debug!(%listener, client, "connection closed: the TLS handshake timed out")
            }
        }
        None
    }
}

/// Whether the error concerns one client, so that the next one can be accepted at once.
fn is_of_one_client(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset
    )
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[test]
    fn only_errors_of_one_client_are_ignored() {
        const ECONNABORTED: i32 = 103;
        const EMFILE: i32 = 24;
        for (name, code, expected) in [
            ("aborted", ECONNABORTED, true),
            ("no file descriptor", EMFILE, false),
        ] {
            let error = io::Error::from_raw_os_error(code);
            assert_eq!(is_of_one_client(&error), expected, "{name}");
        }
    }

    #[tokio::test]
    async fn full_listener_can_close_new_connections() {
        let listener =
            BoundListener::plain(ListenerKind::Xds, "127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.address().unwrap();
        let limits = AcceptLimits {
            connections: 1,
            when_full: WhenFull::Close,
            handshake: PAUSE,
        };
        let (_stop, stopped) = watch::channel(false);
        let mut acceptor = Acceptor::new(listener, limits, stopped);
        let _first = TcpStream::connect(address).await.unwrap();
        let first = acceptor.next().await.unwrap();
        let second = TcpStream::connect(address).await.unwrap();
        let closed = async {
            let _ = second.readable().await;
            second.try_read(&mut [0]).unwrap_or_default()
        };
        tokio::select! {
            _ = acceptor.next() => panic!("accepted above the limit"),
            read = closed => assert_eq!(read, 0),
        }
        drop(first);
        let _third = TcpStream::connect(address).await.unwrap();
        assert!(acceptor.next().await.is_some());
    }
}
