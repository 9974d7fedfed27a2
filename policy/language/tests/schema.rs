//! The JSON Schema of policy files accepts every good fixture, and refuses what parsing refuses.
//! `OMBRE_BLESS=1` writes `docs/policy.schema.json` again.
#![expect(clippy::expect_used, reason = "a test that cannot go on must stop")]

use std::fs;
use std::path::{Path, PathBuf};

use ombre_language::schema;
use serde_json::Value;

/// The violations of a schema, each with its place.
fn errors(schema: &Value, value: &Value) -> Vec<String> {
    let validator = jsonschema::validator_for(schema).expect("a valid schema");
    let errors = validator.iter_errors(value);
    errors
        .map(|it| format!("{}: {it}", it.instance_path()))
        .collect()
}

fn fixtures(folder: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests")
        .join(folder);
    let entries = fs::read_dir(folder).expect("folder");
    let paths = entries.map(|entry| entry.expect("entry").path());
    paths
        .filter(|path| path.extension().is_some_and(|kind| kind == "yaml"))
        .collect()
}

/// Reads YAML as editors do: `off` is a text, not `false`.
fn yaml(path: &Path) -> Option<Value> {
    let mut options = serde_saphyr::Options::default();
    options.strict_booleans = true;
    let text = fs::read_to_string(path).expect("fixture");
    serde_saphyr::from_str_with_options(&text, options).ok()
}

#[test]
fn schema_accepts_good_policies() {
    let (policy, experiment) = (schema::policy(), schema::experiment());
    for path in fixtures("good") {
        let is_experiment = path.ends_with("ab-strategy.yaml");
        let schema = if is_experiment { &experiment } else { &policy };
        let document = yaml(&path).expect("YAML");
        let found = errors(schema, &document);
        assert_eq!(found, Vec::<String>::new(), "{}", path.display());
    }
}

#[test]
fn schema_refuses_what_parsing_refuses() {
    let schema = schema::policy();
    let by_parsing = [
        "unknown field",
        "is not one of",
        "missing field",
        "cannot be used here",
        "expected",
    ];
    let mut count = 0;
    for path in fixtures("bad") {
        let problems = fs::read_to_string(path.with_extension("txt")).expect("problems");
        let Some(document) =
            yaml(&path).filter(|_| by_parsing.iter().any(|kind| problems.contains(kind)))
        else {
            continue;
        };
        assert_ne!(
            errors(&schema, &document),
            Vec::<String>::new(),
            "{}",
            path.display()
        );
        count += 1;
    }
    assert!(count >= 10, "{count}");
}

#[test]
fn schema_in_the_docs_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/policy.schema.json");
    let text = serde_json::to_string_pretty(&schema::policy()).expect("JSON") + "\n";
    if std::env::var_os("OMBRE_BLESS").is_some() {
        fs::write(&path, &text).expect("write");
    }
    let written = fs::read_to_string(&path).unwrap_or_default();
    assert!(written == text, "run this test with OMBRE_BLESS=1");
}

#[test]
fn references_of_the_api_schemas_resolve() {
    let schemas = schema::api();
    for name in [
        "Release",
        "Phase",
        "Judgement",
        "OverridesPatch",
        "Decisions",
        "Explanation",
    ] {
        assert!(schemas.contains_key(name), "{name}: {:?}", schemas.keys());
    }
    let text = Value::from(schemas.clone()).to_string();
    for reference in text.split("#/components/schemas/").skip(1) {
        let name = reference.split('"').next().expect("a name");
        assert!(schemas.contains_key(name), "{name}");
    }
}
