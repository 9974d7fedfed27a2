//! Who an Envoy is, by the headers of its polls.

use std::fmt;

use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The longest value of most headers.
pub(super) const LONGEST_NAME: usize = 256;
const LONGEST_INSTANCE: usize = 64;

/// Identifies an Envoy. Several may have the same `node.id`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct EnvoyId {
    /// Its `node.id`.
    pub name: String,
    /// The number that its process has drawn, as its polls say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
}

impl EnvoyId {
    /// An identity without an instance. It sorts before all others of that name.
    pub(super) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            instance: None,
        }
    }

    /// The identity in the headers of a poll. `None` without a `node.id`.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        Some(Self {
            name: text(headers, "x-ombre-node", LONGEST_NAME)?.to_owned(),
            instance: text(headers, "x-ombre-instance", LONGEST_INSTANCE).map(str::to_owned),
        })
    }
}

impl fmt::Display for EnvoyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.instance {
            Some(instance) => write!(f, "{} ({instance})", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// The value of a header, if it is printable ASCII and not too long.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str, longest: usize) -> Option<&'a str> {
    let value = headers.get(name)?.to_str().ok()?;
    (!value.is_empty() && value.len() <= longest).then_some(value)
}
