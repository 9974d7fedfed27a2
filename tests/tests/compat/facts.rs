//! Reduces an answer to facts: one line for each thing that a program can rely on.

use std::collections::BTreeSet;

use serde_json::Value;

pub(super) type Facts = BTreeSet<String>;

/// Fields whose form depends on the traffic of the moment.
const VOLATILE: [&str; 5] = [".verdict", ".assessment", ".candidate", ".stable", ".tick"];

/// Marks a field that is `null` or `[]`. It says nothing about what the field holds at other times.
pub(super) const EMPTY: &str = " is empty";

/// The path and type of every field. Objects that have the first of `values` also give the values of those fields.
pub(super) fn of_json(value: &Value, path: &str, values: &[&str], facts: &mut Facts) {
    facts.insert(path.to_owned());
    if VOLATILE.iter().any(|name| path.ends_with(name)) {
        return;
    }
    let kind = match value {
        Value::Null => EMPTY,
        Value::Array(items) if items.is_empty() => EMPTY,
        Value::Bool(_) => " is boolean",
        Value::Number(_) => " is number",
        Value::String(_) => " is string",
        Value::Array(_) => " is array",
        Value::Object(_) => " is object",
    };
    facts.insert(format!("{path}{kind}"));
    for item in items(value, "") {
        of_json(item, &format!("{path}[]"), values, facts);
    }
    for (name, field) in fields(value, "") {
        of_json(field, &format!("{path}.{name}"), values, facts);
    }
    if let Some(key) = values.first().and_then(|name| value.get(name)) {
        facts.extend(values.iter().filter_map(|name| {
            let found = value.pointer(&format!("/{name}"))?;
            Some(format!("{name} of {path} {key} = {found}"))
        }));
    }
}

/// Whether an answer has this fact, or is empty at the place that the fact describes.
pub(super) fn holds(fact: &str, facts: &Facts) -> bool {
    let empty = facts.iter().filter_map(|fact| fact.strip_suffix(EMPTY));
    let mut below = empty.filter_map(|path| fact.strip_prefix(path));
    facts.contains(fact) || below.any(|rest| rest.starts_with(['.', '[', ' ']))
}

/// Every operation of an OpenAPI document, with its parameters and the fields of its request and its answer.
pub(super) fn of_openapi(document: &Value) -> Facts {
    let mut facts = Facts::new();
    for (path, item) in fields(document, "/paths") {
        for (method, operation) in fields(item, "") {
            let route = format!("{} {path}", method.to_uppercase());
            let names = items(operation, "/parameters").filter_map(|it| it.get("name"));
            facts.extend(names.map(|name| format!("{route} takes {name}")));
            for (verb, body) in [("takes", "requestBody"), ("answers", "responses/200")] {
                let pointer = format!("/{body}/content/application~1json/schema");
                if let Some(schema) = operation.pointer(&pointer) {
                    of_schema(document, schema, &format!("{route} {verb} $"), &mut facts);
                }
            }
            facts.insert(route);
        }
    }
    facts
}

fn of_schema(document: &Value, schema: &Value, path: &str, facts: &mut Facts) {
    facts.insert(path.to_owned());
    let words = items(schema, "/enum").chain(schema.get("const"));
    facts.extend(words.map(|word| format!("{path} can be {word}")));
    let reference = schema.get("$ref").and_then(Value::as_str);
    let target = reference.and_then(|to| document.pointer(to.trim_start_matches('#')));
    let parts = ["/allOf", "/oneOf", "/anyOf"].map(|list| items(schema, list));
    for part in parts.into_iter().flatten().chain(target) {
        of_schema(document, part, path, facts);
    }
    for (name, field) in fields(schema, "/properties") {
        of_schema(document, field, &format!("{path}.{name}"), facts);
    }
    for (keyword, step) in [("items", "[]"), ("additionalProperties", ".*")] {
        if let Some(inner) = schema.get(keyword).filter(|inner| inner.is_object()) {
            of_schema(document, inner, &format!("{path}{step}"), facts);
        }
    }
}

/// The type of every metric, and every series with its labels. Addresses differ from run to run and are cut off.
pub(super) fn of_metrics(page: &str) -> Facts {
    let facts = page.lines().filter_map(|line| match line.starts_with('#') {
        true => line.strip_prefix("# TYPE "),
        false => line.rsplit_once(' ')?.0.split("http://").next(),
    });
    facts.map(str::to_owned).collect()
}

/// The flags in the short help of a command, each with its variable, its default and its possible values.
pub(super) fn of_help(command: &str, help: &str) -> Facts {
    let mut facts = Facts::from([command.to_owned()]);
    let mut flag = "";
    for line in help.lines() {
        for name in line.split_whitespace().take_while(|it| it.starts_with('-')) {
            flag = name.trim_end_matches(',');
            facts.insert(format!("{command} {flag}"));
        }
        for note in ["env", "default", "possible values"] {
            let values = line.split_once(&format!("[{note}: "));
            let values = values.and_then(|(_, rest)| rest.split([']', '=']).next());
            let values = values.into_iter().flat_map(|values| values.split(", "));
            facts.extend(values.map(|value| format!("{command} {flag} {note}: {value}")));
        }
    }
    facts
}

fn items<'v>(value: &'v Value, at: &str) -> impl Iterator<Item = &'v Value> {
    let items = value.pointer(at).and_then(Value::as_array);
    items.into_iter().flatten()
}

fn fields<'v>(value: &'v Value, at: &str) -> impl Iterator<Item = (&'v String, &'v Value)> {
    let fields = value.pointer(at).and_then(Value::as_object);
    fields.into_iter().flatten()
}
