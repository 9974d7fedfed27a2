//! The policy file that people edit in the demo.

use serde_json::Value;

/// Prints why an edited policy file is refused, once for each reason, and when none is any more. Returns the refused
/// files of this answer of `GET /v1/status`.
pub(super) fn print_refused(before: Vec<Value>, status: &Value) -> Vec<Value> {
    let now = status.get("refused_files").and_then(Value::as_array);
    let Some(now) = now.filter(|now| **now != before) else {
        return before;
    };
    for file in now {
        let problems = file.get("problems").and_then(Value::as_array);
        for problem in problems.into_iter().flatten() {
            println!(
                "policy rejected, keeping the last good version: {}",
                place(problem)
            );
        }
    }
    if now.is_empty() {
        println!("the policy is active again");
    }
    now.clone()
}

/// `file:line:column: path: message`, as far as the place is known.
fn place(problem: &Value) -> String {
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
