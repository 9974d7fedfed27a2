//! The entries of `degrade.disable`.

use std::borrow::Cow;

use ombre_plan::outcomes::Remark;
use ombre_release::finding::Check;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::IntoDeserializer;
use serde::{Deserialize, Deserializer};

/// Those that are no [`Check`].
const OTHERS: [(&str, Disabled); 4] = [
    ("graphql", Disabled::Remark(Remark::GraphqlErrors)),
    ("probes", Disabled::Remark(Remark::Probe)),
    ("unreadable", Disabled::Remark(Remark::Unreadable)),
    ("streams", Disabled::Streams),
];

/// A check or a remark that a policy turns off.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Disabled {
    Check(Check),
    Remark(Remark),
    /// The closing of streams, whose clients then reconnect to the candidate, or leave a refused build.
    Streams,
}

impl Disabled {
    pub(crate) const fn check(&self) -> Option<Check> {
        match self {
            Self::Check(check) => Some(*check),
            Self::Remark(_) | Self::Streams => None,
        }
    }

    pub(crate) const fn remark(&self) -> Option<Remark> {
        match self {
            Self::Remark(remark) => Some(*remark),
            Self::Check(_) | Self::Streams => None,
        }
    }
}

impl<'de> Deserialize<'de> for Disabled {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let word = String::deserialize(from)?;
        match OTHERS.iter().find(|(name, _)| *name == word) {
            Some((_, disabled)) => Ok(*disabled),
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
                OTHERS
                    .map(|(name, _)| json_schema!({ "type": "string", "const": name }).to_value()),
            );
        }
        schema
    }
}
