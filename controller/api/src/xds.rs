//! The xDS streams of an Envoy.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The xDS side of an Envoy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct XdsStatus {
    /// Its `node.cluster`.
    pub cluster: String,
    /// Its open streams.
    pub streams: Vec<StreamView>,
}

/// An xDS stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StreamView {
    /// `sotw` or `delta`.
    #[schema(value_type = String)]
    pub flavor: Cow<'static, str>,
    /// When it was opened.
    pub since: String,
    /// `adding`, `switching`, `removing`, `settled`, or `held` after a refusal.
    #[schema(value_type = String)]
    pub stage: Cow<'static, str>,
    /// Since when it has been in this stage.
    pub stage_since: String,
    /// The status of each resource type, by its short name.
    #[schema(value_type = BTreeMap<String, TypeView>)]
    pub types: BTreeMap<Cow<'static, str>, TypeView>,
}

/// The status of one resource type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TypeView {
    /// The last accepted version.
    pub accepted: Option<String>,
    /// The version that was sent and is not answered yet.
    pub sent: Option<String>,
    /// The refused version, until another one can be sent.
    pub refused: Option<RefusedVersion>,
}

/// A refused version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RefusedVersion {
    /// The version.
    pub version: String,
    /// The reason that Envoy gave.
    pub text: String,
    /// When it was refused.
    pub since: Option<String>,
}

impl XdsStatus {
    /// Whether it refuses a resource.
    pub fn refuses(&self) -> bool {
        let mut types = self.streams.iter().flat_map(|stream| stream.types.values());
        types.any(|status| status.refused.is_some())
    }
}
