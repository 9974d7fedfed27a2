//! Everything that release 2df4c3a offered under another name: routes, JSON fields, events, metrics and recordings. Each
//! alias is computed from its replacement, so no other module knows the old names. `docs/operating/older-versions.md` lists them.

pub(super) mod answers;
pub(super) mod decisions;
pub(crate) mod evidence;
pub(crate) mod fields;
pub(super) mod metrics;
pub(super) mod routes;

use serde_json::{Value, json};

use crate::notify::BusEvent;

/// The OpenAPI tag of the routes of this module.
const TAG: &str = "deprecated";

/// The data of an event, for streams and webhooks.
pub(crate) fn event_text(data: &Value) -> String {
    fields::ENTRY.added_to(data).to_string()
}

/// The copy of an event that a stream also sends under its old name.
pub(super) fn renamed_event(event: &BusEvent) -> Option<BusEvent> {
    (event.data.get("kind")? == "command").then(|| BusEvent::event("order", event.data.clone()))
}

/// Marks the deprecated routes in the OpenAPI document, and adds the deprecated fields.
fn document(document: &mut Value) {
    let paths = document.get_mut("paths").into_iter().flat_map(values);
    for operation in paths.flat_map(values) {
        if operation.get("tags") == Some(&json!([TAG])) {
            fields::set(operation, "deprecated", true.into());
        }
    }
    for (schema, aliases) in fields::SCHEMAS {
        let pointer = format!("/components/schemas/{schema}/properties");
        if let Some(properties) = document.pointer_mut(&pointer) {
            aliases.document(properties);
        }
    }
}

fn values(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = object.as_object_mut().into_iter();
    fields.flat_map(|fields| fields.values_mut())
}
