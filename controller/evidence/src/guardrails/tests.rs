//! Stores that answer well, badly, late or not at all.

use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::Form;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use ombre_delivery::testing::{compiled_of, text};
use ombre_runtime::http_clients::Clients;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;

static HANGING: AtomicUsize = AtomicUsize::new(0);

/// A store whose answer is in the query.
async fn answer(
    headers: HeaderMap,
    Form(form): Form<BTreeMap<String, String>>,
) -> (StatusCode, Json<Value>) {
    let vector = |values: &[&str]| {
        let series = values
            .iter()
            .map(|value| json!({ "metric": {}, "value": [1, value] }));
        let series: Vec<Value> = series.collect();
        json!({ "status": "success", "data": { "resultType": "vector", "result": series } })
    };
    let header = |name: &str| {
        headers
            .get(name)
            .and_then(|it| str::from_utf8(it.as_bytes()).ok())
            .unwrap_or("-")
    };
    let query = form["query"].as_str();
    let found = match query {
        "none" => vector(&[]),
        "two" => vector(&["1", "2"]),
        "nan" => vector(&["NaN"]),
        "inf" => vector(&["+Inf"]),
        "scalar" => {
            json!({ "status": "success", "data": { "resultType": "scalar", "result": [1, "7"] } })
        }
        "matrix" => {
            json!({ "status": "success", "data": { "resultType": "matrix", "result": [] } })
        }
        "warned" => {
            let mut answer = vector(&["0"]);
            answer["warnings"] = json!(["store 2 is away"]);
            answer
        }
        "hinted" => {
            let mut answer = vector(&["95"]);
            answer["warnings"] = json!(["PromQL info: metric might not be a counter"]);
            answer
        }
        "partial" => {
            let mut answer = vector(&["0"]);
            answer["isPartial"] = json!(true);
            answer
        }
        "hangs" => {
            HANGING.fetch_add(1, Ordering::Relaxed);
            std::future::pending().await
        }
        "large" => json!("x".repeat(2 << 20)),
        "text" => json!("hello"),
        "who" => {
            let who = format!("{} {}", header("authorization"), header("x-scope-orgid"));
            return (
                StatusCode::FORBIDDEN,
                Json(json!({ "status": "error", "error": who })),
            );
        }
        "bad" => {
            let error =
                json!({ "status": "error", "errorType": "bad_data", "error": "1:4: parse error" });
            return (StatusCode::BAD_REQUEST, Json(error));
        }
        value => vector(&[value]),
    };
    (StatusCode::OK, Json(found))
}

async fn store(files: StoreFiles) -> GuardrailStore {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/prom/", listener.local_addr().unwrap());
    let router = Router::new().route("/prom/api/v1/query", post(answer));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let clients = Clients::new(None).unwrap();
    GuardrailStore::new(&clients, url.parse().unwrap(), files).unwrap()
}

#[tokio::test]
async fn answers_are_one_value_none_or_an_error_in_the_words_of_the_store() {
    let store = store(StoreFiles::default()).await;
    for (query, expected) in [
        ("1.5", Ok(Some(1.5))),
        ("scalar", Ok(Some(7.0))),
        ("inf", Ok(Some(f64::INFINITY))),
        ("hinted", Ok(Some(95.0))),
        ("none", Ok(None)),
        ("nan", Ok(None)),
        ("two", Err("returns 2 values")),
        ("matrix", Err("returns a matrix")),
        (
            "bad",
            Err("the metrics store returned an error: 1:4: parse error"),
        ),
        ("warned", Err("a partial result: store 2 is away")),
        ("partial", Err("a partial result")),
        ("text", Err("the response (200")),
        ("large", Err("larger than 1048576 bytes")),
    ] {
        let found = store.value(query).await.map_err(|error| error.to_string());
        match (&found, expected) {
            (Ok(found), Ok(expected)) => assert_eq!(*found, expected, "{query}"),
            (Err(found), Err(expected)) => assert!(found.contains(expected), "{query}: {found}"),
            _ => panic!("{query}: {found:?}"),
        }
    }
}

#[tokio::test]
async fn store_sees_what_is_in_the_files_now() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        Some(path)
    };
    let headers = file("headers", "X-Scope-OrgID: shop\n\n");
    let bearer = store(StoreFiles {
        token: file("token", "sesame\n"),
        headers: headers.clone(),
        password: None,
    });
    let basic = store(StoreFiles {
        password: file("password", "ann:a:b\n"),
        ..StoreFiles::default()
    });
    let (bearer, basic) = (bearer.await, basic.await);
    let said = async |store: &GuardrailStore| store.value("who").await.unwrap_err().to_string();
    assert_eq!(
        said(&bearer).await,
        "the metrics store returned an error: Bearer sesame shop"
    );
    file("token", "öther");
    file("headers", "X-Scope-OrgID: café");
    assert_eq!(
        said(&bearer).await,
        "the metrics store returned an error: Bearer öther café"
    );
    assert_eq!(
        said(&basic).await,
        "the metrics store returned an error: Basic YW5uOmE6Yg== -"
    );
    file("headers", "no header");
    assert!(said(&bearer).await.contains("write `Name: value`"));
    file("token", "ses\x01ame");
    assert!(said(&bearer).await.contains("has a control character"));
}

/// The release of a policy with a guardrail for each query.
fn releases(queries: &[&str]) -> BTreeMap<String, ReleaseSpec> {
    let guardrails = queries.iter().enumerate().map(|(number, query)| {
        format!("        - {{ name: g{number}, promql: '{query}', max: 1 }}\n")
    });
    let guardrails: String = guardrails.collect();
    let policy = format!(
        "{}    degrade:\n      guardrails:\n{guardrails}",
        text("canary")
    );
    compiled_of(&policy).policy.releases()
}

#[tokio::test]
async fn hanging_queries_delay_no_other_value() {
    let guardrails = Guardrails::start(Some(store(StoreFiles::default()).await), Clock::start());
    // More than are asked at once would wait for the time limit.
    let queries = [&["hangs"; AT_ONCE - 2][..], &["5", "bad"]].concat();
    guardrails.follow(&releases(&queries));
    let start = std::time::Instant::now();
    let mut new = Readings::new();
    while new.is_empty() || guardrails.problems().values().all(BTreeMap::is_empty) {
        assert!(start.elapsed() < Duration::from_secs(4), "{new:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
        new.append(&mut guardrails.take_new());
    }
    assert_eq!(HANGING.load(Ordering::Relaxed), AT_ONCE - 2);
    let values = new["shop"].values().map(|reading| reading.value);
    assert_eq!(values.collect::<Vec<_>>(), [Some(5.0)]);
    let problems = &guardrails.problems()["shop"];
    let problem = problems.values().next().map(String::as_str);
    assert_eq!(
        problem,
        Some("the metrics store returned an error: 1:4: parse error")
    );
}

#[tokio::test]
async fn queries_that_cannot_work_are_found_before_they_are_needed() {
    let store = store(StoreFiles::default()).await;
    let broken = store.broken(&releases(&["1", "bad", "none", "two"])).await;
    let names: Vec<&str> = broken.iter().map(|(_, name, _)| name.as_str()).collect();
    assert_eq!(names, ["g1", "g3"]);
    assert_eq!(
        broken[0].2,
        "the metrics store returned an error: 1:4: parse error"
    );
}

#[tokio::test]
async fn without_a_store_each_value_is_missing_with_the_reason() {
    let guardrails = Guardrails::start(None, Clock::start());
    guardrails.follow(&releases(&["1", "2"]));
    let problems = guardrails.problems();
    assert_eq!(problems["shop"].len(), 2);
    assert!(problems["shop"]["g0"].contains("--guardrail-promql"));
}
