//! What a filter entry does for a request where the listener has no lines of ombre's: it removes forged headers, names
//! the cluster, and adds the response's headers.

mod deprecation;

use std::iter;

use ombre_plan::headers::HeaderMap;
use ombre_plan::page::{self, Pin};
use ombre_plan::routing::Routing;

use crate::config::{EntryConfig, Token};
use crate::host::{HttpResponse, HttpStream};
use crate::request_table::RequestTable;

/// Among the headers of a response, these names stand for a `set-cookie` with a pin. No header has such a name.
const PIN: &str = ":pin";
const PIN_IF_UNCACHED: &str = ":pin-if-uncached";

/// How a listener and its filter share the work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// The listener, which comes over xDS, removes forged headers, and copies request headers to the response.
    #[default]
    Listener,
    /// The filter does both, and a mesh's routes match a header with this secret.
    Match(Token),
    /// The filter does both, and cluster specifiers match a header with this secret.
    Specifier(Token),
}

/// The headers that a response is to get. Each name and value follows its length.
#[derive(Debug, Default)]
pub struct ResponseHeaders(pub(crate) Vec<u8>);

/// The headers of the responses that one thread waits for.
#[derive(Debug, Default)]
pub struct PendingResponses {
    waiting: RequestTable<ResponseHeaders>,
    /// The `set-cookie` of the last request, if that ended without a response.
    undelivered: Option<Vec<u8>>,
}

impl Form {
    /// The form that a filter entry asks for.
    pub fn of(entry: &EntryConfig) -> Self {
        match entry.specifier {
            true => Self::Specifier(entry.secret.clone()),
            false => Self::Match(entry.secret.clone()),
        }
    }

    /// How routes follow a decision.
    pub const fn routing(&self) -> Routing {
        match self {
            Self::Listener => Routing::ClusterHeader,
            Self::Match(_) | Self::Specifier(_) => Routing::Match,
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
            self.0.extend_from_slice(&part.len().to_le_bytes());
            self.0.extend_from_slice(part);
        }
    }

    pub(crate) fn push_pin(&mut self, pin: Pin, cookie: &[u8]) {
        let name = match pin {
            Pin::Required => PIN,
            Pin::IfUncached => PIN_IF_UNCACHED,
        };
        self.push(name, cookie);
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = self.0.as_slice();
        let mut next = move || {
            let length = rest.split_off(..size_of::<usize>())?.try_into().ok()?;
            rest.split_off(..usize::from_le_bytes(length))
        };
        iter::from_fn(move || next().zip(next()))
    }

    fn get(&self, wanted: &str) -> Option<&[u8]> {
        let found = self.iter().find(|(name, _)| *name == wanted.as_bytes());
        found.map(|(_, value)| value)
    }

    /// The filter's own headers replace those of the next hop. The others join the application's.
    fn write(&self, host: &impl HttpResponse, head: &mut Vec<u8>) {
        for (name, value) in self.iter() {
            match name.starts_with(b"x-ombre-") {
                true => host.set_response_header(name, value),
                false if name == PIN.as_bytes() => write_pin(host, head, Pin::Required, value),
                false if name == PIN_IF_UNCACHED.as_bytes() => {
                    write_pin(host, head, Pin::IfUncached, value)
                }
                false if (name, value) == (b"cache-control", b"no-store") => {
                    forbid_storing(host, head)
                }
                false if (name, value) == (b"cache-control", b"private") => {
                    host.add_response_header(name, value);
                    forbid_sharing(host, head);
                }
                false if matches!(name, b"deprecation" | b"sunset" | b"link") => {
                    if let Some(merged) = deprecation::merged(name, value, read(host, head)) {
                        host.set_response_header(name, &merged);
                    }
                }
                false if name == b"vary" && page::varies_by_anything(read(host, head)) => {}
                false => host.add_response_header(name, value),
            }
        }
    }
}

/// Keeps the current response out of every cache.
pub(crate) fn forbid_storing(host: &impl HttpResponse, head: &mut Vec<u8>) {
    forbid_sharing(host, head);
    host.set_response_header(b"cache-control", b"no-store");
}

/// CDNs prefer their own headers to `Cache-Control` (RFC 9213).
#[inline(never)]
fn forbid_sharing(host: &impl HttpResponse, head: &mut Vec<u8>) {
    for (name, forbidding) in page::cache_overrides(read(host, head)) {
        host.set_response_header(name, forbidding);
    }
}

#[inline(never)]
fn write_pin(host: &impl HttpResponse, head: &mut Vec<u8>, pin: Pin, cookie: &[u8]) {
    if page::sets_pin(pin, read(host, head)) {
        host.add_response_header(b"set-cookie", cookie);
    }
}

/// The headers of the current response, which `head` keeps for the next caller.
fn read<'h>(host: &impl HttpResponse, head: &'h mut Vec<u8>) -> HeaderMap<'h> {
    if head.is_empty() {
        host.response_headers(head);
    }
    HeaderMap::new(head)
}

impl PendingResponses {
    /// Keeps the headers until the response to the request `id` comes.
    pub fn keep(&mut self, id: u64, headers: ResponseHeaders) {
        self.waiting.insert(id, headers);
    }

    /// Call this after each decision. An internal redirect ends a request without a response, and at once starts another
    /// one with the edited headers. If that has the cookie that was minted for the first, its response must set it.
    #[inline]
    pub fn follow_redirect(&mut self, host: &impl HttpStream, id: u64) {
        if let Some(set_cookie) = self.undelivered.take() {
            self.deliver(host, id, &set_cookie);
        }
    }

    /// No client has seen the cookie, so none can send it.
    #[cold]
    fn deliver(&mut self, host: &impl HttpStream, id: u64, set_cookie: &[u8]) {
        let minted = set_cookie.split(|byte| *byte == b';').next();
        let mut sent = Vec::new();
        host.request_headers(&mut sent);
        let lines = HeaderMap::new(&sent)
            .iter()
            .filter(|(name, _)| *name == b"cookie");
        let mut cookies = lines.flat_map(|(_, line)| line.split(|byte| *byte == b';'));
        if cookies.any(|cookie| Some(cookie.trim_ascii()) == minted) {
            let headers = self.waiting.entry(id).or_default();
            headers.push("set-cookie", set_cookie);
            if headers.get("cache-control").is_none() {
                headers.push("cache-control", b"private");
            }
        }
    }

    /// Adds them to the current response, which is from the upstream or from Envoy.
    pub fn on_response_headers(&mut self, host: &impl HttpResponse, id: u64) {
        self.on_response_head(host, id, &mut Vec::new());
    }

    /// The same, with the response's headers in `head` if they have been read.
    pub(crate) fn on_response_head(
        &mut self,
        host: &impl HttpResponse,
        id: u64,
        head: &mut Vec<u8>,
    ) {
        if let Some(headers) = self.take(id) {
            headers.write(host, head);
        }
    }

    /// A request has ended, perhaps without a response.
    pub fn on_end(&mut self, id: u64) {
        if let Some(headers) = self.take(id) {
            self.undelivered = headers.get("set-cookie").map(<[u8]>::to_vec);
        }
    }

    fn take(&mut self, id: u64) -> Option<ResponseHeaders> {
        (!self.waiting.is_empty()).then(|| self.waiting.remove(&id))?
    }
}

#[cfg(test)]
mod tests;
