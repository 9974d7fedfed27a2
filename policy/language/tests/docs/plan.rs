//! `ombre plan` notices an edit of any key. The manual has an example of each.

use ombre_language::changes::{Fields, Side, changed_services, other_changes};
use ombre_language::policy::SlotTables;
use ombre_plan::decisions::DecisionTable;
use serde_json::json;

use super::*;

/// Whether the edit is shown. `None` if it makes the policy invalid.
fn is_noticed(before: &Value, after: &Value) -> Option<bool> {
    let read = |policy: &Value| {
        let files = [SourceFile {
            name: "policy.yaml".to_owned(),
            text: policy.to_string(),
        }];
        let policy = load(&files, &Beside).ok()?.policy;
        Some((
            policy.slots(&SlotTables::default()),
            policy,
            Fields::read(&files, &Beside),
        ))
    };
    let (sides, decisions) = ([read(before)?, read(after)?], &DecisionTable::default());
    let [before, after] = sides.each_ref().map(|(slots, policy, fields)| Side {
        policy,
        fields,
        slots,
        decisions,
    });
    Some(
        !other_changes(&before, &after).is_empty()
            || !changed_services(&before, &after, &BTreeSet::new()).is_empty(),
    )
}

fn parsed(text: &str) -> Value {
    serde_saphyr::from_str(text).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn degrade_to_is_shown() {
    let policy = |key| {
        parsed(&service(&format!(
            "degrade: {{}}\nversions: [{{ name: v1, cluster: a }}, {{ name: v2, cluster: b{key} }}]"
        )))
    };
    assert_eq!(
        is_noticed(&policy(""), &policy(", degrade_to: stable")),
        Some(true)
    );
}

mod long {
    use super::*;

    /// The pointer of each object in a value, with each of its keys.
    fn keys(value: &Value, at: &str) -> Vec<(String, String)> {
        match value {
            Value::Array(items) => (0..)
                .zip(items)
                .flat_map(|(index, item)| keys(item, &format!("{at}/{index}")))
                .collect(),
            Value::Object(fields) => {
                let own = fields.keys().map(|key| (at.to_owned(), key.clone()));
                own.chain(
                    fields
                        .iter()
                        .flat_map(|(key, inner)| keys(inner, &format!("{at}/{key}"))),
                )
                .collect()
            }
            _ => Vec::new(),
        }
    }

    /// Every word that the schema allows somewhere.
    fn words(schema: &Value) -> Vec<Value> {
        let choices = keys(schema, "")
            .into_iter()
            .filter(|(_, key)| key == "enum" || key == "const");
        let values = choices.filter_map(|(at, key)| schema.pointer(&at)?.get(key));
        values
            .flat_map(|it| it.as_array().cloned().unwrap_or_else(|| vec![it.clone()]))
            .collect()
    }

    /// Other values that a key may accept.
    fn variants(value: &Value, words: &[Value]) -> Vec<Value> {
        let mut variants = vec![
            json!(true),
            json!(false),
            json!([]),
            json!("v1"),
            json!("v2"),
            json!("v3"),
        ];
        if let Some(number) = value.as_f64() {
            variants.extend([json!(number as u64 + 1), json!(number / 2.0)]);
        }
        if let Some(text) = value.as_str() {
            variants.extend([
                json!(format!("1{text}")),
                json!(format!("{text}x")),
                json!("500ms"),
                json!("10s"),
            ]);
            variants.extend_from_slice(words);
        }
        if let Some(items) = value.as_array() {
            variants.extend(items.iter().chain(words).map(|it| json!([it])));
        }
        variants.retain(|it| it != value);
        variants
    }

    /// The policy without a key, and with other values for it.
    fn edits(policy: &Value, at: &str, key: &str, words: &[Value]) -> Option<Vec<Value>> {
        let mut without = policy.clone();
        let value = without.pointer_mut(at)?.as_object_mut()?.remove(key)?;
        let others = variants(&value, words).into_iter().filter_map(|other| {
            let mut edited = policy.clone();
            *edited.pointer_mut(at)?.get_mut(key)? = other;
            Some(edited)
        });
        Some([without].into_iter().chain(others).collect())
    }

    #[test]
    fn edit_of_any_key_is_shown() {
        let words = words(&schema::policy());
        let whole = ["yaml", "yaml xds", "yaml debug"]
            .map(|kind| blocks(kind).concat())
            .concat();
        let examples = blocks("yaml service")
            .into_iter()
            .map(|it| service(&it))
            .chain([whole]);
        let (mut shown, mut hidden) = (BTreeSet::new(), BTreeSet::new());
        for policy in examples.map(|it| parsed(&it)) {
            for (at, key) in keys(&policy, "") {
                let place = format!("{}/{key}/", at.replace(char::is_numeric, ""));
                let edits = edits(&policy, &at, &key, &words).filter(|_| !shown.contains(&place));
                for is_shown in edits
                    .iter()
                    .flatten()
                    .filter_map(|it| is_noticed(&policy, it))
                {
                    if is_shown {
                        shown.insert(place);
                        break;
                    }
                    hidden.insert(place.clone());
                }
            }
        }
        // Removing a block of defaults changes nothing, so the keys in it speak for it.
        hidden.retain(|place| !shown.iter().any(|it| it.starts_with(place)));
        assert_eq!(hidden, BTreeSet::new());
        assert!(shown.len() > 150, "only {} keys were edited", shown.len());
    }
}
