use ombre_language::load::{SourceFile, load_text};
use serde_json::{Value, json};

use crate::api_version::add_to_policy;
use crate::document::parse;
use crate::flags::Flags;

const HEAD: &str = "apiVersion: ombre/v1\nservices:\n  - name: shop\n    ";
const BOUND: &str = "bind: [shop]\n    default: main";
const MAIN: &str = "versions: [{ name: main, cluster: shop }]";

fn flags(values: &[&str]) -> Flags {
    let api_version = values.iter().map(ToString::to_string).collect();
    Flags {
        api_version,
        ..Flags::default()
    }
}

fn policy(fields: &[&str]) -> String {
    format!("{HEAD}{}\n", fields.join("\n    "))
}

/// The policy with these versions, and the notes.
fn add(text: &str, values: &[&str]) -> Result<(String, String), String> {
    let file = SourceFile {
        name: "policy.yaml".to_owned(),
        text: text.to_owned(),
    };
    let mut notes = Vec::new();
    let files = add_to_policy(&flags(values), vec![file], &mut notes);
    let text = files.map_err(|error| error.to_string())?.remove(0).text;
    Ok((text, notes.join("\n")))
}

fn service(text: &str) -> Value {
    parse(text).unwrap()["services"][0].take()
}

#[test]
fn comment_can_be_turned_on_in_every_layout() {
    let block = "versions:\n      - { name: main, cluster: shop } # ours";
    let unindented = "versions:\n    - name: main\n      cluster: shop";
    let one_line = "apiVersion: ombre/v1\nservices:\n  - { name: shop, bind: [shop], default: main, versions: [{ name: main, cluster: shop }] }\n";
    for before in [
        policy(&[BOUND, block]),
        policy(&[block, BOUND]).replace('\n', "\r\n"),
        policy(&[unindented, BOUND, "# degrade: {}"]),
        policy(&[MAIN, BOUND, "detect: []"]),
        one_line.to_owned(),
    ] {
        let values = ["shop:v2=a:80", "shop:v2=b:80", "shop:v2.1=c:80"];
        let (text, _) = add(&before, &values).unwrap();
        assert_eq!(add(&text, &values), Ok((text.clone(), String::new())));
        assert_eq!(text.contains("# ours"), before.contains("# ours"));
        assert!(!text.contains("# degrade:"), "{text}");

        let text = text.replace("# degrade_to", "degrade_to");
        let loaded = load_text(&text).unwrap();
        assert!(
            loaded.warnings.is_empty() && loaded.policy.notes().is_empty(),
            "{text}"
        );
        let versions = json!([
            { "name": "main", "cluster": "shop", "api": "v1" },
            { "name": "v2", "cluster": "shop_v2", "degrade_to": "stable" },
            { "name": "v2.1", "cluster": "shop_v2_1", "degrade_to": "stable" },
        ]);
        assert_eq!(service(&text)["versions"], versions, "{text}");
    }
}

#[test]
fn policy_in_json_gets_a_note_instead_of_the_comment() {
    let before = parse(&policy(&[BOUND, MAIN])).unwrap().to_string();
    let (text, notes) = add(&before, &["shop:v2=a:80"]).unwrap();
    let read: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(read["services"][0]["versions"][1]["name"], "v2");
    assert!(notes.contains("`degrade_to: stable`"), "{notes}");
}

#[test]
#[rustfmt::skip]
fn service_gains_only_what_it_lacks() {
    let two = "versions: [{ name: main, cluster: shop }, { name: next, cluster: next }]";
    let split = "rollout: { candidate: next, weight: 30 }";
    let slots = "rollout: { slots: [main, next], weight: 10 }";
    let own = "routes: [{ name: own, path: '/{version}/{*rest}' }]";
    let taken = "routes: [{ name: api, path: '/api/{*rest}' }]";
    let cases: [(&[&str], &str, Value, &str); 10] = [
        (&[BOUND, MAIN, "detect: []"], "/detect", json!(["accept", "path"]), ""),
        (&[BOUND, MAIN], "/detect", Value::Null, ""),
        (&[BOUND, MAIN, "detect: [header, path]"], "/detect", json!(["header", "path", "accept"]), ""),
        (&[BOUND, MAIN, own], "/routes/1", Value::Null, ""),
        (&[BOUND, MAIN, taken], "/routes/1/name", json!("shop-api"), ""),
        (&["default: main", MAIN, taken], "/routes/1", Value::Null, "has no `bind`"),
        (&[BOUND, two, split], "/rollout/ramp", json!("manual"), "keeps its share from rising"),
        (&[BOUND, two, split, "degrade: {}"], "/rollout/ramp", Value::Null, ""),
        (&[BOUND, two, slots], "/versions/1/api", json!("v1"), ""),
        (&[BOUND, "versions: [{ name: main, cluster: shop, api: v3 }]"], "/versions/0/api", json!("v3"), ""),
    ];
    for (fields, pointer, expected, note) in cases {
        let (text, notes) = add(&policy(fields), &["shop:v2=a:80"]).unwrap();
        load_text(&text).unwrap();
        assert_eq!(service(&text).pointer(pointer).unwrap_or(&Value::Null), &expected, "{text}");
        assert!(notes.contains(note), "{notes}");
    }
}

#[test]
fn number_that_the_service_has_is_refused() {
    for version in ["name: v2", "name: '2.0'", "name: next, api: 2"] {
        let versions =
            format!("versions: [{{ name: main, cluster: shop }}, {{ {version}, cluster: next }}]");
        let error = add(&policy(&[BOUND, &versions]), &["shop:v2=a:80"]).unwrap_err();
        assert!(error.contains("choose another number"), "{error}");
    }
}

#[test]
fn typed_address_replaces_only_that_of_its_version() {
    let remembered = flags(&["shop:v2=a:80", "shop:v2=b:80", "shop:v3=c:80"]);
    let merged = flags(&["shop:v2=d:80"]).over(&remembered);
    assert_eq!(merged.api_version, ["shop:v2=d:80", "shop:v3=c:80"]);
}
