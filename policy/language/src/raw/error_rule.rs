//! An entry of `degrade.errors`.

use schemars::JsonSchema;
use serde::Deserialize;

/// A response counts as an error if everything that this names applies to it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawErrorRule {
    /// One status like `429`, a class like `4xx`, or a range like `400-403`.
    #[schemars(extend("type" = ["string", "integer"]))]
    pub status: Option<String>,
    /// A response header that has a value.
    pub header: Option<String>,
    /// A field in the first 4 KiB of a decoded JSON body, like `errors` or `result.code`, that is not null, false,
    /// 0 or empty.
    pub json: Option<String>,
    /// With `header` or `json`: the value is this text.
    pub is: Option<String>,
    /// The routes that it applies to. Default: all.
    #[serde(default)]
    pub routes: Vec<String>,
}
