//! The entries of `degrade.disable`. [`RawDegrade`](super::RawDegrade) is released with a list of checks, so the entries
//! that turn off a remark are read in a pass of their own.

use std::borrow::Cow;

use ombre_plan::outcomes::{Remark, Remarks};
use ombre_release::finding::Check;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::IntoDeserializer;
use serde::{Deserialize, Deserializer};

const REMARKS: [(&str, Remark); 3] = [
    ("graphql", Remark::GraphqlErrors),
    ("probes", Remark::Probe),
    ("unreadable", Remark::Unreadable),
];

pub(super) enum Entry {
    Check(Check),
    Remark(Remark),
}

/// A policy file, as far as it turns off remarks.
#[derive(Deserialize)]
pub(crate) struct RawRemarks {
    services: Option<Vec<Service>>,
}

#[derive(Deserialize)]
struct Service {
    name: String,
    degrade: Option<Degrade>,
}

#[derive(Deserialize)]
struct Degrade {
    #[serde(default)]
    disable: Vec<Entry>,
}

impl RawRemarks {
    /// The name of each judged service, with the remarks that stay on.
    pub(crate) fn services(self) -> impl Iterator<Item = (String, Remarks)> {
        self.services.into_iter().flatten().filter_map(|service| {
            let remarks =
                service
                    .degrade?
                    .disable
                    .iter()
                    .fold(Remarks::ALL, |on, entry| match entry {
                        Entry::Remark(remark) => on.without(*remark),
                        Entry::Check(_) => on,
                    });
            Some((service.name, remarks))
        })
    }
}

pub(super) fn checks<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Check>, D::Error> {
    let checks = Vec::deserialize(from)?
        .into_iter()
        .filter_map(|entry| match entry {
            Entry::Check(check) => Some(check),
            Entry::Remark(_) => None,
        });
    Ok(checks.collect())
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let word = String::deserialize(from)?;
        match REMARKS.iter().find(|(name, _)| *name == word) {
            Some((_, remark)) => Ok(Self::Remark(*remark)),
            None => Check::deserialize(word.into_deserializer()).map(Self::Check),
        }
    }
}

impl JsonSchema for Entry {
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
