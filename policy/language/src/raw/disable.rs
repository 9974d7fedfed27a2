//! The entries of `degrade.disable`.

use std::borrow::Cow;

use ombre_plan::outcomes::Remark;
use ombre_release::finding::Check;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::IntoDeserializer;
use serde::{Deserialize, Deserializer};

const REMARKS: [(&str, Remark); 3] = [
    ("graphql", Remark::GraphqlErrors),
    ("probes", Remark::Probe),
    ("unreadable", Remark::Unreadable),
];

/// A check or a remark that a policy turns off.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Disabled {
    Check(Check),
    Remark(Remark),
}

impl Disabled {
    pub(crate) const fn check(&self) -> Option<Check> {
        match self {
            Self::Check(check) => Some(*check),
            Self::Remark(_) => None,
        }
    }

    pub(crate) const fn remark(&self) -> Option<Remark> {
        match self {
            Self::Remark(remark) => Some(*remark),
            Self::Check(_) => None,
        }
    }
}

impl<'de> Deserialize<'de> for Disabled {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let word = String::deserialize(from)?;
        match REMARKS.iter().find(|(name, _)| *name == word) {
            Some((_, remark)) => Ok(Self::Remark(*remark)),
            None => Check::deserialize(word.into_deserializer()).map(Self::Check),
        }
    }
}

impl JsonSchema for Disabled {
    fn schema_name() -> Cow<'static, str> {
        Check::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = Check::json_schema(generator);
        if let Some(words) = schema.get_mut("oneOf").and_then(|it| it.as_array_mut()) {
            words.extend(
                REMARKS
                    .map(|(name, _)| json_schema!({ "type": "string", "const": name }).to_value()),
            );
        }
        schema
    }
}
