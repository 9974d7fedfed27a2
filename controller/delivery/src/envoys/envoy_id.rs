//! Who an Envoy is, by the headers of its polls.

use axum::http::HeaderMap;
use ombre_api::envoys::EnvoyId;

/// The longest value of most headers.
pub(super) const LONGEST_NAME: usize = 256;
const LONGEST_INSTANCE: usize = 64;

/// The identity in the headers of a poll. `None` without a `node.id`.
pub fn identify(headers: &HeaderMap) -> Option<EnvoyId> {
    Some(EnvoyId {
        name: text(headers, "x-ombre-node", LONGEST_NAME)?.to_owned(),
        instance: text(headers, "x-ombre-instance", LONGEST_INSTANCE).map(str::to_owned),
    })
}

/// The value of a header, if it is printable ASCII and not too long.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str, longest: usize) -> Option<&'a str> {
    let value = headers.get(name)?.to_str().ok()?;
    (!value.is_empty() && value.len() <= longest).then_some(value)
}
