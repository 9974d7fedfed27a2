//! Reads a response in part, and keeps all of it. So `--output json` prints the fields of a later controller too.

use std::ops::Deref;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

/// A typed view together with the whole object. It serializes as it was received.
#[derive(Clone, Debug)]
pub struct Whole<T> {
    /// The fields that this release knows.
    pub view: T,
    /// All fields.
    pub json: Map<String, Value>,
}

/// A page of `GET /v1/history` or `GET /v1/audit`, whose entries can each be kept whole.
#[derive(Debug, Deserialize)]
pub struct Page<T> {
    /// Newest first.
    pub entries: Vec<T>,
}

/// A result that the controller has put into words: that of `POST /v1/explain` or `POST /v1/policy/preview`.
#[derive(Debug, Deserialize)]
pub struct Described<T> {
    /// For operators.
    pub text: String,
    /// For programs.
    #[serde(alias = "explanation", alias = "preview")]
    pub subject: T,
}

impl<T: DeserializeOwned> Whole<T> {
    /// A value as a client would receive it.
    ///
    /// # Errors
    /// When it is not an object with the fields of `T`.
    pub fn of(value: &impl Serialize) -> serde_json::Result<Self> {
        serde_json::to_value(value).and_then(serde_json::from_value)
    }
}

impl<T> Deref for Whole<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.view
    }
}

impl<T> Serialize for Whole<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Whole<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Map::deserialize(deserializer)?;
        let view = T::deserialize(&json).map_err(D::Error::custom)?;
        Ok(Self { view, json })
    }
}
