//! What a browser's preflight asks for beside its origin, by the Fetch standard.

use xxhash_rust::xxh64::xxh64;

use super::endpoint::segments;
use crate::headers::HeaderMap;

/// Servers echo the list, so comparing all of a long one would take quadratic time.
const MOST_HEADERS: usize = 32;

#[derive(Debug)]
pub(super) struct Preflight {
    method: Vec<u8>,
    headers: Vec<u8>,
    /// A hash of the method, the headers and the path without its IDs.
    pub(super) call: u64,
}

impl Preflight {
    pub(super) fn of(request: HeaderMap<'_>) -> Option<Self> {
        let header = |name: &[u8]| request.all(name).next();
        if header(b":method")? != b"OPTIONS" {
            return None;
        }
        let method = header(b"access-control-request-method")?.to_vec();
        let headers = header(b"access-control-request-headers")
            .unwrap_or_default()
            .to_vec();
        let words = segments(header(b":path").unwrap_or_default())
            .filter(|it| !it.iter().any(u8::is_ascii_digit));
        let call = words
            .chain([&*method, &*headers])
            .fold(0, |seed, part| xxh64(part, seed));
        Some(Self {
            method,
            headers,
            call,
        })
    }

    /// Takes the value of `Access-Control-Allow-Methods`. With credentials, `*` is no wildcard.
    pub(super) fn has_method_in(&self, allowed: &[u8], has_credentials: bool) -> bool {
        matches!(&*self.method, b"GET" | b"HEAD" | b"POST")
            || items(allowed).any(|it| it == b"*" && !has_credentials || it == self.method)
    }

    /// Takes the value of `Access-Control-Allow-Headers`.
    pub(super) fn has_headers_in(&self, allowed: &[u8], has_credentials: bool) -> bool {
        let is_allowed = |name| {
            items(allowed).any(|it| it == b"*" && !has_credentials || it.eq_ignore_ascii_case(name))
        };
        items(&self.headers).take(MOST_HEADERS).all(is_allowed)
    }
}

fn items(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    let items = list.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    items.filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn method_and_every_header_must_be_allowed() {
        for (method, headers, allowed, expected) in [
            ("POST", "", ["", ""], true),
            ("PUT", "", ["GET, PUT", ""], true),
            ("PUT", "x-a", ["*", "*"], true),
            ("PUT", "", ["GET, POST", "*"], false),
            ("GET", "x-a,x-b", ["", "X-B, X-A"], true),
            ("GET", "x-a,x-b", ["*", "x-a, x-bc"], false),
        ] {
            let preflight = Preflight {
                call: 0,
                method: method.into(),
                headers: headers.into(),
            };
            let [methods, names] = allowed.map(str::as_bytes);
            let passes = |has_credentials| {
                preflight.has_method_in(methods, has_credentials)
                    && preflight.has_headers_in(names, has_credentials)
            };
            assert_eq!(passes(true), expected && allowed != ["*", "*"]);
            let found = passes(false);
            assert_eq!(found, expected, "{method} {headers}: {allowed:?}");
        }
    }
}
