//! Fractions, as people write them.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};

use super::number::NumberOrText;

/// A fraction: `0.01` or `1%`.
pub(super) struct Fraction(pub(super) f64);

/// Reads an optional field that holds a fraction.
pub(super) fn fraction<'de, D: Deserializer<'de>>(field: D) -> Result<Option<f64>, D::Error> {
    Ok(Option::<Fraction>::deserialize(field)?.map(|fraction| fraction.0))
}

impl<'de> Deserialize<'de> for Fraction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a fraction, like `0.01` or `1%`";
        let number = deserializer.deserialize_any(NumberOrText { expected, parse });
        number.map(Self)
    }
}

fn parse(text: &str) -> Option<f64> {
    match text.trim().strip_suffix('%') {
        // A division by 100 would round, and `0.7%` would differ from `0.007`.
        Some(percent) => format!("{}e-2", percent.trim_end()).parse().ok(),
        None => text.trim().parse().ok(),
    }
}

impl JsonSchema for Fraction {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Fraction".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["number", "string"], "pattern": "^[0-9.]+ ?%$" })
    }
}
