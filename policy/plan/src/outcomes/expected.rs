//! A change that a build makes on purpose, such as a removed endpoint. Filters leave its responses out of the comparison.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Ending;
use super::endpoint::segments;

const LONGEST: usize = 200;

/// `[METHOD] PATH [STATUS]`, such as `GET /legacy/** 404`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedChange {
    method: Option<String>,
    path: String,
    status: Option<u16>,
}

/// Why a text is not an [`ExpectedChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a valid change: write `[METHOD] PATH [STATUS]` without a query in at most {LONGEST} characters, like `GET /legacy/** 404`"
)]
#[non_exhaustive]
pub struct ExpectedChangeError;

impl ExpectedChange {
    /// The most that a policy, or a command, can declare.
    pub const MOST: usize = 32;

    /// Whether a response is left out. Successes are left out too, so that both versions lose the same requests.
    pub(super) fn covers(&self, method: &[u8], target: &[u8], ending: Ending, status: u16) -> bool {
        let is_expected = match self.status {
            Some(expected) => status == expected || ending.is_success(),
            None => ending.is_success() || ending.is_client_error(),
        };
        is_expected
            && self
                .method
                .as_ref()
                .is_none_or(|own| own.as_bytes() == method)
            && self.has_path(target)
    }

    fn has_path(&self, target: &[u8]) -> bool {
        let mut sent = segments(target);
        for pattern in segments(self.path.as_bytes()) {
            match (pattern, sent.next()) {
                (b"**", _) => return true,
                ([b'*', suffix @ ..], Some(segment)) if segment.ends_with(suffix) => {}
                (_, Some(segment)) if segment == pattern => {}
                _ => return false,
            }
        }
        sent.next().is_none()
    }
}

impl FromStr for ExpectedChange {
    type Err = ExpectedChangeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut words = text.split_whitespace().peekable();
        let method = words.next_if(|word| word.bytes().all(|byte| byte.is_ascii_alphabetic()));
        let path = words.next().unwrap_or_default();
        let status = words.next().map(|word| word.parse().unwrap_or(0));
        let is_valid = text.len() <= LONGEST
            && path.starts_with('/')
            && !path.contains("**/")
            && path
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !b"?#;".contains(&byte))
            && status.is_none_or(|status| (200..600).contains(&status))
            && words.next().is_none();
        let change = Self {
            method: method.map(|method| method.to_ascii_uppercase().replace("GRPC", "POST")),
            path: path.to_owned(),
            status,
        };
        is_valid.then_some(change).ok_or(ExpectedChangeError)
    }
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn covers_only_the_declared_responses() {
        use Ending::{Forbidden, NotFound, Ok, ServerError};
        for (text, target, ending, status, expected) in [
            ("/old", "/old?page=2", NotFound, 404, true),
            ("/old", "/old/7", NotFound, 404, false),
            ("/old", "/old", ServerError, 500, false),
            ("post /old/* 404", "/old/7", NotFound, 404, true),
            ("POST /old/* 404", "/old/7", Ok, 200, true),
            ("POST /old/* 404", "/old/7", Forbidden, 403, false),
            ("GET /old/**", "/old/7/8", NotFound, 404, false),
            ("/old/**", "/old/7/8", NotFound, 404, true),
            ("/old/**", "/older", NotFound, 404, false),
            ("/*.png", "/logo.png", NotFound, 404, true),
            (
                "gRPC /shop.Orders/Old 500",
                "/shop.Orders/Old",
                ServerError,
                500,
                true,
            ),
        ] {
            let change: ExpectedChange = text.parse().unwrap();
            assert_eq!(
                change.covers(b"POST", target.as_bytes(), ending, status),
                expected,
                "{text}: {target}"
            );
        }
    }

    #[test]
    fn malformed_changes_are_refused() {
        for text in [
            "",
            "GET",
            "old",
            "/old 4xx",
            "/old 99",
            "/old 404 410",
            "/old?a",
            "/**/old",
        ] {
            assert!(text.parse::<ExpectedChange>().is_err(), "{text}");
        }
    }
}
