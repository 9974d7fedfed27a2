//! Fractions, as people write them.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// A fraction: `0.01` or `1%`.
pub(super) struct Fraction(pub(super) f64);

/// Reads an optional field that holds a fraction.
pub(super) fn fraction<'de, D: Deserializer<'de>>(field: D) -> Result<Option<f64>, D::Error> {
    Ok(Option::<Fraction>::deserialize(field)?.map(|fraction| fraction.0))
}

impl<'de> Deserialize<'de> for Fraction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(FractionVisitor).map(Self)
    }
}

struct FractionVisitor;

impl Visitor<'_> for FractionVisitor {
    type Value = f64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a fraction, like `0.01` or `1%`")
    }

    fn visit_f64<E: Error>(self, fraction: f64) -> Result<f64, E> {
        Ok(fraction)
    }

    fn visit_u64<E: Error>(self, fraction: u64) -> Result<f64, E> {
        Ok(fraction as f64)
    }

    fn visit_i64<E: Error>(self, fraction: i64) -> Result<f64, E> {
        Ok(fraction as f64)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<f64, E> {
        let fraction = match text.trim().strip_suffix('%') {
            // A division by 100 would round, and `0.7%` would differ from `0.007`.
            Some(percent) => format!("{}e-2", percent.trim_end()).parse(),
            None => text.trim().parse(),
        };
        fraction.map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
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
