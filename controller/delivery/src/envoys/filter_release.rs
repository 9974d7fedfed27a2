//! The release of ombre that an Envoy's filter belongs to.

use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::envoy_id::{LONGEST_NAME, text};

/// The oldest release whose filters this controller serves correctly.
pub const OLDEST_FILTER: &str = "0.7.0";
const EARLIER: &str = "earlier";

/// A version such as `0.8.0`, or `earlier` for one before [`OLDEST_FILTER`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilterRelease(String);

impl FilterRelease {
    /// Reads a poll. Filters state their release from 0.8.0 on, and only that of 0.7.0 has `x-ombre-route-apis`.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let release = match text(headers, "x-ombre-release", LONGEST_NAME) {
            Some(stated) => stated,
            None if headers.contains_key("x-ombre-route-apis") => OLDEST_FILTER,
            None if headers.contains_key("x-ombre-format") => EARLIER,
            None => return None,
        };
        Some(Self(release.to_owned()))
    }

    /// Whether the filter may ignore a part of a policy.
    pub fn is_unsupported(&self) -> bool {
        self.0 == EARLIER
    }
}

impl From<FilterRelease> for String {
    fn from(release: FilterRelease) -> Self {
        release.0
    }
}

#[cfg(any(test, feature = "testing"))]
impl FilterRelease {
    pub fn earlier() -> Self {
        Self(EARLIER.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn release_is_stated_or_follows_from_the_headers() {
        let format = ("x-ombre-format", "3");
        for (headers, expected) in [
            (&[format, ("x-ombre-release", "0.9.1")][..], Some("0.9.1")),
            (&[format, ("x-ombre-route-apis", "1")], Some("0.7.0")),
            (&[format, ("x-ombre-members", "1")], Some("earlier")),
            (&[], None),
        ] {
            let header = |&(name, value)| {
                (
                    HeaderName::from_static(name),
                    HeaderValue::from_static(value),
                )
            };
            let found = FilterRelease::of(&headers.iter().map(header).collect());
            assert_eq!(found.as_ref().map(|it| it.0.as_str()), expected);
        }
    }
}
