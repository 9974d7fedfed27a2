//! Audiences, and the rules that use them.

use std::fmt;

use schemars::JsonSchema;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use super::scalar_or_map::ScalarOrMap;

/// An audience: the name of one of `audiences`, `crawlers`, or a condition.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(untagged)]
pub enum RawAudience {
    /// The name.
    Named(String),
    /// The condition.
    Condition(Box<RawCondition>),
}

/// A condition: `all`, `any`, `not`, or one input with tests that must all pass.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawCondition {
    /// Holds if all of these do.
    pub all: Option<Vec<RawAudience>>,
    /// Holds if at least one of these does.
    pub any: Option<Vec<RawAudience>>,
    /// Holds if this one does not.
    pub not: Option<RawAudience>,
    /// Tests the request header of this name.
    pub header: Option<String>,
    /// Tests the cookie of this name.
    pub cookie: Option<String>,
    /// Tests the query parameter of this name.
    pub query: Option<String>,
    /// Tests a JWT claim that Envoy has verified, like `email` or `realm_access.roles`.
    pub claim: Option<String>,
    /// With `claim`: the `payload_in_metadata` of the JWT provider. Default: `payload`.
    pub payload: Option<String>,
    /// Tests the host, without its port.
    pub host: Option<RawValues>,
    /// Tests the service's unit.
    pub unit: Option<RawValues>,
    /// Tests the client address that Envoy trusts, against addresses and ranges like `203.0.113.0/24`.
    pub address: Option<RawValues>,
    /// Whether the request has a value.
    pub present: Option<bool>,
    /// The value is this text.
    pub is: Option<String>,
    /// The value is one of these.
    pub r#in: Option<Vec<String>>,
    /// The value is a line of this file, which is watched. The path is relative to the policy file.
    pub in_file: Option<String>,
    /// The value begins with this text.
    pub prefix: Option<String>,
    /// The value ends with this text.
    pub suffix: Option<String>,
    /// This regex matches the whole value.
    pub regex: Option<String>,
    /// The value is a list with this member.
    pub has: Option<String>,
    /// The value is this version or a later one, like `5.2`.
    pub at_least: Option<String>,
    /// The value is an earlier version than this.
    pub below: Option<String>,
    /// Whether the case of ASCII letters is ignored. Default: `false`, except for the host.
    #[serde(default)]
    pub ignore_case: bool,
}

/// What an input without a name must be: a value, one of a list, or a map of tests like `{ suffix: .example.com }`.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(untagged)]
pub enum RawValues {
    /// The value.
    One(String),
    /// The list.
    Several(Vec<String>),
    /// The tests.
    Tests(Box<RawCondition>),
}

/// A rule: puts an audience on a version, keeps it from one, or both.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRule {
    /// The requests that it applies to.
    pub audience: RawAudience,
    /// The version that they get, unless they ask for another one or have a color.
    pub version: Option<String>,
    /// The version that they do not get, even if they ask for it or have its color.
    pub never: Option<String>,
}

impl<'de> Deserialize<'de> for RawAudience {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "the name of an audience, or a condition like `{ header: x-ring, is: beta }`",
            scalar: |found| match found {
                Unexpected::Str(name) => Some(Self::Named(name.to_owned())),
                _ => None,
            },
            map: Self::Condition,
        })
    }
}

impl<'de> Deserialize<'de> for RawValues {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Values)
    }
}

/// Refuses a bare number, whose spelling is lost by now: `007` would match `7`.
struct Values;

impl<'de> Visitor<'de> for Values {
    type Value = RawValues;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "a list, like `[a, b]`, a text in quotes, or tests, like `{ in_file: ids.txt }`",
        )
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<RawValues, E> {
        Ok(RawValues::One(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<RawValues, A::Error> {
        Deserialize::deserialize(SeqAccessDeserializer::new(list)).map(RawValues::Several)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RawValues, A::Error> {
        Deserialize::deserialize(MapAccessDeserializer::new(map)).map(RawValues::Tests)
    }
}
