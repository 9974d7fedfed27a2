//! Numbers that may be written as a text, like `1%`.

use std::fmt;

use serde::de::{Error, Unexpected, Visitor};

/// Reads a number, or a text that means one.
pub(super) struct NumberOrText {
    /// What errors say is expected.
    pub(super) expected: &'static str,
    /// The number that a text means, if any.
    pub(super) parse: fn(&str) -> Option<f64>,
}

impl Visitor<'_> for NumberOrText {
    type Value = f64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<f64, E> {
        Ok(number)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<f64, E> {
        (self.parse)(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}
