use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

type Paths = BTreeMap<Vec<String>, BTreeSet<Kind>>;

fn read_with(rules: JsonRules, body: &[u8], part_size: usize) -> Option<Structure> {
    let mut reader = StructureReader::new(Arc::new(rules));
    for part in body.chunks(part_size) {
        if reader.accepts(part.len()) {
            reader.read(part);
        }
    }
    reader.conclude().filter(Structure::is_json)
}

fn read(body: &str) -> Option<Structure> {
    read_with(JsonRules::default(), body.as_bytes(), 1000)
}

fn key(name: &str) -> u32 {
    JsonRules::default().key(name.as_bytes())
}

fn field(structure: &Structure, name: &str) -> Option<Field> {
    let mut fields = structure.fields().iter().copied();
    fields.find(|it| it.step == Step::Key(key(name)))
}

fn paths_of(structure: &Structure) -> Paths {
    let mut paths = Vec::<(Vec<String>, BTreeSet<Kind>)>::new();
    for field in structure.fields() {
        let parent = paths.get(usize::from(field.parent));
        let mut path = parent.map(|(path, _)| path.clone()).unwrap_or_default();
        path.push(format!("{:?}", field.step));
        let kinds = Kind::TYPES.into_iter().filter(|it| field.anywhere.has(*it));
        paths.push((path, kinds.collect()));
    }
    paths.into_iter().collect()
}

/// The same paths from a parsed value.
fn add_paths(value: &Value, step: Step, mut path: Vec<String>, paths: &mut Paths) {
    path.push(format!("{step:?}"));
    paths.entry(path.clone()).or_default().extend(match value {
        Value::Object(_) => Some(Kind::Object),
        Value::Array(_) => Some(Kind::List),
        Value::String(text) => (!text.is_empty()).then_some(Kind::String),
        Value::Number(_) => Some(Kind::Number),
        Value::Bool(_) => Some(Kind::Bool),
        Value::Null => None,
    });
    if path.len() > 8 {
        return;
    }
    for element in value.as_array().into_iter().flatten() {
        add_paths(element, Step::Element, path.clone(), paths);
    }
    for (name, value) in value.as_object().into_iter().flatten() {
        let step = match is_field_name(name.as_bytes()) {
            true => Step::Key(key(name)),
            false => Step::Entry,
        };
        add_paths(value, step, path.clone(), paths);
    }
}

/// Any JSON, with many keys and strings that resemble structure.
fn values() -> impl Strategy<Value = Value> {
    const TEXT: &str = r#"id|total|code|[\[\]{}:,"\\é\n a]{0,6}"#;
    let scalar = prop_oneof![
        TEXT.prop_map(Value::from),
        any::<Option<i16>>().prop_map(Value::from),
        any::<f32>().prop_map(Value::from),
        any::<bool>().prop_map(Value::from),
    ];
    scalar.prop_recursive(10, 24, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            btree_map(TEXT, inner, 0..3).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn paths_are_those_of_serde_json(value in values(), part_size in 1..80_usize) {
        let mut expected = Paths::new();
        add_paths(&value, Step::Body, Vec::new(), &mut expected);
        for body in [format!("{value}"), format!(" {value:#}\n")] {
            let structure = read_with(JsonRules::default(), body.as_bytes(), part_size).unwrap();
            prop_assert!(structure.is_valid());
            prop_assert_eq!(&paths_of(&structure), &expected, "{}", body);
        }
    }

    #[test]
    fn cut_text_is_unreadable(value in values(), cut in any::<prop::sample::Index>()) {
        let body = json!([value]).to_string().into_bytes();
        let start = &body[..cut.index(body.len())];
        prop_assert_eq!(read_with(JsonRules::default(), start, 7), None);
    }

    #[test]
    fn grammar_is_that_of_serde_json(
        body in r#"([\[\]{}:, ]|"a"|"a":|1|null|nul){1,7}"#,
    ) {
        prop_assert_eq!(read(&body).is_some(), serde_json::from_str::<Value>(&body).is_ok());
    }
}

#[test]
fn bodies_beyond_the_limits_are_unreadable() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let long = |bytes| format!(r#"["{}"]"#, "a".repeat(bytes));
    for (name, body, is_readable) in [
        ("128 levels", nested(128), true),
        ("129 levels", nested(129), false),
        ("4 MiB", long(MOST_BYTES - 4), true),
        ("one byte more", long(MOST_BYTES - 3), false),
        ("a byte order mark", "\u{feff}{}".to_owned(), true),
        ("two texts", "{}\n{}".to_owned(), false),
        ("a warning first", "Notice: x {}".to_owned(), false),
        ("Python's NaN", r#"{"a": NaN}"#.to_owned(), false),
        ("a trailing comma", r#"{"a": 1,}"#.to_owned(), false),
    ] {
        assert_eq!(read(&body).is_some(), is_readable, "{name}");
    }
}

#[test]
fn invalid_body_differs_from_an_unread_one() {
    let conclude = |body: &str, is_unread| {
        let mut reader = StructureReader::new(Arc::default());
        reader.read(body.as_bytes());
        if is_unread {
            reader.accepts(MOST_BYTES + 1);
        }
        reader.conclude()
    };
    for body in [r#"{"a": 1, "b": NaN}"#, "Notice: x {}", r#"{"a": 1"#, " "] {
        let structure = conclude(body, false).unwrap();
        assert!(!structure.is_json() && structure.is_valid(), "{body}");
        assert_eq!(structure.fields().len(), 1, "{body}");
        assert_eq!(conclude(body, true), None, "{body}");
    }
    assert!(conclude("null", false).unwrap().is_json());
}

#[test]
fn key_after_a_long_list_is_found() {
    let items = vec![json!({ "sku": "a" }); 50_000];
    let structure = read(&json!({ "items": items, "total": 5 }).to_string()).unwrap();
    assert!(structure.fields()[0].read.has(Kind::Object));
    for (name, kind) in [("sku", Kind::String), ("total", Kind::Number)] {
        assert!(field(&structure, name).unwrap().everywhere.has(kind));
    }
}

#[test]
fn map_without_room_is_not_read_whole() {
    let users = Value::from_iter((0..999).map(|it| (format!("user{it}"), 1)));
    let structure = read(&json!({ "members": users, "total": 5 }).to_string()).unwrap();
    assert!(!field(&structure, "members").unwrap().read.has(Kind::Object));
    assert!(field(&structure, "total").is_some() && structure.is_valid());
}

#[test]
fn elements_must_agree_on_a_field() {
    let structure = read(r#"[{"id": 1, "note": "a"}, {"id": 2, "note": null}]"#).unwrap();
    let (id, note) = (field(&structure, "id"), field(&structure, "note").unwrap());
    assert!(id.unwrap().everywhere.has(Kind::Number));
    assert!(note.anywhere.has(Kind::String) && !note.everywhere.has(Kind::String));
}

#[test]
fn only_keys_at_the_top_report_a_result() {
    for (body, expected) in [
        (r#"{"code": 0}"#, Some(Kind::Success)),
        (r#"{"code": "200"}"#, Some(Kind::Success)),
        (r#"{"Status": "OK"}"#, Some(Kind::Success)),
        (r#"{"code": 500}"#, Some(Kind::Failure)),
        (r#"{"errno": -1}"#, Some(Kind::Failure)),
        (r#"{"success": false}"#, Some(Kind::Failure)),
        (r#"{"status": 1}"#, None),
        (r#"{"status": "shipped"}"#, None),
        (r#"{"status": [500]}"#, None),
        (r#"{"data": {"code": 500}}"#, None),
    ] {
        let structure = read(body).unwrap();
        let keys = &structure.fields()[1..];
        let has = |kind: &Kind| keys.iter().any(|it| it.anywhere.has(*kind));
        let found = [Kind::Success, Kind::Failure].into_iter().find(has);
        assert_eq!(found, expected, "{body}");
    }
}

#[test]
fn body_with_an_error_reports_a_failure() {
    for (body, is_failure) in [
        (r#"{"error": "no ledger"}"#, true),
        (r#"{"error": true}"#, true),
        (r#"{"id": 1, "Error": {"code": -32601}}"#, true),
        (r#"{"errors": [{"detail": "no ledger"}]}"#, true),
        (r#"{"status": 503, "title": "Unavailable"}"#, true),
        (r#"{"error": null, "total": 5}"#, false),
        (
            r#"{"error": {"code": 0, "message": ""}, "total": 5}"#,
            false,
        ),
        (r#"{"error": false, "errors": []}"#, false),
        (r#"{"errors": 3}"#, false),
        (r#"{"error": "0000", "errors": {"rate": 0.5}}"#, false),
        (r#"{"status": 200, "title": "Tea"}"#, false),
        (r#"{"job": {"error": "no ledger"}}"#, false),
        (r#"[{"error": "no ledger"}]"#, false),
    ] {
        let kinds = read(body).unwrap().fields()[0].anywhere;
        let found = [Kind::Failure, Kind::Success].map(|it| kinds.has(it));
        assert_eq!(found, [is_failure, !is_failure], "{body}");
    }
}

#[test]
fn declaration_holds_with_and_without_the_secret() {
    let keyed = JsonRules {
        secret: Some(7),
        ..JsonRules::default()
    };
    assert_eq!(key("total"), 0x6755_404a);
    assert_ne!(keyed.key(b"total"), key("total"));
    for name in ["total", "error"] {
        for declared in [key(name), keyed.key(name.as_bytes())] {
            let rules = JsonRules {
                declared: vec![declared],
                ..keyed.clone()
            };
            let body = json!({ name: "a" }).to_string();
            assert_eq!(read_with(rules, body.as_bytes(), 5), read("{}"));
        }
    }
}

#[test]
fn names_are_reported_only_on_request() {
    let body = br#"{"total": 1, "old": {"inner": 1}, "alice": "bob@example.com"}"#;
    let rules = JsonRules {
        declared: vec![key("old")],
        asked: vec![key("total")],
        ..JsonRules::default()
    };
    let structure = read_with(rules, body, 5).unwrap();
    assert_eq!(Vec::from_iter(structure.names()), [(key("total"), "total")]);
    assert_eq!(
        field(&structure, "old").or(field(&structure, "inner")),
        None
    );
}

#[test]
fn name_of_a_field_may_have_any_script_and_any_escapes() {
    for (name, escaped) in [
        ("@odata.count", r"\u0040odata.count"),
        ("合计", r"\u5408\u8ba1"),
    ] {
        assert!(is_field_name(name.as_bytes()), "{name}");
        let [plain, escaped, other] =
            [name, escaped, "other"].map(|it| read(&format!(r#"{{"{it}":1}}"#)));
        assert!(plain == escaped && plain != other, "{name}");
    }
    for data in ["ann@example.com", "10.0.0.1", "Ann Lee", "a/b", ""] {
        assert!(!is_field_name(data.as_bytes()), "{data}");
    }
}
