//! Parts of the API that need a release loop: commands, events and the sync log.

use futures_util::StreamExt;
use ombre_delivery::testing as policies;
use ombre_engine::gates::GateClient;
use ombre_engine::recording::Line;
use ombre_engine::{Engine, EngineParts, ReleaseSnapshot};
use ombre_evidence::collector::Collector;
use ombre_runtime::clock::Clock;
use ombre_runtime::event_bus::BusEvent;
use ombre_runtime::http_clients::Clients;

use super::*;

impl Fixture {
    /// With a running loop that releases `shop`, without a source of evidence.
    pub(in crate::api) async fn releasing() -> Self {
        let mut fixture = Self::new(SOON);
        let degrade = "    degrade: { evidence: { interval: 20ms } }\n";
        let text = policies::text("a") + degrade;
        let publisher = &fixture.app.publisher;
        policies::publish(publisher, &text);
        let clients = Clients::new(None).unwrap();
        let parts = EngineParts {
            store: Arc::clone(&fixture.app.store),
            publisher: Arc::clone(publisher),
            envoys: Arc::clone(&fixture.app.envoys),
            metrics: Arc::clone(&fixture.app.metrics),
            collector: Collector::of_envoys(&clients, Vec::new()).unwrap(),
            gates: GateClient::new(&clients, None).unwrap(),
            clients,
            guardrails: None,
            clock: Clock::start(),
        };
        let (mut engine, handle) = Engine::new(parts).unwrap();
        fixture.app.releases = handle;
        let stored = fixture.app.store.read(|store| store.load()).unwrap();
        engine.restore(&stored.releases);
        tokio::spawn(engine.run(true, fixture.app.stop.clone()));
        let begun = async {
            while fixture.app.releases.snapshot().services.is_empty() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(SOON, begun).await.expect("the release begins");
        fixture
    }

    async fn command(&self, command: &str) {
        let body = json!({ "command": command, "actor": "ann", "reason": "because" });
        let path = "/v1/services/shop/commands";
        let (status, answer) = self.send("POST", path, body.to_string()).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
    }

    async fn events(&self) -> Events {
        self.stream("/v1/events").await
    }

    async fn stream(&self, path: &str) -> Events {
        let response = self.get(path).await;
        assert_eq!(response.status(), StatusCode::OK);
        let kind = &response.headers()[header::CONTENT_TYPE];
        assert_eq!(kind, "text/event-stream");
        Events {
            body: Box::pin(response.into_body().into_data_stream()),
            text: String::new(),
        }
    }
}

/// A client of the event stream.
struct Events {
    body: std::pin::Pin<Box<axum::body::BodyDataStream>>,
    text: String,
}

impl Events {
    /// Kind and data of the next event. `None` at the end.
    async fn next(&mut self) -> Option<(String, String)> {
        loop {
            if let Some((event, rest)) = self.text.split_once("\n\n") {
                let field = |name: &str| {
                    let mut lines = event.lines().filter_map(|line| line.strip_prefix(name));
                    lines.next().unwrap_or_default().trim().to_owned()
                };
                let found = (field("event:"), field("data:"));
                self.text = rest.to_owned();
                return Some(found);
            }
            let part = timeout(SOON, self.body.next()).await.expect("in time")?;
            self.text
                .push_str(std::str::from_utf8(&part.unwrap()).unwrap());
        }
    }

    /// The data of the next event of this kind.
    async fn next_of(&mut self, kind: &str) -> Value {
        loop {
            let (found, data) = self.next().await.expect("no end");
            if found == kind {
                return serde_json::from_str(&data).unwrap();
            }
        }
    }
}

fn event(number: u64) -> BusEvent {
    BusEvent::event("command", json!(number))
}

#[tokio::test]
async fn events_arrive_as_they_happen() {
    let fixture = Fixture::releasing().await;
    let mut events = fixture.stream("/v1/events?recording=true").await;
    let mut another = fixture.events().await;
    for input in ["releases", "tick"] {
        let line = events.next_of("recording").await;
        assert!(line[input].is_object(), "{line}");
        let read = serde_json::from_value::<Line>(line.clone());
        assert!(read.is_ok(), "`ombre simulate` reads it: {line}");
    }
    fixture.command("promote").await;
    let body = json!({ "command": "promote", "actor": "ann", "reason": "because" });
    for _ in 0..2 {
        let path = "/v1/services/other/commands";
        let (status, _) = fixture.send("POST", path, body.to_string()).await;
        assert_eq!(status, StatusCode::NOT_FOUND);
    }
    let text = read(fixture.get("/metrics").await).await;
    let text = String::from_utf8(text.to_vec()).unwrap();
    for (result, count) in [("followed", 1), ("refused", 2), ("failed", 0)] {
        let labels = format!("{{command=\"promote\",result=\"{result}\"}}");
        let line = format!("ombre_commands_total{labels} {count}\n");
        assert!(text.contains(&line), "{line} is not in\n{text}");
    }
    for events in [&mut events, &mut another] {
        let command = events.next_of("command").await;
        assert_eq!(command["detail"]["command"], "promote");
        assert_eq!(
            (&command["actor"], &command["reason"]),
            (&json!("admin-socket:0 for ann"), &json!("because"))
        );
        let transition = events.next_of("transition").await;
        assert_eq!(transition["service"], "shop");
        assert_eq!(transition["detail"]["transition"]["from_share"], 10);
    }
    let (_, history) = fixture.send("GET", "/v1/history?service=shop", "").await;
    let newest = &history["entries"][0];
    assert_eq!(
        newest["kind"], "transition",
        "the history has it too: {history}"
    );
}

#[tokio::test]
async fn slow_client_learns_how_many_events_it_missed() {
    let fixture = Fixture::new(SOON);
    let mut events = fixture.events().await;
    // The channel of this handle has room for one event.
    for number in 1..=3 {
        fixture.app.releases.events.send(event(number));
    }
    assert_eq!(
        events.next().await,
        Some(("missed".to_owned(), "2".to_owned()))
    );
    assert_eq!(
        events.next().await,
        Some(("command".to_owned(), "3".to_owned()))
    );
    fixture.app.releases.events.send(event(4));
    assert_eq!(
        events.next().await,
        Some(("command".to_owned(), "4".to_owned()))
    );
}

#[tokio::test]
async fn event_streams_end_with_client_or_controller() {
    let fixture = Fixture::new(SOON);
    let (gone, mut stays) = (fixture.events().await, fixture.events().await);
    assert_eq!(fixture.app.releases.events.subscribers(), 2);
    drop(gone);
    assert_eq!(fixture.app.releases.events.subscribers(), 1);
    fixture.app.releases.events.send(event(1));
    assert!(stays.next().await.is_some());
    fixture.stop.send_replace(true);
    assert_eq!(stays.next().await, None);
}

#[tokio::test]
async fn invalid_batch_is_refused_as_a_whole() {
    let fixture = Fixture::releasing().await;
    let change = |field: &str, value: Value| {
        let mut change =
            json!({ "src_ver": "v2", "dst_ver": "v1", "pk": "a", "payload": 1, "ts": 1 });
        change[field] = value;
        change
    };
    let good = change("ts", json!(1));
    let of = |second: Value| json!([good, second]).to_string();
    let log = "/v1/services/shop/sync-log";
    let huge = format!("[{}]", " ".repeat(body::LIMIT));
    let bad = StatusCode::BAD_REQUEST;
    for (name, path, body, status, expected) in [
        ("not JSON", log, "[{".to_owned(), bad, "not a batch"),
        ("no array", log, good.to_string(), bad, "not a batch"),
        ("empty", log, "[]".to_owned(), bad, "empty"),
        (
            "too many",
            log,
            json!(vec![good.clone(); 1001]).to_string(),
            bad,
            "the limit is 1000",
        ),
        (
            "unknown field",
            log,
            of(change("color", json!("red"))),
            bad,
            "`color`",
        ),
        (
            "missing field",
            log,
            of(json!({ "pk": "a" })),
            bad,
            "src_ver",
        ),
        (
            "negative time",
            log,
            of(change("ts", json!(-1))),
            bad,
            "not a batch",
        ),
        (
            "another source",
            log,
            of(change("src_ver", json!("v3"))),
            bad,
            "[1]: changes must go from `v2` to `v1`",
        ),
        (
            "the way back",
            log,
            of(change("dst_ver", json!("v2"))),
            bad,
            "[1]: changes must",
        ),
        ("no key", log, of(change("pk", json!(""))), bad, "[1].pk"),
        (
            "long key",
            log,
            of(change("pk", json!("k".repeat(1025)))),
            bad,
            "[1].pk",
        ),
        (
            "too large",
            log,
            huge,
            StatusCode::PAYLOAD_TOO_LARGE,
            "larger than",
        ),
        (
            "no such service",
            "/v1/services/none/sync-log",
            of(good.clone()),
            StatusCode::NOT_FOUND,
            "`none`",
        ),
    ] {
        let (found, answer) = fixture.send("POST", path, body).await;
        assert_eq!(found, status, "{name}: {answer}");
        let detail = answer["detail"].as_str().unwrap();
        assert!(detail.contains(expected), "{name}: {detail}");
    }
    let (_, backlog) = fixture.send("GET", log, "").await;
    assert_eq!(backlog["top"], 0, "nothing is stored: {backlog}");
    let (status, taken) = fixture
        .send("POST", log, json!([good, good]).to_string())
        .await;
    assert_eq!(
        (status, &taken),
        (
            StatusCode::OK,
            &json!({ "news": 1, "received": 2, "ahead": [] })
        )
    );
    let (_, backlog) = fixture.send("GET", log, "").await;
    assert_eq!(backlog["waiting"], 1, "{backlog}");
    let (status, _) = fixture.send("GET", "/v1/services/none/sync-log", "").await;
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn full_sync_log_is_no_outage_of_the_store() {
    let fixture = Fixture::releasing().await;
    let log = "/v1/services/shop/sync-log";
    let change = |pk: &str| {
        json!([{ "src_ver": "v2", "dst_ver": "v1", "pk": pk, "payload": 1, "ts": 1 }]).to_string()
    };
    let (status, _) = fixture.send("POST", log, change("first")).await;
    assert_eq!(status, StatusCode::OK);
    let fill = "PRAGMA synchronous = off;
        WITH RECURSIVE row(n) AS (SELECT 2 UNION ALL SELECT n + 1 FROM row WHERE n < 100000)
        INSERT INTO sync_log SELECT 'shop', n, n, 1, 'v2', 'v1', '0', 5, NULL FROM row;
        UPDATE sync_state SET top = 100000 WHERE service = 'shop';";
    fixture
        .app
        .store
        .write(|store| store.execute(fill))
        .unwrap();
    let (status, answer) = fixture.send("POST", log, change("next")).await;
    assert_eq!(status, StatusCode::INSUFFICIENT_STORAGE, "{answer}");
    let detail = answer["detail"].as_str().unwrap();
    assert!(detail.contains("roll back the release"), "{detail}");
    assert_eq!(fixture.app.store.error(), None);
}

#[tokio::test]
async fn release_is_not_missing_while_the_loop_begins() {
    let mut fixture = Fixture::with_policy();
    fixture.app.releases = Handle::showing(ReleaseSnapshot::default());
    fixture.app.patience = Duration::from_millis(1);
    let answer = fixture.get("/v1/services/shop").await;
    assert_eq!(answer.status(), StatusCode::SERVICE_UNAVAILABLE);

    fixture.app.patience = SOON;
    let begin = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        fixture.app.releases.show(ReleaseSnapshot {
            has_begun: true,
            ..ReleaseSnapshot::default()
        });
    };
    let (answer, ()) = tokio::join!(fixture.get("/v1/services/shop"), begin);
    assert_eq!(answer.status(), StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn release_has_the_ramp_of_its_policy() {
    let fixture = Fixture::releasing().await;
    let steps = "weight: 10, steps: [10, { weight: 50, wait: person }, 100], hold: 2m";
    let text = policies::text("a").replace("weight: 10", steps);
    let degrade = "    degrade: { sync_log: { apply_url: 'http://127.0.0.1:1/' } }\n";
    for (degrade, hold, has_sync_log) in [(degrade, Some(120_000), true), ("", None, false)] {
        let text = match degrade {
            "" => text.replace("{ weight: 50, wait: person }", "50"),
            _ => text.clone() + degrade,
        };
        policies::publish(&fixture.app.publisher, &text);
        let (_, release) = fixture
            .send("GET", "/v1/services/shop", String::new())
            .await;
        let step = &release["ramp"]["steps"][1];
        assert_eq!(step["weight"].as_f64(), Some(50.0), "{release}");
        assert_eq!(step["needs_approval"], hold.is_some());
        assert_eq!(release["ramp"]["hold_ms"].as_u64(), hold);
        assert_eq!(release["has_sync_log"], has_sync_log);
    }
}

#[tokio::test]
async fn request_of_the_past_is_explained_by_the_share_of_then() {
    let fixture = Fixture::releasing().await;
    let version = async |user: u32, at: Option<u64>| {
        let headers = json!([["x-user-id", format!("u{user}")]]);
        let body = json!({ "url": "/shop", "headers": headers, "at": at });
        let (status, answer) = fixture.send("POST", "/v1/explain", body.to_string()).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        answer["explanation"]["version"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    // Nine of ten users have v1.
    let mut user = 0;
    while version(user, None).await == "v2" {
        user += 1;
    }
    tokio::time::sleep(Duration::from_millis(5)).await;
    let before = wall().unix_millis();
    tokio::time::sleep(Duration::from_millis(5)).await;
    let body = json!({ "command": { "set_weight": 100 }, "reason": "because" });
    let path = "/v1/services/shop/commands";
    let (status, answer) = fixture.send("POST", path, body.to_string()).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    let done = "v2 weight 10% -> 100%: requested by admin-socket:0 (because)";
    assert_eq!(answer["done"], done);
    assert_eq!(version(user, None).await, "v2");
    assert_eq!(version(user, Some(before)).await, "v1");
    let summary = async |url: &str, at: u64| {
        let headers = json!([["x-user-id", format!("u{user}")]]);
        let body = json!({ "url": url, "headers": headers, "at": at }).to_string();
        let (status, answer) = fixture.send("POST", "/v1/explain", body).await;
        assert_eq!(status, StatusCode::OK, "{answer}");
        answer["explanation"]["summary"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let certain = summary("/shop", before).await;
    assert!(!certain.contains("not certain"), "{certain}");
    let next = policies::text("a")
        .replace(
            "    default: v1",
            "      - { name: v3, cluster: c }\n    default: v1",
        )
        .replace("candidate: v2, weight: 10", "candidate: v3, weight: 100");
    policies::publish(&fixture.app.publisher, &next);
    for (name, url, at, version, expected) in [
        (
            "another candidate",
            "/shop",
            before,
            "goes to v1",
            "`v2` had 10% of the users, and the current policy releases `v3`",
        ),
        (
            "before the first policy",
            "/shop",
            1,
            "goes to v3",
            "the history has no record of `shop`",
        ),
        (
            "no route",
            "/none",
            before,
            "no route matches",
            "this is the current policy",
        ),
    ] {
        let found = summary(url, at).await;
        assert!(found.contains(version), "{name}: {found}");
        assert!(
            found.starts_with("not certain, because ") && found.contains(expected),
            "{name}: {found}"
        );
    }
    let (_, unknown) = fixture.send("GET", "/v1/history?service=shpo", "").await;
    assert!(
        unknown["detail"]
            .as_str()
            .unwrap()
            .contains("did you mean `shop`?"),
        "{unknown}"
    );
}
