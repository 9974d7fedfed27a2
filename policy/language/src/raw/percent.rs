//! Percentages, as people write them.

use schemars::JsonSchema;
use serde::de::Unexpected;
use serde::{Deserialize, Deserializer};

use super::number::NumberOrText;

/// A percentage: `12.5`, `12.5%` or `"12.5%"`.
#[derive(Clone, Copy, Debug, PartialEq, JsonSchema)]
pub struct Percent(#[schemars(range(min = 0, max = 100))] pub f64);

impl<'de> Deserialize<'de> for Percent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a percentage, like `25` or `0.5`";
        let number = deserializer.deserialize_any(NumberOrText { expected, parse });
        number.map(Self)
    }
}

impl Percent {
    /// The percentage that a number or a text means.
    pub(super) fn of(found: Unexpected<'_>) -> Option<Self> {
        match found {
            Unexpected::Float(percent) => Some(Self(percent)),
            Unexpected::Unsigned(percent) => Some(Self(percent as f64)),
            Unexpected::Signed(percent) => Some(Self(percent as f64)),
            Unexpected::Str(text) => parse(text).map(Self),
            _ => None,
        }
    }
}

fn parse(text: &str) -> Option<f64> {
    let number = text.strip_suffix('%').unwrap_or(text);
    number.trim_end().parse().ok()
}
