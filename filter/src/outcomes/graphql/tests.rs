use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::GraphqlResult::{Data, Errors, Miss, Unread};
use super::*;

fn read(body: &[u8], part_size: usize) -> GraphqlBody {
    let mut reader = GraphqlBody::new(MOST_BYTES);
    for part in body.chunks(part_size) {
        reader.read(part, part.len());
    }
    reader
}

fn assert_all(expected: GraphqlResult, bodies: &[&str]) {
    for body in bodies {
        for part_size in [1, 7, 1000] {
            assert_eq!(
                read(body.as_bytes(), part_size).result(),
                expected,
                "{body}"
            );
        }
    }
}

#[test]
fn errors_count_in_every_result() {
    let bodies = [
        r#"{"data":null,"errors":[{"mess"#,
        r#"{"data":{"a":"\"}\\"}, "errors" : [{}]}"#,
        r#"[{"data":{}},{"errors":[{"message":"down"}]},{"data":{}}]"#,
        r#"{"errors":["down"]}"#,
        r#"{"errors":{"message":"down"}}"#,
        r#"{"errors":[{"message":"PersistedQueryNotFound"},{"message":"down"}]}"#,
        r#"[{"errors":[{}]},{"errors":[{"message":"PersistedQueryNotFound"}]}]"#,
        r#"{"errors":[{"message":"PersistedQueryNotFound is not defined"}]}"#,
        r#"{"errors":[{"path":["PersistedQueryNotFound"]}]}"#,
        r#"{"errors":[{"extensions":{"code":"PERSISTED_QUERY_NOT_IN_LIST"}}]}"#,
        "---\r\na: \"\r\n\r\n{\"data\":{}}\r\n---\r\n\r\n{\"incremental\":[{\"errors\":[{}]}]}",
        r#"{"completed":[{"id":"0"},{"id":"1","errors":[{}]}]}"#,
        "event: next\ndata: {\"payload\":{\"errors\":[{}]}}\n\n",
    ];
    assert_all(Errors, &bodies);
}

#[test]
fn empty_errors_and_fields_of_data_are_no_errors() {
    let bodies = [
        r#"{"data":{"save":{"errors":[{}]}}}"#,
        r#"{"incremental":[{"data":{"errors":[{}]}}]}"#,
        r#"{"extensions":{"errors":[1]},"data":"errors"}"#,
        r#"[{"errors":[ ]},{"errors":null},{"errors":{}},{"errors":""}]"#,
        "",
    ];
    assert_all(Data, &bodies);
}

#[test]
fn misses_are_known_by_message_or_code() {
    let bodies = [
        r#"{"errors":[{"message":"PersistedQueryNotFound","locations":[]}],"data":null}"#,
        r#"{"errors":[{"message":"PersistedQueryNotSupported"}]}"#,
        r#"{"errors":[{"message":"Persisted query not found."}]}"#,
        r#"{"errors":[{"extensions":{"code":"PERSISTED_QUERY_NOT_FOUND"},"message":"masked"}]}"#,
        r#"{"errors":[{"message":"invalid key","extensions":{"code":"HC0020"}}]}"#,
        r#"[{"data":{}},{"errors":[{"message":"PersistedQueryNotFound"}]}]"#,
    ];
    assert_all(Miss, &bodies);
}

#[test]
fn reading_ends_at_the_budget() {
    for (bytes, expected) in [(MOST_BYTES - 100, Errors), (MOST_BYTES, Unread)] {
        let body = format!(r#"{{"data":"{}","errors":[{{}}]}}"#, "a".repeat(bytes));
        assert_eq!(read(body.as_bytes(), 10_000).result(), expected);
    }
}

/// Any JSON, with many keys and strings that resemble structure.
fn data() -> impl Strategy<Value = Value> {
    const TEXT: &str = r#"errors|message|PersistedQueryNotFound|[\[\]{}:,"\\é\n]{0,6}"#;
    let scalar = prop_oneof![
        TEXT.prop_map(Value::from),
        any::<Option<i8>>().prop_map(Value::from)
    ];
    scalar.prop_recursive(12, 40, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            btree_map(TEXT, inner, 0..3).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn worst_result_is_found_however_a_batch_is_split(
        results in vec((data(), vec(prop_oneof![Just(Miss), Just(Errors)], 0..2)), 1..4),
        part_size in 1..80_usize,
    ) {
        let batch = Value::from_iter(results.iter().map(|(data, errors)| {
            let errors = errors.iter().map(|kind| {
                let code = if *kind == Miss { "PERSISTED_QUERY_NOT_FOUND" } else { "INTERNAL" };
                json!({ "path": data, "extensions": { "cause": data, "code": code } })
            });
            json!({ "data": data, "errors": Value::from_iter(errors), "extensions": data })
        }));
        let worst = results.iter().flat_map(|(_, errors)| errors).max().unwrap_or(&Data);
        for body in [format!("{batch}"), format!("{batch:#}")] {
            prop_assert_eq!(read(body.as_bytes(), part_size).result(), *worst);
        }
    }

    #[test]
    fn malformed_body_is_read_in_bounded_memory(piece in r#"([\[\]{}:,"\\a]|"errors":|"payload":){1,12}"#) {
        let body = piece.repeat(1000);
        let [split, whole] = [1, body.len()].map(|size| format!("{:?}", read(body.as_bytes(), size)));
        prop_assert!(whole.len() < 1000, "{}", whole);
        prop_assert_eq!(split, whole);
    }
}
