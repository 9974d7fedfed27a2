//! Decides from the head of a response whether it sets the pin that its request has prepared.

use crate::headers::HeaderMap;

/// A browser shows these in place of the open page. It may download any other type.
const DISPLAYED: [&str; 4] = [
    "text/html",
    "application/xhtml",
    "text/plain",
    "application/json",
];

/// Which pages set a pin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pin {
    /// Any page.
    Required,
    /// Only one that no shared cache would serve.
    IfUncached,
}

/// Whether a response sets the pin.
pub fn sets_pin(pin: Pin, response: HeaderMap<'_>) -> bool {
    is_page(response) && (pin == Pin::Required || !may_be_shared(response))
}

/// After a download, a redirect or an empty response, the old page may still be open.
fn is_page(response: HeaderMap<'_>) -> bool {
    response.iter().all(|(name, value)| match name {
        b":status" => value == b"304" || !matches!(value, b"204" | b"205" | [b'3', ..]),
        b"content-type" => DISPLAYED.iter().any(|kind| begins(value, kind)),
        b"content-disposition" => begins(value, "inline"),
        _ => true,
    })
}

/// The headers that would make a CDN or a proxy store a response in spite of its `Cache-Control`, each with the value
/// that forbids that.
pub fn cache_overrides(response: HeaderMap<'_>) -> impl Iterator<Item = (&[u8], &'static [u8])> {
    response.iter().filter_map(|(name, value)| {
        let forbidding: &[u8] = match name {
            b"x-accel-expires" => b"0",
            // The proxy must still assemble the page.
            b"surrogate-control" if asks_for_esi(value) => br#"no-store, content="ESI/1.0""#,
            b"surrogate-control" => b"no-store",
            _ if name.ends_with(b"cdn-cache-control") => b"no-store",
            _ => return None,
        };
        // `Surrogate-Control` has no `private`.
        let is_private = name.ends_with(b"cache-control") && has_directive(value, b"private");
        let is_forbidden = directives(forbidding).all(|it| has_directive(value, it));
        (!is_private && !is_forbidden).then_some((name, forbidding))
    })
}

/// Whether a response has `Vary: *`. nginx and Varnish store it once that is part of a list.
pub fn varies_by_anything(response: HeaderMap<'_>) -> bool {
    response.all(b"vary").any(|it| has_directive(it, b"*"))
}

fn asks_for_esi(surrogate_control: &[u8]) -> bool {
    surrogate_control.windows(7).any(|it| it == b"ESI/1.0")
}

/// Caches give a default lifetime to a response that states none.
fn may_be_shared(response: HeaderMap<'_>) -> bool {
    let mut is_private = response.all(b"set-cookie").next().is_some();
    let (mut is_expired, mut has_shared_lifetime) = (false, false);
    for value in response.all(b"cache-control") {
        for directive in directives(&value.to_ascii_lowercase()) {
            match directive {
                b"private" | b"no-store" | b"no-cache" => is_private = true,
                b"max-age=0" | b"s-maxage=0" => is_expired = true,
                _ => {
                    has_shared_lifetime |=
                        directive.starts_with(b"s-maxage") || directive.starts_with(b"stale-")
                }
            }
        }
    }
    cache_overrides(response).next().is_some()
        || !is_private && (!is_expired || has_shared_lifetime)
}

fn directives(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
}

fn has_directive(value: &[u8], wanted: &[u8]) -> bool {
    directives(value).any(|it| it.eq_ignore_ascii_case(wanted))
}

#[inline(never)] // Each copy would add to the wasm.
fn begins(value: &[u8], start: &str) -> bool {
    value
        .get(..start.len())
        .is_some_and(|it| it.eq_ignore_ascii_case(start.as_bytes()))
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn override_keeps_edge_side_includes() {
        let encoded =
            HeaderMap::encode(&[("surrogate-control", r#"max-age=9, content="ESI/1.0""#)]);
        let found = Vec::from_iter(cache_overrides(HeaderMap::new(&encoded)).map(|it| it.1));
        assert_eq!(found, [br#"no-store, content="ESI/1.0""#]);
    }

    #[test]
    fn only_pages_are_pinned_and_between_releases_only_uncached_ones() {
        let (never, in_release, always) = ([false, false], [true, false], [true, true]);
        for (head, expected) in [
            ("content-type: text/html; charset=utf-8", in_release),
            ("cache-control: public, max-age=60", in_release),
            ("cache-control: max-age=0, s-maxage=60", in_release),
            (
                "cache-control: max-age=0, stale-while-revalidate=60",
                in_release,
            ),
            ("cache-control: no-cache=\"set-cookie\"", in_release),
            (
                "cache-control: no-store\ncdn-cache-control: max-age=60",
                in_release,
            ),
            ("cache-control: max-age=60, s-maxage=0", always),
            ("cache-control: public, max-age=0", always),
            ("cache-control: max-age=60\ncache-control: Private", always),
            (":status: 304\ncache-control: no-cache", always),
            (
                "cache-control: private\ncdn-cache-control: No-Store",
                always,
            ),
            ("cache-control: private\ncdn-cache-control: private", always),
            (
                "cache-control: private\nsurrogate-control: no-store",
                always,
            ),
            ("cache-control: private\nx-accel-expires: 0", always),
            ("cache-control: private\nx-accel-expires: 60", in_release),
            (
                "cache-control: public\nsurrogate-control: no-store",
                in_release,
            ),
            ("set-cookie: a=b", always),
            (":status: 302\nset-cookie: a=b", never),
            (":status: 204", never),
            ("content-type: text/csv", never),
            ("content-disposition: attachment; filename=a.html", never),
        ] {
            let encoded = HeaderMap::encode(&Vec::from_iter(
                head.lines().filter_map(|it| it.split_once(": ")),
            ));
            let found =
                [Pin::Required, Pin::IfUncached].map(|pin| sets_pin(pin, HeaderMap::new(&encoded)));
            assert_eq!(found, expected, "{head}");
        }
    }
}
