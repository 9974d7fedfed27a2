//! The mix as an inner service of a call chain gets it: each request with the context of its user.

use std::net::SocketAddr;

use anyhow::{Result, ensure};

use super::{agreement, mix};

/// The service at this listener is behind itself, so it issues the contexts that it then accepts.
pub(super) fn mix_for(listener: SocketAddr) -> Result<Vec<Vec<u8>>> {
    let requests = mix::all();
    let issued = forwarded_baggage(listener, &requests)?;
    ensure!(issued.iter().any(Option::is_some), "no context was issued");
    let calls = requests.iter().zip(&issued).map(|(request, baggage)| {
        baggage
            .as_ref()
            .map_or_else(|| request.clone(), |line| with_header(request, line))
    });
    let calls = Vec::from_iter(calls);
    // A refused context would be replaced by a newer one.
    ensure!(
        forwarded_baggage(listener, &calls)? == issued,
        "the contexts are not accepted"
    );
    Ok(calls)
}

/// A request of no service has none.
fn forwarded_baggage(listener: SocketAddr, requests: &[Vec<u8>]) -> Result<Vec<Option<String>>> {
    let echoed = Vec::from_iter(
        requests
            .iter()
            .map(|request| with_header(request, "x-bench-echo: 1")),
    );
    let received = agreement::received(listener, &echoed)?.into_iter();
    Ok(received
        .map(|lines| {
            lines
                .into_iter()
                .find(|line| line.contains("ombre-context="))
        })
        .collect())
}

fn with_header(request: &[u8], line: &str) -> Vec<u8> {
    [
        request.trim_ascii_end(),
        b"\r\n",
        line.as_bytes(),
        b"\r\n\r\n",
    ]
    .concat()
}
