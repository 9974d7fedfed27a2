//! The JSON Schema of policy files accepts every good fixture, and refuses what parsing refuses. These tests are here so
//! that `make test` need not build the validator.
use std::fs;
use std::path::{Path, PathBuf};

use ombre_language::schema;
use ombre_tests::binaries::workspace;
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
    let folder = workspace().join("policy/language/tests").join(folder);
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
