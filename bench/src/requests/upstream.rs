//! The upstream of every case. It answers at once, with a thread per connection, and echoes requests that
//! have the header `x-bench-echo`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;

use anyhow::Result;
use ombre_tests::compression::gzip;

const ANSWER: &[u8] =
    b"HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\ncontent-length: 3\r\n\r\nok\n";

/// Requests that accept this type get 2 KiB of JSON, compressed with gzip.
pub(crate) const JSON: &str = "application/x-bench+json";

/// An order with 22 items.
fn json_answer() -> Result<Vec<u8>> {
    let items = (1..=22).map(|it: u32| {
        let (sku, title, price) = (it * 7919 % 10_000, it.wrapping_mul(0x9e37_79b9), it * 37 % 900);
        format!(
            r#"{{"sku":"tea-{sku}","title":"Green tea, blend {title:x}","count":{it},"price":{price},"tags":["new"]}}"#
        )
    });
    let items = Vec::from_iter(items).join(",");
    let body = gzip(format!(r#"{{"code":0,"id":1742,"items":[{items}],"total":187}}"#).as_bytes())?;
    let head = format!(
        "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    Ok([head.into_bytes(), body].concat())
}

/// Starts an upstream that runs as long as this program. Its answers to `x-bench-echo` begin with `name`.
pub(crate) fn start(name: &'static str) -> Result<SocketAddr> {
    let json = json_answer()?;
    serve(move |stream, head| {
        let has = |text: &str| head.windows(text.len()).any(|it| it == text.as_bytes());
        if !has("x-bench-echo") {
            return stream.write_all(if has(JSON) { &json } else { ANSWER });
        }
        let length = name.len() + 1 + head.len();
        write!(
            stream,
            "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{name}\n"
        )?;
        stream.write_all(head)
    })
}

/// Serves requests on a port of its own, of which only POST may have a body.
pub(crate) fn serve(
    answer: impl Fn(&mut TcpStream, &[u8]) -> std::io::Result<()> + Clone + Send + 'static,
) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let answer = answer.clone();
            thread::spawn(move || connection(stream, answer));
        }
    });
    Ok(address)
}

/// Serves a connection until it is closed.
fn connection(
    mut stream: TcpStream,
    answer: impl Fn(&mut TcpStream, &[u8]) -> std::io::Result<()>,
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (mut request, mut part) = (Vec::new(), [0; 8192]);
    loop {
        let count = stream.read(&mut part)?;
        if count == 0 {
            return Ok(());
        }
        request.extend_from_slice(part.get(..count).unwrap_or_default());
        if is_complete(&request) {
            answer(&mut stream, &request)?;
            request.clear();
        }
    }
}

fn is_complete(request: &[u8]) -> bool {
    if !request.starts_with(b"POST ") {
        return request.ends_with(b"\r\n\r\n");
    }
    let text = String::from_utf8_lossy(request);
    let mut lines = text.lines().take_while(|line| !line.is_empty());
    let length = lines.find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    body(request).is_some_and(|body| body.len() >= length.unwrap_or(0))
}

/// What follows the head of a request.
pub(crate) fn body(request: &[u8]) -> Option<&[u8]> {
    request.get(
        request
            .windows(4)
            .position(|window| window == b"\r\n\r\n")?
            + 4..,
    )
}
