//! Writes requests as clients may: any case of names, blanks around values, absolute targets, bodies in chunks with
//! trailers, and HTTP/2.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use axum::body::Bytes;
use axum::http;
use h2::client::SendRequest;
use ombre_tests::client::{Answer, Connection};
use tokio::net::TcpStream;

/// Connections to one server.
pub(crate) struct Wire {
    address: SocketAddr,
    one: Connection,
    two: SendRequest<Bytes>,
    /// How many requests were sent: it decides how the next one is written.
    sent: usize,
}

type Headers = [(&'static str, String)];

impl Wire {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        let (two, connection) = h2::client::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Self {
            address,
            one: Connection::open(address).await?,
            two,
            sent: 0,
        })
    }

    /// Sends a request, and returns the answer and how it was written.
    pub(crate) async fn ask(&mut self, headers: &Headers) -> Result<(Answer, String)> {
        self.sent += 1;
        if self.sent.is_multiple_of(4) {
            let answer = self.over_two(headers).await;
            let sent = format!("HTTP/2 {headers:#?}");
            return Ok((answer.with_context(|| sent.clone())?, sent));
        }
        let bytes = written(headers, self.sent);
        let sent = String::from_utf8_lossy(&bytes).into_owned();
        let is_head = sent.starts_with("HEAD");
        let answer = self.one.send(&bytes, is_head).await;
        let answer = answer.with_context(|| sent.clone())?;
        if answer.header("connection") == Some("close") {
            self.one = Connection::open(self.address).await?;
        }
        Ok((answer, sent))
    }

    pub(crate) async fn over_two(&mut self, headers: &Headers) -> Result<Answer> {
        let [(_, method), (_, host), (_, path), others @ ..] = headers else {
            anyhow::bail!("no request line");
        };
        let uri = format!("http://{host}{path}");
        let mut request = http::Request::builder().method(method.as_str()).uri(uri);
        for (name, value) in others {
            request = request.header(*name, value.as_str());
        }
        self.two = self.two.clone().ready().await?;
        let (response, _) = self.two.send_request(request.body(())?, true)?;
        let (parts, mut body) = response.await?.into_parts();
        let mut bytes = Vec::new();
        while let Some(part) = body.data().await {
            let part = part?;
            body.flow_control().release_capacity(part.len())?;
            bytes.extend_from_slice(&part);
        }
        let headers = parts.headers.iter().map(|(name, value)| {
            (
                name.to_string(),
                String::from_utf8_lossy(value.as_bytes()).into_owned(),
            )
        });
        Ok(Answer {
            status: parts.status.as_u16(),
            headers: headers.collect(),
            body: bytes,
        })
    }
}

/// A request over HTTP/1.1. `way` chooses how it is written.
fn written(headers: &Headers, way: usize) -> Vec<u8> {
    let find = |name| {
        headers
            .iter()
            .find(|(known, _)| *known == name)
            .map_or("", |(_, value)| value)
    };
    let (method, host, path) = (find(":method"), find(":authority"), find(":path"));
    let target = match way % 5 {
        0 => format!("http://{host}{path}"),
        _ => path.to_owned(),
    };
    let mut text = format!("{method} {target} HTTP/1.1\r\n");
    let host = ("host", host.to_owned());
    let others = headers.iter().filter(|(name, _)| !name.starts_with(':'));
    let noise = [
        ("x-empty", String::new()),
        ("accept-language", "de;q=0.5, *;q=0.1".to_owned()),
    ];
    for (at, (name, value)) in std::iter::once(&host)
        .chain(others)
        .chain(&noise)
        .enumerate()
    {
        let name = match (way + at) % 3 {
            0 => name.to_uppercase(),
            1 => name
                .split('-')
                .map(capitalized)
                .collect::<Vec<_>>()
                .join("-"),
            _ => (*name).to_owned(),
        };
        let blanks = ["", " ", "\t ", "  "].into_iter().cycle();
        let blank = |way: usize| blanks.clone().nth(way % 4).unwrap_or_default();
        let (before, after) = (blank(way + at), blank(way / 4 + at));
        text += &format!("{name}:{before}{value}{after}\r\n");
    }
    let has_body = !["GET", "HEAD"].contains(&method);
    text += match (has_body, way % 2) {
        (false, _) => "\r\n",
        (true, 0) => "Content-Length: 4\r\n\r\na=b&",
        (true, _) => {
            "Transfer-Encoding: chunked\r\nTrailer: x-sum\r\n\r\n3;ext=1\r\na=b\r\n0\r\nX-Sum: 3\r\n\r\n"
        }
    };
    text.into_bytes()
}

fn capitalized(word: &str) -> String {
    let (first, rest) = word.split_at(word.len().min(1));
    first.to_uppercase() + rest
}
