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
    // Most edits are invalid.
    let after = read(after)?;
    let (sides, decisions) = ([read(before)?, after], &DecisionTable::default());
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

/// Keys whose examples allow no valid edit that could be guessed: the place, a service with `$` for the key's value, and
/// two values.
const CONSTRAINED_KEYS: [(&str, &str, [&str; 2]); 7] = [
    (
        "/degrade/evidence/short/",
        "degrade: { evidence: { short: $ } }",
        ["10s", "15s"],
    ),
    (
        "/degrade/score/errors/weight/",
        "degrade: { score: $ }",
        ["{}", "{ errors: { weight: 0.4 }, qps: { weight: 0.2 } }"],
    ),
    (
        "/degrade/score/p95/weight/",
        "degrade: { score: $ }",
        ["{}", "{ p95: { weight: 0.5 }, errors: { weight: 0.2 } }"],
    ),
    (
        "/degrade/score/qps/weight/",
        "degrade: { score: $ }",
        ["{}", "{ qps: { weight: 0.4 }, p95: { weight: 0.3 } }"],
    ),
    (
        "/experiment/goals/*/status/",
        "experiment: { experiment: e, groups: [{ name: a, weight: 50 }, { name: b, weight: 50 }], goals: [{ name: g, route: checkout, status: $ }] }",
        ["2xx", "3xx"],
    ),
    (
        "/rollout/ramp/",
        "degrade: {}\nrollout: { slots: [v1, v2], weight: 10, ramp: $ }",
        ["automatic", "manual"],
    ),
    (
        "/routes/*/critical/",
        "degrade: {}\nrollout: { slots: [v1, v2], weight: 10 }\nroutes: [{ name: pay, path: /pay, critical: $ }]",
        ["false", "true"],
    ),
];

fn is_value_noticed(fields: &str, values: [&str; 2]) -> Option<bool> {
    let [before, after] = values.map(|value| parsed(&service(&fields.replace('$', value))));
    is_noticed(&before, &after)
}

#[test]
fn degrade_to_is_shown() {
    let fields = "degrade: {}\nversions: [{ name: v1, cluster: a }, { name: v2, cluster: b$ }]";
    assert_eq!(
        is_value_noticed(fields, ["", ", degrade_to: stable"]),
        Some(true)
    );
}

#[test]
fn timeout_of_a_route_is_shown() {
    let fields = "routes: [{ name: pay, path: /pay, timeout: $ }]";
    assert_eq!(is_value_noticed(fields, ["10s", "2m"]), Some(true));
}

#[test]
fn edit_of_a_constrained_key_is_shown() {
    for (place, fields, values) in CONSTRAINED_KEYS {
        assert_eq!(is_value_noticed(fields, values), Some(true), "{place}");
    }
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

    /// A key's pointer, with `*` for each index.
    fn place_of(at: &str, key: &str) -> String {
        let names = at
            .split('/')
            .map(|it| it.parse::<usize>().map_or(it, |_| "*"));
        format!("{}/{key}/", Vec::from_iter(names).join("/"))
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
        let mut shown =
            BTreeSet::from(CONSTRAINED_KEYS.map(|(place, ..)| format!("/services/*{place}")));
        let mut hidden = BTreeSet::new();
        for policy in examples.map(|it| parsed(&it)) {
            for (at, key) in keys(&policy, "") {
                let place = place_of(&at, &key);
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
        // `allow` only silences warnings.
        assert_eq!(Vec::from_iter(hidden), ["/services/*/allow/"]);
        assert!(shown.len() > 150, "only {} keys were edited", shown.len());
    }
}
