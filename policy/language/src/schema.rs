//! JSON Schemas, derived from the types that read and write the JSON and YAML.

use ombre_release::breaker::{Circuit, CircuitState};
use ombre_release::builds::{Build, Slot};
use ombre_release::evidence::EndpointTable;
use ombre_release::fleet::Attempt;
use ombre_release::judge::Judgement;
use ombre_release::machine::{Command, PhaseName, Release, WriteOwner};
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, ReplaceConstValue, Transform};
use schemars::{JsonSchema, Schema};
use serde_json::{Map, Value};

use crate::changes::ServiceChange;
use crate::decisions::{Decisions, Overrides, OverridesPatch};
use crate::explain::Explanation;
use crate::problem::Problem;
use crate::raw::{RawExperiment, RawPolicy};

/// The schema of a policy file (draft 2020-12).
#[must_use]
pub fn policy() -> Value {
    file::<RawPolicy>("ombre policy")
}

/// The schema of an experiment file (draft 2020-12).
#[must_use]
pub fn experiment() -> Value {
    file::<RawExperiment>("ombre experiment")
}

/// The schemas of all types that the HTTP API shows, by name, for `components.schemas` of an OpenAPI 3.1 document.
///
/// They have no `const`, which `utoipa` would drop.
#[must_use]
pub fn api() -> Map<String, Value> {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
    });
    let mut generator = settings
        .with_transform(ReplaceConstValue::default())
        .into_generator();
    generator.subschema_for::<(Release, PhaseName, WriteOwner, Attempt, Command)>();
    generator.subschema_for::<(Judgement, CircuitState, Circuit, Slot, Build, EndpointTable)>();
    generator.subschema_for::<(Overrides, OverridesPatch, Decisions)>();
    generator.subschema_for::<(Problem, Explanation, ServiceChange)>();
    generator.take_definitions(true)
}

fn file<T: JsonSchema>(title: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.inline_subschemas = true;
    });
    let mut schema = settings.into_generator().into_root_schema_for::<T>();
    RecursiveTransform(refuse_null).transform(&mut schema);
    schema.insert("title".to_owned(), title.into());
    let extensions = serde_json::json!({ "^(x-|\\$schema$)": {} });
    schema.insert("patternProperties".to_owned(), extensions);
    schema.to_value()
}

/// Optional fields may be left out, but an editor should warn about an empty one: `degrade:` without a value is the
/// same as no `degrade` block.
fn refuse_null(schema: &mut Schema) {
    let Some(Value::Object(properties)) = schema.get_mut("properties") else {
        return;
    };
    for property in properties.values_mut() {
        if let Some(kind) = property.get_mut("type")
            && let Value::Array(types) = kind
        {
            types.retain(|name| name != "null");
            if let [only] = types.as_slice() {
                *kind = only.clone();
            }
        }
        if let Some(Value::Array(values)) = property.get_mut("enum") {
            values.retain(|value| !value.is_null());
        }
        if let Some(Value::Array(choices)) = property.get_mut("anyOf") {
            choices.retain(|choice| choice.get("type").is_none_or(|name| name != "null"));
        }
    }
}
