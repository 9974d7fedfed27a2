//! JSON Schemas for values of `ombre-plan`, which has none itself: Envoys would load them for nothing.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

/// Stands for [`ombre_plan::share::Share`] in a JSON Schema: `#[schemars(with = "Percent")]`.
#[derive(Debug)]
pub enum Percent {}

impl JsonSchema for Percent {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Percent".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "number", "minimum": 0, "maximum": 100 })
    }
}

/// A failed request.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "the filter's crate has the type, and no schemas")]
pub(crate) struct Exemplar {
    method: String,
    path: String,
    status: u16,
    ending: String,
    flags: String,
    request_id: String,
    trace_id: String,
}

/// The kind and size of a response.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "the filter's crate has the type, and no schemas")]
pub(crate) struct Shape {
    content: String,
    is_encoded: bool,
    size: u8,
}
