//! The version of a client application, such as `5.10.1`. It is compared number by number.

use serde::{Deserialize, Serialize};

/// Numbers after these do not count.
const NUMBERS: usize = 4;

/// A version. Missing numbers are 0, and a pre-release comes before its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AppVersion {
    numbers: [u64; NUMBERS],
    is_release: bool,
}

impl AppVersion {
    /// Reads the bound of a condition: one to four numbers with dots between them, and perhaps a `v` before.
    pub fn bound(text: &str) -> Option<Self> {
        let is_plain = !text.contains(['-', '+', ' ']) && text.split('.').count() <= NUMBERS;
        Self::of_client(text.as_bytes()).filter(|_| is_plain)
    }

    /// Reads what a client sends, which may go on with a pre-release (`-beta.1`) or a build (`+77`, ` (77)`).
    pub fn of_client(value: &[u8]) -> Option<Self> {
        let value = match value {
            [b'v' | b'V', rest @ ..] => rest,
            value => value,
        };
        let end = value.iter().position(|it| matches!(it, b'-' | b'+' | b' '));
        let (dotted, tail) = value.split_at_checked(end.unwrap_or(value.len()))?;
        let mut numbers = [0; NUMBERS];
        let mut places = numbers.iter_mut();
        for digits in dotted.split(|byte| *byte == b'.') {
            let number = number(digits)?;
            if let Some(place) = places.next() {
                *place = number;
            }
        }
        Some(Self {
            numbers,
            is_release: tail.first() != Some(&b'-'),
        })
    }
}

fn number(digits: &[u8]) -> Option<u64> {
    digits.first()?;
    digits.iter().try_fold(0_u64, |number, byte| {
        let digit = char::from(*byte).to_digit(10)?;
        number.checked_mul(10)?.checked_add(digit.into())
    })
}

#[cfg(test)]
mod tests {
    #[cfg(target_arch = "wasm32")]
    use wasm_bindgen_test::wasm_bindgen_test as test;

    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let bound = AppVersion::bound("5.2").unwrap();
        for (sent, is_at_least) in [
            ("5.2", Some(true)),
            ("v5.2.0", Some(true)),
            ("5.10.1", Some(true)),
            ("6", Some(true)),
            ("5.2.0+77", Some(true)),
            ("5.2 (77)", Some(true)),
            ("5.2.1-beta.1", Some(true)),
            ("5.2.0.0.9", Some(true)),
            ("20240501120000", Some(true)),
            ("5.2.0-beta.1", Some(false)),
            ("5.1.99", Some(false)),
            ("5", Some(false)),
            ("9a3f2e1", None),
            ("5..2", None),
            ("5.2.", None),
            ("99999999999999999999", None),
            ("latest", None),
            ("", None),
        ] {
            let found = AppVersion::of_client(sent.as_bytes()).map(|it| it >= bound);
            assert_eq!(found, is_at_least, "{sent}");
        }
    }

    #[test]
    fn bound_has_only_numbers() {
        for text in ["5.2-beta", "5.2+1", "5.2 ", "1.2.3.4.5", "5.x", ""] {
            assert_eq!(AppVersion::bound(text), None, "{text}");
        }
    }
}
