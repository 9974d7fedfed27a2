//! The value of `degrade.json`.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

/// What in the JSON of a build stops it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonMode {
    /// `false`.
    Off,
    /// `true`: a broken contract. Nulls and empty lists have until the deadline to fill.
    Contract,
    /// Nulls and empty lists at once too.
    Strict,
}

struct ModeVisitor;

impl<'de> Deserialize<'de> for JsonMode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ModeVisitor)
    }
}

impl Visitor<'_> for ModeVisitor {
    type Value = JsonMode;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("`true`, `false` or `strict`")
    }

    fn visit_bool<E: Error>(self, is_on: bool) -> Result<JsonMode, E> {
        Ok(match is_on {
            true => JsonMode::Contract,
            false => JsonMode::Off,
        })
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<JsonMode, E> {
        // A template may quote a boolean, which YAML writes in several ways.
        match &*text.trim().to_ascii_lowercase() {
            "strict" => Ok(JsonMode::Strict),
            "true" | "yes" | "y" | "on" => Ok(JsonMode::Contract),
            "false" | "no" | "n" | "off" => Ok(JsonMode::Off),
            _ => Err(E::invalid_value(Unexpected::Str(text), &self)),
        }
    }
}

impl JsonSchema for JsonMode {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "JsonMode".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [{ "type": "boolean" }, { "type": "string", "const": "strict" }] })
    }
}
