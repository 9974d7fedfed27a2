//! The policy file that people edit in the demo.

use serde_json::Value;

/// `file:line:column: path: message`, as far as the place is known.
pub(super) fn place(problem: &Value) -> String {
    let part = |name| match problem.get(name) {
        Some(Value::String(text)) if !text.is_empty() => Some(text.clone()),
        Some(Value::Number(number)) => Some(number.to_string()),
        _ => None,
    };
    let place = ["file", "line", "column"].into_iter().filter_map(part);
    let place = place.collect::<Vec<_>>().join(":");
    let parts = [Some(place), part("path"), part("message")];
    parts.into_iter().flatten().collect::<Vec<_>>().join(": ")
}
