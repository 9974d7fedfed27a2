//! Deprecated JSON fields: one table for each kind of object, from which answers and the OpenAPI document get them.

use serde::Serialize;
use serde_json::{Value, json};

use Alias::{Derived, Documented, Inside, Renamed};

/// The deprecated fields of one kind of object.
#[derive(Clone, Copy)]
pub(crate) struct Aliases(&'static [Alias]);

enum Alias {
    /// The old name, and a JSON pointer to the value.
    Renamed(&'static str, &'static str),
    /// The old name, and how its value follows from the object.
    Derived(&'static str, fn(&Value) -> Option<Value>),
    /// The schema of a field that is derived, or that the caller sets.
    Documented(&'static str, fn() -> Value),
    /// A JSON pointer to an object or a list of objects, and their aliases.
    Inside(&'static str, Aliases),
}

/// `GET /v1/status`.
pub(crate) const STATUS: Aliases = Aliases(&[
    Renamed("nodes", "/envoys"),
    Renamed("state_error", "/store_error"),
    Derived("last_error", |status| Some(last_error(status).into())),
    Documented("last_error", last_error_schema),
]);
/// `GET /v1/services/{service}`.
pub(crate) const RELEASE: Aliases =
    Aliases(&[Inside("/judgement", JUDGEMENT), Inside("/state", STATE)]);
/// `GET /v1/history`.
pub(crate) const HISTORY: Aliases = Aliases(&[Inside("/entries", ENTRY)]);
/// A line of `ombre simulate --output json`.
pub(crate) const SIMULATED: Aliases = Aliases(&[
    Inside("/judged", RELEASE),
    Inside("/moved/transition", TURN),
]);

pub(super) const RELEASES: Aliases = Aliases(&[
    Inside("/services", RELEASE),
    Inside("/sources", SOURCE),
    Documented("store_error", || json!({ "type": ["string", "null"] })),
]);
pub(super) const ENTRY: Aliases = Aliases(&[Inside("/detail", DETAIL), Inside("/detail", RELEASE)]);
const SOURCE: Aliases = Aliases(&[Renamed("proxies", "/envoys")]);
const DETAIL: Aliases = Aliases(&[
    Renamed("candidate", "/attempt/candidate"),
    Renamed("stable", "/attempt/stable"),
    Inside("/transition", TURN),
    Inside("/event", Aliases(&[Renamed("operator", "/command")])),
    Inside("/event/judged", JUDGEMENT),
    Inside("/event/frozen", TURN),
    Inside("/event/drained", TURN),
    Inside("/event/drain_failed", TURN),
]);
const JUDGEMENT: Aliases = Aliases(&[
    Renamed("verdict", "/assessment"),
    Inside("/trial", Aliases(&[Renamed("standing", "/confidence")])),
]);
const TURN: Aliases = Aliases(&[Renamed("turn", "/decision_id")]);
const STATE: Aliases = Aliases(&[
    Inside("", TURN),
    Renamed("unknown_told", "/unknown_alerted"),
    Derived("phase/asked", asked),
    Derived("phase/fail_back/extended", |_| Some(false.into())),
    Renamed("unconfirmed/told", "/unconfirmed/alerted"),
    Inside("/phase", COURSE),
    Inside("/phase/fail_back", COURSE),
]);
const COURSE: Aliases = Aliases(&[Derived("course", |phase| {
    let is_stable = phase.get("resume_to")? == "stable";
    Some(if is_stable { "settled" } else { "climbing" }.into())
})]);

/// The schemas of the OpenAPI document that have aliases. It lists no fields of `judgement`, `state` and `detail`.
pub(super) const SCHEMAS: [(&str, Aliases); 5] = [
    ("Status", STATUS),
    ("ReleaseSnapshot", RELEASES),
    ("SourceStatus", SOURCE),
    (
        "DecisionsResponse",
        Aliases(&[Documented("released", || reference("DecisionsRequest"))]),
    ),
    (
        "ServiceDecisions",
        Aliases(&[
            Documented("weight", || json!({ "type": "number" })),
            Documented("candidate", || json!({ "type": "string" })),
        ]),
    ),
];

impl Aliases {
    /// An answer as JSON, with these aliases.
    pub(crate) fn added_to(self, answer: &impl Serialize) -> Value {
        let mut answer = json!(answer);
        self.add(&mut answer);
        answer
    }

    fn add(self, object: &mut Value) {
        if let Value::Array(items) = object {
            return items.iter_mut().for_each(|item| self.add(item));
        }
        for alias in self.0 {
            let (name, value) = match *alias {
                Renamed(name, current) => (name, object.pointer(current).cloned()),
                Derived(name, derive) => (name, derive(object)),
                Documented(..) => continue,
                Inside(at, aliases) => {
                    if let Some(inner) = object.pointer_mut(at) {
                        aliases.add(inner);
                    }
                    continue;
                }
            };
            if let Some(value) = value {
                set(object, name, value);
            }
        }
    }

    /// Adds these aliases to the properties of a schema.
    pub(super) fn document(self, properties: &mut Value) {
        for alias in self.0 {
            let (name, schema) = match *alias {
                Renamed(name, current) => (name, properties.pointer(current).cloned()),
                Documented(name, schema) => (name, Some(schema())),
                Derived(..) | Inside(..) => continue,
            };
            let mut schema = schema.unwrap_or_else(|| json!({}));
            set(&mut schema, "deprecated", true.into());
            set(properties, name, schema);
        }
    }
}

/// Adds the field at a path like `a/b` if its parent is an object. An alias never replaces a field.
pub(super) fn set(object: &mut Value, path: &str, value: Value) {
    let mut names = path.split('/');
    let name = names.next_back().unwrap_or_default();
    if let Some(Value::Object(fields)) = names.try_fold(object, Value::get_mut) {
        fields.entry(name).or_insert(value);
    }
}

/// The first problem of the first refused file, and the problems of all of them.
fn last_error(status: &Value) -> Option<Value> {
    let files = status.get("refused_files")?.as_array()?;
    let problems = files.iter().filter_map(|it| it.get("problems")?.as_array());
    let problems: Vec<&Value> = problems.flatten().collect();
    let first = problems.first()?;
    let numbers = ["line", "column"].map(|name| Some(first.get(name)?.as_u64()?.to_string()));
    let numbers = Vec::from_iter(numbers.into_iter().flatten()).join(":");
    let path = first.get("path").and_then(Value::as_str);
    let mut place = vec![numbers.as_str(), path.unwrap_or_default()];
    place.retain(|part| !part.is_empty());
    Some(json!({
        "file": first.get("file"), "place": place.join(": "), "message": first.get("message"),
        "since": files.first()?.get("since"), "problems": problems,
    }))
}

fn last_error_schema() -> Value {
    let text = json!({ "type": "string" });
    json!({ "type": ["object", "null"], "properties": {
        "file": text, "place": text, "message": text, "since": text,
        "problems": { "type": "array", "items": reference("Problem") },
    } })
}

fn reference(schema: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{schema}") })
}

/// Whether a person was asked about the current step of the ramp.
fn asked(state: &Value) -> Option<Value> {
    let asked = state.pointer("/step/asked").is_some_and(|it| it == true);
    (state.pointer("/phase/phase")? == "ramping").then_some(asked.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::collector::SourceStatus;

    #[test]
    fn source_counts_its_envoys_under_both_names() {
        let status = SourceStatus {
            url: String::new(),
            envoys: 3,
            nodes: Vec::new(),
            answered: None,
            error: None,
        };
        let shown = SOURCE.added_to(&status);
        assert_eq!([&shown["envoys"], &shown["proxies"]], [3, 3]);
    }
}
