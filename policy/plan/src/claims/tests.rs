use serde_json::json;
#[cfg(target_arch = "wasm32")]
use wasm_bindgen_test::wasm_bindgen_test as test;

use super::*;

fn values(metadata: &[u8], path: &str) -> Vec<String> {
    let mut found = Vec::new();
    any(metadata, path.as_bytes(), &mut |value| {
        found.push(String::from_utf8_lossy(value).into_owned());
        false
    });
    found
}

#[test]
fn claims_of_every_type_are_read_as_text() {
    let long = "x".repeat(300);
    let claims = json!({ "payload": {
        "sub": "ann", "long": long, "org": 42, "debt": -7, "score": 0.5, "huge": 1e17, "admin": true, "guest": false,
        "nothing": null, "groups": ["beta", "staff"], "none": [], "realm": { "roles": ["ops"] },
        "https://example.com/plan": "gold", "teams": [{ "id": "a" }, { "id": "b" }], "subject": "other",
    }});
    let metadata = from_json(claims.as_object().unwrap());
    let cases: [(&str, &[&str]); 18] = [
        ("sub", &["ann"]),
        ("long", &[&long]),
        ("org", &["42"]),
        ("debt", &["-7"]),
        ("score", &[""]),
        ("huge", &[""]),
        ("admin", &["true"]),
        ("guest", &["false"]),
        ("nothing", &[]),
        ("groups", &["beta", "staff"]),
        ("none", &[]),
        ("realm", &[""]),
        ("realm.roles", &["ops"]),
        ("https://example.com/plan", &["gold"]),
        ("teams.id", &["a", "b"]),
        ("sub.x", &[]),
        ("su", &[]),
        ("roles", &[]),
    ];
    for (claim, expected) in cases {
        let found = values(&metadata, &format!("payload.{claim}"));
        assert_eq!(found, expected, "{claim}");
    }
    assert_eq!(values(&metadata, "other.sub"), [""; 0]);
}

#[test]
fn other_namespaces_have_no_claims() {
    let mut metadata = from_json(json!({ "payload": { "sub": "ann" } }).as_object().unwrap());
    let name = metadata.windows(5).position(|it| it == b"envoy").unwrap();
    metadata[name] = b'a';
    assert_eq!(values(&metadata, "payload.sub"), [""; 0]);
}

#[test]
fn nesting_past_the_limit_is_not_read() {
    let nested = |depth| (0..depth).fold(json!("deep"), |inner, _| json!([inner]));
    let claims = json!({ "a": nested(15), "b": nested(16) });
    let metadata = from_json(claims.as_object().unwrap());
    assert_eq!(values(&metadata, "a"), ["deep"]);
    assert_eq!(values(&metadata, "b"), [""; 0]);
}

#[cfg(not(target_arch = "wasm32"))]
proptest::proptest! {
    #[test]
    fn damaged_metadata_yields_only_its_own_bytes(at in 0_usize..80, byte: u8, end in 0_usize..100) {
        let claims = json!({ "p": { "a": ["one", "two"], "b": { "c": "three" } } });
        let mut metadata = from_json(claims.as_object().unwrap());
        metadata.truncate(end);
        if let Some(damaged) = metadata.get_mut(at) {
            *damaged = byte;
        }
        for path in ["p.a", "p.b.c"] {
            let found = values(&metadata, path);
            proptest::prop_assert!(found.len() <= metadata.len() / 2, "{found:?}");
        }
    }
}
