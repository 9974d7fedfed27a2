//! Writes values as YAML that Envoy reads back the same: in blocks, and in flow style where that fits on a line.

use serde_json::{Map, Value};

/// The keys that a reader looks for first. The others follow alphabetically.
const FIRST: [&str; 8] = [
    "@type",
    "name",
    "key",
    "match",
    "prefix",
    "input",
    "matcher_tree",
    "domains",
];
const WIDEST_FLOW: usize = 120;
const NOT_TEXTS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

fn ordered(fields: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let mut fields = Vec::from_iter(fields);
    fields.sort_by_key(|(key, _)| {
        FIRST
            .iter()
            .position(|first| first == key)
            .unwrap_or(FIRST.len())
    });
    fields
}

/// A text, in quotes if YAML would read it as something else.
pub(crate) fn scalar(text: &str) -> String {
    let is_word = text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/')
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
        && !NOT_TEXTS
            .iter()
            .chain(&["inf", "nan", "infinity"])
            .any(|word| text.eq_ignore_ascii_case(word));
    if is_word {
        text.to_owned()
    } else {
        quoted(text, if text.contains('"') { '\'' } else { '"' })
    }
}

/// In single quotes only if the text needs no escape there.
pub(super) fn quoted(text: &str, quote: char) -> String {
    if quote == '\''
        && !text.contains(|character: char| character == '\'' || character.is_control())
    {
        format!("'{text}'")
    } else {
        Value::from(text).to_string()
    }
}

pub(super) fn flow(value: &Value) -> String {
    match value {
        Value::String(text) => scalar(text),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(flow)).join(", ")),
        Value::Object(fields) if !fields.is_empty() => {
            let fields = ordered(fields).into_iter();
            let fields = fields.map(|(key, value)| format!("{}: {}", scalar(key), flow(value)));
            format!("{{ {} }}", Vec::from_iter(fields).join(", "))
        }
        _ => value.to_string(),
    }
}

/// The lines of a collection that is not empty, without the last line break.
pub(crate) fn block(value: &Value) -> String {
    let lines = match value {
        Value::Array(items) => Vec::from_iter(items.iter().map(|item| child(None, item))),
        Value::Object(fields) => ordered(fields)
            .into_iter()
            .map(|(key, value)| child(Some(key), value))
            .collect(),
        _ => vec![flow(value)],
    };
    lines.join("\n")
}

/// An entry of a block map, or an item of a block list.
pub(super) fn child(key: Option<&str>, value: &Value) -> String {
    let head = key.map_or_else(|| "-".to_owned(), |key| format!("{}:", scalar(key)));
    if let Some(lines) = value.as_str().and_then(literal) {
        return format!("{head} |\n  {}", indented(lines, 2));
    }
    let line = flow(value);
    if line.len() <= WIDEST_FLOW || !(value.is_array() || value.is_object()) {
        return format!("{head} {line}");
    }
    let gap = if key.is_some() { "\n  " } else { " " };
    format!("{head}{gap}{}", indented(&block(value), 2))
}

/// The lines of a text that a literal block keeps exactly.
fn literal(text: &str) -> Option<&str> {
    let is_plain = |character: char| character == '\n' || !character.is_control();
    let lines = text.strip_suffix('\n')?;
    (lines.contains('\n') && lines.trim() == lines && lines.chars().all(is_plain)).then_some(lines)
}

/// Indents every line but the first.
pub(super) fn indented(lines: &str, width: usize) -> String {
    lines.replace('\n', &format!("\n{:width$}", ""))
}
