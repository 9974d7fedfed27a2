use std::fs;
use std::sync::Mutex;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use ombre_runtime::signing::{SIGNATURE, TIMESTAMP, signature};
use ombre_runtime::testing::log::Log;
use ombre_tests::tls_server::TlsServer;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::broadcast;
use tokio::time::timeout;

use super::*;
use crate::api::metrics_page::MetricsPage;

fn channels(urls: &[Url]) -> Vec<(Url, Channel)> {
    urls.iter()
        .map(|url| (url.clone(), Channel::default()))
        .collect()
}

type Taken = Arc<Mutex<Vec<(HeaderMap, String)>>>;

/// Refuses the first request and accepts the others.
async fn take(State(taken): State<Taken>, headers: HeaderMap, body: String) -> StatusCode {
    let mut taken = taken.lock().unwrap();
    taken.push((headers, body));
    match taken.len() {
        1 => StatusCode::BAD_GATEWAY,
        _ => StatusCode::NO_CONTENT,
    }
}

/// The number of events with this result.
fn counted(metrics: &Metrics, result: &str) -> u64 {
    let text = MetricsPage::nothing().text(metrics, Vec::new());
    let label = format!("result=\"{result}\"}} ");
    let mut lines = text.lines();
    let line = lines.find(|it| it.starts_with("ombre_webhook") && it.contains(&label));
    let (_, count) = line.unwrap().rsplit_once(' ').unwrap();
    count.parse().unwrap()
}

#[test]
fn signature_is_hmac_sha256() {
    // Computed with `printf '1.{}' | openssl dgst -sha256 -hmac 0123456789abcdef`.
    assert_eq!(
        signature(b"0123456789abcdef", "1", "{}"),
        "sha256=2af693cb56b22c16912222aeefdc75a01de562bf70ee2015f41ecea48382997f"
    );
}

#[tokio::test]
async fn event_is_resent_until_accepted() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let taken = Taken::default();
    let app = Router::new()
        .route("/hook", post(take))
        .with_state(taken.clone());
    let server = tokio::spawn(async move { axum::serve(listener, app).await });
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    fs::write(&secret, "short\n").unwrap();
    let urls = [url.parse().unwrap()];
    let metrics = Arc::new(Metrics::default());
    let clients = Clients::new(None).unwrap();
    assert!(
        webhooks(&clients, &urls, Some(&secret), &metrics).is_err(),
        "too short"
    );
    fs::write(&secret, "0123456789abcdef\n").unwrap();
    let webhook = webhooks(&clients, &urls, Some(&secret), &metrics)
        .unwrap()
        .remove(0);
    let (events, receiver) = broadcast::channel(8);
    let (stop, stopped) = watch::channel(false);
    let work = tokio::spawn(webhook.run(receiver, stopped));
    let transition = BusEvent::event("transition", json!({}));
    events.send(Arc::new(transition)).unwrap();
    let both = async {
        while counted(&metrics, "taken") < 1 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), both).await.unwrap();
    assert_eq!(taken.lock().unwrap().len(), 2);
    stop.send_replace(true);
    work.await.unwrap();
    server.abort();
    for (headers, body) in taken.lock().unwrap().iter() {
        assert_eq!(body, "{\"kind\":\"transition\"}");
        let timestamp = headers[TIMESTAMP].to_str().unwrap();
        let due = signature(b"0123456789abcdef", timestamp, body);
        assert_eq!(headers[SIGNATURE], due.as_str());
    }
}

#[tokio::test]
async fn webhook_accepts_only_http_and_https() {
    let taken = Taken::default();
    // The first request is refused, the second accepted.
    let app = Router::new().route("/hook", post(take));
    let server = TlsServer::start(app.with_state(taken.clone()), "localhost")
        .await
        .unwrap();
    let metrics = Arc::default();
    let clients = Clients::new(Some(&server.ca_file())).unwrap();
    let url = format!("{}/hook", server.url).parse().unwrap();
    let webhook = webhooks(&clients, &[url], None, &metrics)
        .unwrap()
        .remove(0);
    timeout(Duration::from_secs(20), webhook.deliver("{}"))
        .await
        .unwrap();
    assert_eq!(taken.lock().unwrap().len(), 2);

    let url = "ftp://localhost/hook".parse().unwrap();
    let error = webhooks(&clients, &[url], None, &metrics).err().unwrap();
    assert!(error.to_string().contains("`http://` or `https://`"));
}

#[tokio::test]
async fn undelivered_events_are_counted() {
    let metrics = Arc::new(Metrics::default());
    // Port 1 has no listener.
    let url = "http://127.0.0.1:1/hook".parse().unwrap();
    let clients = Clients::new(None).unwrap();
    let webhook = webhooks(&clients, &[url], None, &metrics)
        .unwrap()
        .remove(0);
    assert_eq!(counted(&metrics, "missed"), 0);
    let (events, receiver) = broadcast::channel(2);
    for number in 0..5 {
        let transition = BusEvent::event("transition", json!({ "id": number }));
        events.send(Arc::new(transition)).unwrap();
    }
    drop(events);
    let (_stop, stopped) = watch::channel(false);
    webhook.run(receiver, stopped).await;
    let ends = ["taken", "given_up", "missed"].map(|result| counted(&metrics, result));
    assert_eq!(ends, [0, 2, 3]);
}

#[tokio::test]
async fn slack_gets_one_message_for_each_thing() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let taken = Taken::default();
    let app = Router::new().route("/hook", post(take));
    let app = app.with_state(taken.clone());
    let server = tokio::spawn(async move { axum::serve(listener, app).await });
    let clients = Clients::new(None).unwrap();
    let urls = [url.parse().unwrap()];
    let slack = slack_channels(&clients, channels(&urls), &Arc::default());
    let slack = slack.unwrap().remove(0);
    let (events, receiver) = broadcast::channel(8);
    // A promotion by a person: the command and its move are one thing.
    let moved = json!({ "at": 0, "from": "ramping", "to": "stable", "from_share": 50, "to_share": 100, "decision_id": 2 });
    for (kind, transition) in [
        ("command", json!(null)),
        ("transition", moved),
        ("promoted", json!(null)),
    ] {
        let detail = json!({ "text": format!("about {kind}"), "transition": transition });
        let event = BusEvent::event(
            kind,
            json!({ "id": 1, "at": 0, "service": "shop", "detail": detail }),
        );
        events.send(Arc::new(event)).unwrap();
    }
    drop(events);
    let (_stop, stopped) = watch::channel(false);
    slack.run(receiver, stopped).await;
    server.abort();
    let taken = taken.lock().unwrap();
    let texts = taken.iter().map(|(_, body)| {
        let body: serde_json::Value = serde_json::from_str(body).unwrap();
        body["text"].as_str().unwrap().to_owned()
    });
    // The first answer was 502.
    let expected = [
        "*shop*: about transition",
        "*shop*: about transition",
        ":white_check_mark: *shop*: about promoted",
    ];
    assert_eq!(texts.collect::<Vec<_>>(), expected);
}

#[test]
fn signature_follows_the_secret_file() {
    let dir = tempfile::tempdir().unwrap();
    let (path, first, second) = (dir.path().join("secret"), "a".repeat(16), "b".repeat(16));
    fs::write(&path, &first).unwrap();
    let secret = Secret::open(&path).unwrap();
    let client = Clients::new(None).unwrap().builder().build().unwrap();
    for (written, expected) in [(&*first, &first), (&second, &second), ("short", &second)] {
        fs::write(&path, written).unwrap();
        let request = signed(
            &client,
            "http://localhost".parse().unwrap(),
            Some(&secret),
            "{}",
        );
        let request = request.build().unwrap();
        let timestamp = request.headers()[TIMESTAMP].to_str().unwrap();
        let due = signature(expected.as_bytes(), timestamp, "{}");
        assert_eq!(request.headers()[SIGNATURE], due.as_str(), "{written}");
    }
}

#[tokio::test]
async fn slack_is_paced_obeyed_and_given_up_on() {
    let arrivals = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&arrivals);
    let answer = async move || {
        let mut seen = seen.lock().unwrap();
        seen.push(std::time::Instant::now());
        let statuses = [StatusCode::TOO_MANY_REQUESTS, StatusCode::OK];
        let status = statuses.get(seen.len() - 1).unwrap_or(&StatusCode::GONE);
        (*status, [("retry-after", "2")], "channel_is_archived")
    };
    let server = TlsServer::start(Router::new().fallback(answer), "localhost")
        .await
        .unwrap();
    let (clients, metrics) = (
        Clients::new(Some(&server.ca_file())).unwrap(),
        Arc::default(),
    );
    let slack = slack_channels(&clients, channels(&[server.url.parse().unwrap()]), &metrics);
    let (events, receiver) = broadcast::channel(8);
    for _ in 0..2 {
        let event =
            json!({ "id": 1, "at": 0, "service": "shop", "detail": { "text": "it began" } });
        events
            .send(Arc::new(BusEvent::event("begun", event)))
            .unwrap();
    }
    drop(events);
    let (_stop, stopped) = watch::channel(false);
    let log = Log::capture();
    slack.unwrap().remove(0).run(receiver, stopped).await;
    let (log, expected) = (log.text(), r#"410 Gone answer="channel_is_archived""#);
    assert!(log.contains(expected), "{log}");
    let arrivals = arrivals.lock().unwrap();
    let [limited, accepted, gone] = arrivals[..] else {
        panic!("{} requests", arrivals.len());
    };
    assert!(accepted - limited >= Duration::from_secs(2));
    assert!(gone - accepted >= slack::PACE);
    assert_eq!(
        ["taken", "given_up"].map(|it| counted(&metrics, it)),
        [1, 1]
    );
}
