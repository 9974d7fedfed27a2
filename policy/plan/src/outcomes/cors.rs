//! The CORS check of the Fetch standard: whether a browser lets a page of another origin read a response.

use xxhash_rust::xxh64::xxh64;

use super::preflight::Preflight;
use crate::headers::HeaderMap;

/// A request that is subject to the check.
#[derive(Debug)]
pub(super) struct CrossOrigin {
    /// A hash, so that the request needs no allocation.
    origin: u64,
    has_credentials: bool,
    preflight: Option<Box<Preflight>>,
}

impl CrossOrigin {
    /// `None` if a browser would not check the response.
    #[inline(never)]
    pub(super) fn new(origin: &[u8], request: HeaderMap<'_>) -> Option<Self> {
        let header = |name: &[u8]| request.all(name).next();
        let site = header(b"sec-fetch-site");
        let scheme = origin.strip_suffix(header(b":authority").unwrap_or_default());
        let is_same_origin =
            site == Some(b"same-origin") || scheme.is_some_and(|it| it.ends_with(b"://"));
        // Forms and beacons have an `Origin` too.
        let is_checked = header(b"sec-fetch-mode").is_none_or(|mode| mode == b"cors");
        (is_checked && !is_same_origin).then(|| Self {
            origin: xxh64(origin, 0),
            // Only a browser's cookies show that the page has asked for credentials.
            has_credentials: site.is_some() && header(b"cookie").is_some(),
            preflight: Preflight::of(request).map(Box::new),
        })
    }

    /// The hash of its origin, if it is a preflight.
    pub(super) fn preflight_origin(&self) -> Option<u64> {
        self.preflight.as_ref().map(|_| self.origin)
    }

    /// The hash of its origin and of the call that it prepares, if it is a preflight.
    pub(super) fn preflight_call(&self) -> Option<u64> {
        Some(self.origin ^ self.preflight.as_ref()?.call)
    }

    /// `read` puts the value of a response header into the buffer.
    pub(super) fn is_allowed(
        &self,
        read: impl Fn(&'static str, &mut Vec<u8>),
        buffer: &mut Vec<u8>,
    ) -> bool {
        self.check(self.has_credentials, &read, buffer)
    }

    /// The same for a page that sends credentials, which its preflight does not show.
    pub(super) fn is_allowed_with_credentials(
        &self,
        read: impl Fn(&'static str, &mut Vec<u8>),
        buffer: &mut Vec<u8>,
    ) -> bool {
        self.check(true, &read, buffer)
    }

    fn check(
        &self,
        has_credentials: bool,
        read: &dyn Fn(&'static str, &mut Vec<u8>),
        buffer: &mut Vec<u8>,
    ) -> bool {
        let mut check = |name, is_valid: &dyn Fn(&[u8]) -> bool| {
            read(name, buffer);
            is_valid(buffer)
        };
        let is_own =
            |origin: &[u8]| xxh64(origin, 0) == self.origin || origin == b"*" && !has_credentials;
        check("access-control-allow-origin", &is_own)
            && (!has_credentials || check("access-control-allow-credentials", &|it| it == b"true"))
            && self.preflight.as_ref().is_none_or(|asked| {
                check("access-control-allow-methods", &|it| {
                    asked.has_method_in(it, has_credentials)
                }) && check("access-control-allow-headers", &|it| {
                    asked.has_headers_in(it, has_credentials)
                })
            })
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    const APP: &str = "https://app.test";

    fn request(headers: &[(&str, &str)]) -> Option<CrossOrigin> {
        CrossOrigin::new(APP.as_bytes(), HeaderMap::new(&HeaderMap::encode(headers)))
    }

    #[test]
    fn only_calls_from_another_origin_are_checked() {
        for (header, expected) in [
            ((":authority", "api.test"), true),
            ((":authority", "p.test"), true),
            ((":authority", "app.test"), false),
            (("sec-fetch-site", "same-origin"), false),
            (("sec-fetch-mode", "cors"), true),
            (("sec-fetch-mode", "navigate"), false),
            (("sec-fetch-mode", "no-cors"), false),
        ] {
            assert_eq!(request(&[header]).is_some(), expected, "{header:?}");
        }
    }

    #[test]
    fn allowed_origin_must_match_exactly() {
        let script = &request(&[("cookie", "a=b")]).unwrap();
        let signed_in = &request(&[("cookie", "a=b"), ("sec-fetch-site", "same-site")]).unwrap();
        for (request, origin, credentials, expected) in [
            (script, APP, "", true),
            (script, "*", "", true),
            (script, "", "", false),
            (script, "null", "", false),
            (script, "http://localhost:3000", "", false),
            (script, "http://app.test", "", false),
            (script, "https://app.test/", "", false),
            (script, "https://*.test", "", false),
            (script, "https://app.test,https://app.test", "", false),
            (signed_in, APP, "true", true),
            (signed_in, APP, "", false),
            (signed_in, "*", "true", false),
        ] {
            let read = |name, buffer: &mut Vec<u8>| match name {
                "access-control-allow-origin" => *buffer = origin.into(),
                _ => *buffer = credentials.into(),
            };
            let found = request.is_allowed(read, &mut Vec::new());
            assert_eq!(found, expected, "{request:?}: {origin} {credentials}");
        }
    }
}
