//! Every field of a policy with a wrong value: the message names the place, the value and the form that is right.

use std::fs;
use std::path::Path;

use ombre_language::load::{Files, SourceFile, load};
use serde_json::{Value, json};

/// Words of the code, which say nothing to people who write policies.
const CODE: [&str; 16] = [
    "u8",
    "u16",
    "u32",
    "u64",
    "i64",
    "f64",
    "usize",
    "struct",
    "enum",
    "variant",
    "scalar",
    "deserialize",
    "Raw",
    "sequence",
    "invalid type",
    "did not match",
];
/// Words of a message that says what is right.
const FIXES: [&str; 29] = [
    "write",
    "use ",
    "expected",
    "must",
    "between",
    "at most",
    "at least",
    "it has",
    "choose",
    "remove",
    "add ",
    "names are unique",
    "make",
    "is not one",
    "exceeds",
    "needs",
    "no such file",
    "shorter",
    "before",
    "not the same",
    "sum",
    "list",
    "rename",
    "starts with",
    "is not above",
    "is not one of",
    "give them",
    "is a boolean here",
    "is a string here",
];

/// Fields that agree with another field, where the message may be.
const SHARED: [&str; 4] = ["unit/0/cookie", "features/theme", "writes/", "gates/0/name"];

struct Beside;

impl Files for Beside {
    fn read(&self, _: &str, path: &str) -> Result<SourceFile, String> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/good");
        let text = fs::read_to_string(folder.join(path));
        let text = text.map_err(|_| format!("`{path}` cannot be read: no such file"))?;
        let name = path.to_owned();
        Ok(SourceFile { name, text })
    }
}

/// The places of all values that are no map and no list.
fn leaves(value: &Value, at: String, found: &mut Vec<String>) {
    match value {
        Value::Object(map) => {
            for (key, inner) in map {
                leaves(inner, format!("{at}/{key}"), found);
            }
        }
        Value::Array(list) => {
            for (index, inner) in list.iter().enumerate() {
                leaves(inner, format!("{at}/{index}"), found);
            }
        }
        _ => found.push(at),
    }
}

mod long {
    use super::*;

    #[test]
    fn messages_name_the_value_and_the_right_form() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/good");
        let mut places = 0;
        let mut faults = Vec::new();
        for file in ["everything.yaml", "clusters.yaml"] {
            let text = fs::read_to_string(folder.join(file)).expect("a policy");
            let policy: Value = serde_saphyr::from_str(&text).expect("YAML");
            let mut all = Vec::new();
            leaves(&policy, String::new(), &mut all);
            all.retain(|place| {
                let is_cluster = place.starts_with("/clusters") && place.ends_with("/name");
                !is_cluster && !SHARED.iter().any(|part| place.contains(part))
            });
            for place in all {
                for wrong in [
                    json!("wrong value"),
                    json!(-7.5),
                    json!(true),
                    json!([1]),
                    json!({ "x": 1 }),
                ] {
                    let mut changed = policy.clone();
                    *changed.pointer_mut(&place).expect("a leaf") = wrong.clone();
                    let source = SourceFile {
                        name: "policy.yaml".to_owned(),
                        text: changed.to_string(),
                    };
                    let Err(problems) = load(&[source], &Beside) else {
                        continue;
                    };
                    places += 1;
                    let first = problems.iter().next().expect("a problem");
                    let message = &first.message;
                    let is_secret = ["verification", "debug", "token", "url"];
                    let is_secret = is_secret.iter().any(|name| place.contains(name));
                    let value = match &wrong {
                        Value::String(text) => text.clone(),
                        Value::Array(_) => "a list".to_owned(),
                        Value::Object(_) => "a map".to_owned(),
                        other => other.to_string(),
                    };
                    let is_key = wrong.is_object() && message.contains("`x`");
                    let names_value = is_secret || is_key || message.contains(&value);
                    let is_plain = !CODE.iter().any(|word| message.contains(word));
                    let has_fix = FIXES.iter().any(|word| message.contains(word));
                    let path = first.path.replace(['[', '.'], "/").replace(']', "");
                    let path = format!("/{path}");
                    let is_there =
                        !path.is_empty() && (place.starts_with(&path) || path.starts_with(&place));
                    // `true` is a valid name for a version, so the problem is at a reference to the old name.
                    let is_renamed = place.ends_with("/name")
                        && message.contains("is not a version of this service");
                    if !(names_value && is_plain && has_fix && (is_there || is_renamed)) {
                        faults.push(format!("{place} = {wrong}: {}: {message}", first.path));
                    }
                }
            }
        }
        assert!(places > 500, "{places}");
        assert!(
            faults.is_empty(),
            "{} faults:\n{}",
            faults.len(),
            faults.join("\n")
        );
    }
}
