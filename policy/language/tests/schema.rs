//! The JSON Schemas are complete, and the published one is current.
//! `OMBRE_BLESS=1` writes `docs/policy.schema.json` again.

use std::fs;
use std::path::Path;

use ombre_language::schema;
use serde_json::Value;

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
