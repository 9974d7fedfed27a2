//! Gates that answer as Flagger's tester does, and ones that hang or redirect.

use std::collections::BTreeSet;
use std::sync::Mutex;

use axum::body::Body;
use axum::extract::{Path as UrlPath, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::*;

/// What a webhook of Flagger gets, as its documentation has it.
#[derive(Clone, Debug, Deserialize)]
struct Hook {
    name: String,
    namespace: String,
    phase: String,
    metadata: BTreeMap<String, String>,
}

/// The gates that are open, and what they were asked.
#[derive(Clone, Default)]
struct Receiver {
    open: Arc<Mutex<BTreeSet<String>>>,
    asked: Arc<Mutex<Vec<(String, Hook)>>>,
}

async fn check(
    State(receiver): State<Receiver>,
    UrlPath(gate): UrlPath<String>,
    headers: HeaderMap,
    Json(hook): Json<Hook>,
) -> Response {
    assert!(headers.contains_key("x-ombre-timestamp"));
    receiver.asked.lock().unwrap().push((gate.clone(), hook));
    let is_open = receiver.open.lock().unwrap().contains(&gate);
    match gate.as_str() {
        "hangs" => std::future::pending().await,
        "elsewhere" => (StatusCode::FOUND, [(header::LOCATION, "/check/start")]).into_response(),
        "moved" => (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, "/")]).into_response(),
        "wordy" => (StatusCode::FORBIDDEN, "no ".repeat(30_000)).into_response(),
        "stalls" => {
            let body = futures_util::stream::pending::<std::io::Result<String>>();
            (StatusCode::FORBIDDEN, Body::from_stream(body)).into_response()
        }
        "crowded" => (StatusCode::FORBIDDEN, AppendHeaders([("x-a", "b"); 150])).into_response(),
        "empty" => StatusCode::NO_CONTENT.into_response(),
        _ if is_open => (StatusCode::OK, "Approved").into_response(),
        _ => (StatusCode::FORBIDDEN, "Forbidden\u{1b}[2J").into_response(),
    }
}

impl Receiver {
    async fn start() -> (Self, String) {
        let receiver = Self::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/check", listener.local_addr().unwrap());
        let router = Router::new()
            .route("/check/{gate}", post(check))
            .with_state(receiver.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        (receiver, url)
    }

    fn open(&self, gate: &str) {
        self.open.lock().unwrap().insert(gate.to_owned());
    }
}

impl Fixture {
    /// A tick, and the answers that come after it.
    async fn ask(&mut self) {
        self.tick().await;
        let patience = Duration::from_millis(300);
        while let Ok(Some(message)) = timeout(patience, self.engine.inbox.recv()).await {
            self.engine.receive(message).await;
        }
        self.tick().await;
    }
}

fn gated(gates: &str) -> String {
    let rollout = format!("weight: 10, gates: [{gates}]");
    policy(10, "{}").replace("weight: 10", &rollout)
}

#[tokio::test]
async fn receiver_written_for_flagger_starts_and_rolls_back() {
    let (receiver, url) = Receiver::start().await;
    let mut fixture = Fixture::with(&gated(&format!(
        "{{ name: start, url: '{url}/start', before: rollout, namespace: test, metadata: {{ token: sesame }} }}, \
         {{ name: stop, url: '{url}/stop', before: fail_back }}"
    )))
    .await;
    fixture.ask().await;
    assert_eq!(fixture.shown(), (PhaseName::Stable, 0.0));
    let view = fixture.view();
    assert_eq!(view.next, "start when its gates open");
    let hold = view.holds.iter().find(|hold| hold.by == "gate");
    let text = &hold.unwrap().text;
    assert!(text.contains("it returned 403: Forbidden [2J"), "{text}");
    let (gate, hook) = receiver.asked.lock().unwrap()[0].clone();
    assert_eq!(
        (&*gate, &*hook.name, &*hook.namespace),
        ("start", "shop", "test")
    );
    assert_eq!(
        (&*hook.phase, &*hook.metadata["token"]),
        ("Waiting", "sesame")
    );
    // It goes on where it was.
    let mut fixture = fixture.restart().await;
    receiver.open("start");
    fixture.ask().await;
    assert_eq!(fixture.shown(), (PhaseName::Ramping, 10.0));
    fixture.ask().await;
    assert_eq!(
        fixture.shown(),
        (PhaseName::Ramping, 10.0),
        "`stop` is closed"
    );
    receiver.open("stop");
    fixture.ask().await;
    assert_eq!(fixture.shown(), (PhaseName::FailedBack, 0.0));
    let by_gate = ("command".to_owned(), Some("gate stop".to_owned()));
    let history = fixture.history();
    assert!(history.contains(&by_gate), "{history:?}");
    let answers = history.iter().filter(|(kind, _)| kind == "gate").count();
    assert_eq!(answers, 2, "one for each answer that is new: {history:?}");
}

#[tokio::test]
async fn gate_without_an_answer_is_closed_unless_the_policy_says_so() {
    let (_, url) = Receiver::start().await;
    for (name, on_error, share) in [
        ("hangs", "hold", 0.0),
        ("hangs", "pass", 10.0),
        ("elsewhere", "hold", 0.0),
    ] {
        let gate = format!(
            "{{ name: a, url: '{url}/{name}', before: rollout, timeout: 50ms, on_error: {on_error} }}"
        );
        let mut fixture = Fixture::with(&gated(&gate)).await;
        fixture.ask().await;
        assert_eq!(fixture.shown().1, share, "{name}, {on_error}");
    }
}

#[tokio::test]
async fn only_the_status_of_an_answer_opens_a_gate() {
    let (_, url) = Receiver::start().await;
    for (name, settings, answered, share) in [
        ("moved", "on_error: pass", "it returned 307", 0.0),
        ("wordy", "on_error: pass", "it returned 403", 0.0),
        (
            "stalls",
            "on_error: pass, timeout: 1s",
            "it returned 403",
            0.0,
        ),
        ("crowded", "on_error: pass", "not valid HTTP", 0.0),
        ("empty", "on_error: hold", "it returned 204", 10.0),
        ("empty", "opens_on: [200, 201, 202]", "it returned 204", 0.0),
    ] {
        let gate = format!("{{ name: a, url: '{url}/{name}', before: rollout, {settings} }}");
        let mut fixture = Fixture::with(&gated(&gate)).await;
        let asked = async {
            while !fixture.history().iter().any(|(kind, _)| kind == "gate") {
                fixture.ask().await;
            }
        };
        timeout(Duration::from_secs(20), asked).await.unwrap();
        fixture.tick().await;
        assert_eq!(fixture.shown().1, share, "{name}, {settings}");
        let is_named = fixture
            .view()
            .holds
            .iter()
            .any(|it| it.text.contains(answered));
        assert_eq!(is_named, share == 0.0, "{name}, {settings}");
    }
}
