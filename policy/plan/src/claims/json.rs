//! Claims from JSON, for the callers that cannot ask Envoy for its metadata: the dynamic module and `ombre explain`.

use serde_json::{Map, Value};

use super::{BOOL, LIST, NAMESPACE, NUMBER, STRING, STRUCT};

/// The metadata that has this object in the namespace of `jwt_authn`.
pub fn from_json(namespace: &Map<String, Value>) -> Vec<u8> {
    entry(NAMESPACE, &object(namespace))
}

fn object(members: &Map<String, Value>) -> Vec<u8> {
    let entries = members.iter().map(|(key, it)| entry(key, &value(it)));
    entries.collect::<Vec<_>>().concat()
}

fn value(json: &Value) -> Vec<u8> {
    match json {
        Value::Null => Vec::new(),
        Value::Bool(flag) => vec![(BOOL << 3) as u8, u8::from(*flag)],
        Value::Number(number) => {
            let bits = number.as_f64().unwrap_or_default().to_le_bytes();
            [&[(NUMBER << 3 | 1) as u8][..], &bits].concat()
        }
        Value::String(text) => field(STRING, text.as_bytes()),
        Value::Object(members) => field(STRUCT, &object(members)),
        Value::Array(items) => {
            let items = items.iter().map(|item| field(1, &value(item)));
            field(LIST, &items.collect::<Vec<_>>().concat())
        }
    }
}

fn entry(key: &str, value: &[u8]) -> Vec<u8> {
    field(1, &[field(1, key.as_bytes()), field(2, value)].concat())
}

/// Postcard writes a slice as protobuf does: its length as a varint, then its bytes.
fn field(number: u64, content: &[u8]) -> Vec<u8> {
    postcard::to_vec(&(number << 3 | 2, content)).unwrap_or_default()
}
