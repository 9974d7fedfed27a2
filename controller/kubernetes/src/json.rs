//! Reads the fields of an object in JSON. Kubernetes omits empty lists, empty texts and zeros.

use std::collections::BTreeMap;

use serde_json::Value;

pub(crate) type Labels = BTreeMap<String, String>;

pub(crate) fn at<'v>(object: &'v Value, pointer: &str) -> &'v Value {
    object.pointer(pointer).unwrap_or(&Value::Null)
}

pub(crate) fn text<'v>(object: &'v Value, pointer: &str) -> &'v str {
    at(object, pointer).as_str().unwrap_or_default()
}

pub(crate) fn count(object: &Value, pointer: &str) -> u64 {
    at(object, pointer).as_u64().unwrap_or(0)
}

pub(crate) fn list<'v>(object: &'v Value, pointer: &str) -> std::slice::Iter<'v, Value> {
    at(object, pointer)
        .as_array()
        .map_or(&[][..], Vec::as_slice)
        .iter()
}

pub(crate) fn labels(object: &Value, pointer: &str) -> Labels {
    let pairs = at(object, pointer).as_object().into_iter().flatten();
    pairs
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// Sets a field of the map at `pointer`, if there is one.
pub(crate) fn set(object: &mut Value, pointer: &str, field: &str, value: Value) {
    if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
        fields.insert(field.to_owned(), value);
    }
}
