//! What a filter entry does for a request where the listener has no lines of ombre's: it removes forged headers, names
//! the twin route, and adds the response's headers.

use ombre_plan::headers::HeaderMap;
use ombre_plan::routing::Routing;

use crate::config::Token;
use crate::host::{HttpResponse, HttpStream};
use crate::request_table::RequestTable;

/// Separates the names and values of [`ResponseHeaders`]. Envoy allows it in neither.
const END: u8 = 0;

/// How a listener and its filter share the work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// The listener removes forged headers, and copies request headers to the response.
    #[default]
    Listener,
    /// The filter does both. The listener sets the default of `x-ombre-cluster`.
    ClusterHeader,
    /// The filter does both, and routes match a header with this secret.
    Match(Token),
}

/// The headers that a response is to get.
#[derive(Debug, Default)]
pub struct ResponseHeaders(pub(crate) Vec<u8>);

/// The headers of the responses that one thread waits for.
#[derive(Debug, Default)]
pub struct PendingResponses(RequestTable<ResponseHeaders>);

impl Form {
    /// How routes follow a decision.
    pub const fn routing(&self) -> Routing {
        match self {
            Self::Listener | Self::ClusterHeader => Routing::ClusterHeader,
            Self::Match(_) => Routing::Match,
        }
    }

    /// Removes what only the filter may write, and returns whether the request had any of it.
    pub(crate) fn remove_forged(&self, host: &impl HttpStream, sent: HeaderMap<'_>) -> bool {
        if *self == Self::Listener {
            return false;
        }
        let mut is_changed = false;
        for (name, value) in sent.iter() {
            match name {
                b"x-ombre-cluster" if *self == Self::ClusterHeader => continue,
                // Many servers read a `_` as a `-`.
                [
                    b'x',
                    b'-' | b'_',
                    b'o',
                    b'm',
                    b'b',
                    b'r',
                    b'e',
                    b'-' | b'_',
                    ..,
                ] => {
                    host.remove_request_header(&String::from_utf8_lossy(name));
                }
                // An upgrade keeps this header, and the next proxy removes every header that it names.
                b"connection" if !value.eq_ignore_ascii_case(b"upgrade") => {
                    host.set_request_header("connection", b"upgrade");
                }
                _ => continue,
            }
            is_changed = true;
        }
        is_changed
    }
}

impl ResponseHeaders {
    pub(crate) fn push(&mut self, name: &str, value: &[u8]) {
        for part in [name.as_bytes(), value] {
            self.0.extend_from_slice(part);
            self.0.push(END);
        }
    }

    /// The filter's own headers replace those of the next hop. The others join the application's.
    fn write(&self, host: &impl HttpResponse) {
        let mut parts = self.0.split(|byte| *byte == END);
        while let (Some(name), Some(value)) = (parts.next(), parts.next()) {
            match name.starts_with(b"x-ombre-") {
                true => host.set_response_header(name, value),
                false => host.add_response_header(name, value),
            }
        }
    }
}

impl PendingResponses {
    /// Keeps the headers until the response to the request `id` comes.
    pub fn keep(&mut self, id: u64, headers: ResponseHeaders) {
        self.0.insert(id, headers);
    }

    /// Adds them to the current response, which is from the upstream or from Envoy.
    pub fn on_response_headers(&mut self, host: &impl HttpResponse, id: u64) {
        if let Some(headers) = self.take(id) {
            headers.write(host);
        }
    }

    /// A request has ended, perhaps without a response.
    pub fn on_end(&mut self, id: u64) {
        self.take(id);
    }

    fn take(&mut self, id: u64) -> Option<ResponseHeaders> {
        (!self.0.is_empty()).then(|| self.0.remove(&id))?
    }
}

#[cfg(test)]
mod tests;
