//! An entry of a service's `unit`.

use ombre_plan::vocabulary::UnitSource;
use schemars::JsonSchema;
use serde::de::Unexpected;
use serde::{Deserialize, Deserializer};

use super::scalar_or_map::ScalarOrMap;

/// `{ header: NAME }`, `{ cookie: NAME }`, `{ query: NAME }`, `{ claim: NAME }`, `host` or `mint`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RawUnit {
    /// The value of this request header.
    Header(String),
    /// The value of this cookie.
    Cookie(String),
    /// The cookie of `mint`. Envoy sets it when it is missing.
    Mint,
    /// The value of this query parameter.
    Query(String),
    /// The request's host, without its port.
    Host,
    /// This claim of the JWT that Envoy has verified. It must be the first source.
    Claim(UnitClaim),
}

/// A name such as `sub`, or a map.
#[derive(Clone, Debug, JsonSchema)]
#[schemars(untagged)]
pub(crate) enum UnitClaim {
    /// The name.
    Named(String),
    /// The name and its payload.
    InPayload(PayloadClaim),
}

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PayloadClaim {
    /// The name of the claim. A dot leads into an object.
    pub(crate) name: String,
    /// The `payload_in_metadata` of Envoy's `jwt_authn` filter. Default: `payload`.
    pub(crate) payload: Option<String>,
}

impl RawUnit {
    /// Its source, or else its claim.
    pub(crate) fn source(&self) -> Result<UnitSource, &UnitClaim> {
        Ok(match self {
            Self::Header(name) => UnitSource::Header(name.clone()),
            Self::Cookie(name) => UnitSource::Cookie(name.clone()),
            Self::Mint => UnitSource::Mint,
            Self::Query(name) => UnitSource::Query(name.clone()),
            Self::Host => UnitSource::Host,
            Self::Claim(claim) => return Err(claim),
        })
    }
}

impl<'de> Deserialize<'de> for UnitClaim {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarOrMap {
            expected: "a name like `sub`, or a map with `name` and `payload`",
            scalar: |found| match found {
                Unexpected::Str(name) => Some(Self::Named(name.to_owned())),
                _ => None,
            },
            map: Self::InPayload,
        })
    }
}
