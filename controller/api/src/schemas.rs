//! The schemas of the policy crates' types for the OpenAPI document. They are derived there, and referred to here
//! by name.

use std::borrow::Cow;
use std::sync::LazyLock;

use serde_json::{Map, Value};
use utoipa::openapi::schema::{Object, ObjectBuilder, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

static DEFINITIONS: LazyLock<Map<String, Value>> = LazyLock::new(ombre_language::schema::api);

/// Every schema of the policy crates, by name.
pub fn all() -> impl Iterator<Item = (String, RefOr<Schema>)> {
    DEFINITIONS.keys().map(|name| (name.clone(), schema(name)))
}

fn schema(name: &str) -> RefOr<Schema> {
    read(DEFINITIONS.get(name).cloned().unwrap_or_default())
}

fn read(definition: Value) -> RefOr<Schema> {
    serde_json::from_value(definition).unwrap_or_else(|_| any().into())
}

macro_rules! schemas {
    ($($name:ident),*) => {$(
        #[doc = concat!("Stands for the schema `", stringify!($name), "`.")]
        pub struct $name;

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                schema(stringify!($name))
            }
        }

        impl ToSchema for $name {
            fn name() -> Cow<'static, str> {
                stringify!($name).into()
            }
        }
    )*};
}

schemas!(
    Build,
    Slot,
    Circuit,
    CircuitState,
    Command,
    Decisions,
    EndpointTable,
    Explanation,
    FieldChange,
    GuardrailStatus,
    PhaseName,
    Problem,
    ServiceChange,
    WriteOwner
);

/// Changes of overrides, by service.
pub fn overrides_by_service() -> RefOr<Schema> {
    let patch = DEFINITIONS.get("OverridesPatch");
    let services = patch.and_then(|patch| patch.pointer("/properties/services"));
    read(services.cloned().unwrap_or_default())
}

/// Any JSON value.
pub fn any() -> Object {
    use Type::{Array, Boolean, Null, Number, Object, String};
    let all = [Object, Array, String, Number, Boolean, Null];
    let any = ObjectBuilder::new().schema_type(SchemaType::from_iter(all));
    any.build()
}

/// A document for the filters.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
pub struct Document(#[expect(dead_code, reason = "only its schema is used")] Vec<u8>);
