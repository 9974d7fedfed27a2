//! An upstream that ends its responses in every way that HTTP/1.1 has, and a client that takes whatever comes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client::Ask;
use crate::poll::{SOON, eventually};
use crate::upstream::Upstream;

const ONE_BYTE: &str = "200 OK\r\ncontent-length: 1000\r\n\r\nx";
const EVENT: &str =
    "200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n3\r\n:\n\n\r\n";

/// What the upstream does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conduct {
    /// Answers with this status.
    Status(u16),
    /// Answers as a gRPC server does that fails a call at once.
    FailedCall,
    /// Closes the connection without an answer.
    Reset,
    /// Never answers.
    Hang,
    /// Sends one of a thousand bytes, and closes the connection.
    CutOff,
    /// Sends one of a thousand bytes, and no more.
    Stall,
    /// Sends an event, and keeps the stream open.
    OpenStream,
    /// Sends an event, and closes the connection.
    BrokenStream,
    /// Switches protocols, and keeps the connection open.
    Upgrade,
    /// Redirects to `/shop/a`.
    Redirect,
}

/// A running upstream. Dropping it closes its connections.
#[derive(Debug)]
pub struct Misbehaving(JoinSet<()>);

impl Misbehaving {
    /// Takes the address of `upstream`. `conduct` gets the path of each request and its number.
    ///
    /// # Errors
    /// When the address does not become free.
    pub async fn in_place_of(
        upstream: &Upstream,
        conduct: impl Fn(&str, u64) -> Conduct + Send + Sync + 'static,
    ) -> Result<Self> {
        upstream.close();
        let bind = async || Ok(TcpListener::bind(upstream.address()).await?);
        let listener = eventually(SOON, "the address is free", bind).await?;
        let requests = AtomicU64::new(0);
        let conduct =
            Arc::new(move |path: &str| conduct(path, requests.fetch_add(1, Ordering::Relaxed)));
        let mut server = Self(JoinSet::new());
        server.0.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                let conduct = Arc::clone(&conduct);
                connections.spawn(async move { serve(stream, &*conduct).await });
            }
        });
        Ok(server)
    }
}

async fn serve(stream: TcpStream, conduct: impl Fn(&str) -> Conduct) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let conduct = conduct(head.split(' ').nth(1).unwrap_or_default());
        let sent = match conduct {
            Conduct::Status(status) => Some(&*format!("{status} X\r\ncontent-length: 0\r\n\r\n")),
            Conduct::FailedCall => Some(
                "200 OK\r\ncontent-type: application/grpc\r\ngrpc-status: 13\r\ncontent-length: 0\r\n\r\n",
            ),
            Conduct::Redirect => {
                Some("302 X\r\nlocation: http://shop.test/shop/a\r\ncontent-length: 0\r\n\r\n")
            }
            Conduct::Reset | Conduct::Hang => None,
            Conduct::CutOff | Conduct::Stall => Some(ONE_BYTE),
            Conduct::OpenStream | Conduct::BrokenStream => Some(EVENT),
            Conduct::Upgrade => Some("101 X\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n"),
        };
        if let Some(sent) = sent {
            stream
                .write_all(format!("HTTP/1.1 {sent}").as_bytes())
                .await?;
        }
        match conduct {
            Conduct::Status(_) | Conduct::FailedCall | Conduct::Redirect => {}
            Conduct::Reset | Conduct::CutOff | Conduct::BrokenStream => return Ok(()),
            Conduct::Hang | Conduct::Stall | Conduct::OpenStream | Conduct::Upgrade => {
                return Ok(copy(&mut stream, &mut sink()).await.map(drop)?);
            }
        }
    }
}

/// Sends a request over a connection of its own, and reads until Envoy closes that or `patience` is over.
///
/// # Errors
/// When the request cannot be sent.
pub async fn ask_and_leave(address: SocketAddr, ask: Ask, patience: Duration) -> Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    stream
        .write_all(&ask.header("connection", "close").encode())
        .await?;
    drop(timeout(patience, stream.read_to_end(&mut Vec::new())).await);
    Ok(())
}
