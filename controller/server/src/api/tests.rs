use std::time::SystemTime;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{HeaderMap, Request, Response, StatusCode, header};
use futures_util::future::join_all;
use ombre_delivery::envoys::EnvoyId;
use ombre_delivery::policies::publish::RejectedFile;
use ombre_delivery::testing::{publish, text};
use ombre_language::problem::{Problem, Problems};
use ombre_listen::Peer;
use ombre_plan::document::{Kind, Revision, open};
use ombre_runtime::clock::wall;
use serde_json::{Value, json};
use tokio::time::timeout;
use tower::ServiceExt;

use super::*;

mod access;
mod audit;
mod crashes;
mod delivery_port;
mod experiments;
mod limited_envoys;
mod other_releases;
mod pending_polls;
mod previews;
mod releases;
mod sessions;

pub(super) const SOON: Duration = Duration::from_secs(20);

pub(super) struct Fixture {
    _dir: tempfile::TempDir,
    app: App,
    stop: watch::Sender<bool>,
}

impl Fixture {
    pub(super) fn new(patience: Duration) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let metrics = Arc::new(Metrics::default());
        let store = Arc::new(StoreAccess::new(dir.path(), Arc::clone(&metrics)));
        store.open().unwrap();
        let (stop, stopped) = watch::channel(false);
        let app = App {
            outcomes: Arc::default(),
            experiments: ombre_experiments::Experiments::new(&store, Default::default()),
            sign_in: Arc::new(SignIn::usual(&store)),
            publisher: Arc::new(Publisher::new(Arc::clone(&store), Arc::clone(&metrics))),
            store,
            envoys: Arc::default(),
            configurations: Default::default(),
            certificates: Arc::default(),
            releases: Handle::none(),
            access: Arc::default(),
            audit: Default::default(),
            metrics,
            patience,
            loopback: true,
            started: Instant::now(),
            stop: stopped,
        };
        Self {
            _dir: dir,
            app,
            stop,
        }
    }

    pub(super) fn with_policy() -> Self {
        let fixture = Self::new(SOON * 2);
        fixture.publish("a");
        fixture
    }

    fn publish(&self, cluster: &str) {
        publish(&self.app.publisher, &text(cluster));
    }

    fn revision(&self, kind: Kind) -> Revision {
        self.app.publisher.documents().revision(kind).unwrap()
    }

    /// The API as root uses it on this machine.
    pub(super) fn router(&self) -> Router {
        let peer = Peer::AdminSocket { uid: 0 };
        router(self.app.clone()).layer(Extension(peer))
    }

    pub(super) async fn call(&self, request: Request<Body>) -> Response<Body> {
        let answer = self.router().oneshot(request);
        timeout(SOON, answer).await.expect("an answer").unwrap()
    }

    pub(super) async fn get(&self, path: &str) -> Response<Body> {
        self.call(Request::get(path).body(Body::empty()).unwrap())
            .await
    }

    /// Polls as a client that has this revision.
    pub(super) async fn poll(&self, kind: &str, after: u64) -> Response<Body> {
        self.call(poll(kind, after)).await
    }

    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        body: impl Into<Body>,
    ) -> (StatusCode, Value) {
        let request = Request::builder().method(method).uri(path);
        let request = request.header(header::CONTENT_TYPE, "application/json");
        let response = self.call(request.body(body.into()).unwrap()).await;
        (response.status(), read_json(response).await)
    }
}

fn poll(kind: &str, after: u64) -> Request<Body> {
    let request = Request::post(format!("/v1/delivery/{kind}"));
    let request = request.header(header::CONTENT_TYPE, "application/json");
    let body = json!({ "after": after }).to_string();
    request.body(Body::from(body)).unwrap()
}

async fn read(response: Response<Body>) -> Bytes {
    to_bytes(response.into_body(), usize::MAX).await.unwrap()
}

pub(super) async fn read_json(response: Response<Body>) -> Value {
    serde_json::from_slice(&read(response).await).unwrap()
}

pub(super) fn refuse(fixture: &Fixture) {
    let problem = Problem {
        line: Some(3),
        column: Some(9),
        path: "services[0].name".to_owned(),
        ..Problem::of_file("policy.yaml", "`X` is not a name; write it in lower case")
    };
    let rejected = RejectedFile {
        path: "policy.yaml".to_owned(),
        problems: Problems::from(problem),
        since: SystemTime::now(),
        has_last_good: fixture.app.publisher.status().active.is_some(),
    };
    fixture.app.publisher.set_rejected(vec![rejected]);
}

#[tokio::test]
async fn poll_behind_is_answered_at_once() {
    let fixture = Fixture::with_policy();
    for kind in [Kind::Policy, Kind::Decisions] {
        let response = fixture.poll(kind.name(), 0).await;
        assert_eq!(response.status(), StatusCode::OK, "{kind:?}");
        let headers = response.headers().clone();
        assert_eq!(headers[header::CONTENT_TYPE], "application/octet-stream");
        let revision = fixture.revision(kind).to_string();
        assert_eq!(headers["x-ombre-revision"], revision.as_str());
        let body = read(response).await;
        let document = open(&body).unwrap();
        assert_eq!(document.kind, kind);
        assert_eq!(document.revision.to_string(), revision);
    }
}

#[tokio::test]
async fn poll_without_newer_document_ends_with_304() {
    let fixture = Fixture::new(Duration::from_millis(30));
    let response = fixture.poll("policy", 0).await;
    assert_eq!(response.status(), StatusCode::NOT_MODIFIED, "no policy yet");
    fixture.publish("a");
    let newest = fixture.revision(Kind::Policy).get();
    let response = fixture.poll("policy", newest).await;
    assert_eq!(response.status(), StatusCode::NOT_MODIFIED);
}

#[tokio::test]
async fn poll_ahead_gets_a_higher_revision() {
    let fixture = Fixture::with_policy();
    let ahead = wall().unix_millis() + 23 * 3_600_000;
    for kind in ["policy", "decisions"] {
        let response = fixture.poll(kind, ahead).await;
        assert_eq!(response.status(), StatusCode::OK, "{kind}");
        let revision = response.headers()["x-ombre-revision"].to_str().unwrap();
        assert!(revision.parse::<u64>().unwrap() > ahead);
    }
}

#[tokio::test]
async fn poll_more_than_a_day_ahead_is_refused_until_a_person_recovers_it() {
    let fixture = Fixture::with_policy();
    let before = fixture.revision(Kind::Policy);
    let far = 1_u64 << 53;
    let poll = async |after: u64| fixture.poll("policy", after).await.status();
    for after in [wall().unix_millis() + 25 * 3_600_000, far, u64::MAX] {
        assert_eq!(poll(after).await, StatusCode::BAD_REQUEST, "{after}");
    }
    assert_eq!(fixture.revision(Kind::Policy), before);
    let metrics = read(fixture.get("/metrics").await).await;
    let line = "ombre_polls_total{kind=\"policy\",result=\"ahead\"} 3";
    assert!(String::from_utf8_lossy(&metrics).contains(line));

    let above = format!("{{\"above\":{far}}}");
    let (status, answer) = fixture.send("POST", "/v1/recover", above).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    assert_eq!(poll(far).await, StatusCode::OK);
    let above = fixture.revision(Kind::Policy).get();
    fixture.publish("b");
    assert_eq!(poll(above).await, StatusCode::OK, "published here");
}

#[tokio::test]
async fn invalid_poll_is_refused() {
    let fixture = Fixture::with_policy();
    for (path, body, status) in [
        ("/v1/delivery/plans", "{\"after\":0}", 404),
        ("/v1/delivery/policy", "{\"after\":\"x\"}", 400),
        ("/v1/delivery/policy", "{\"after\":-1}", 400),
        (
            "/v1/delivery/policy",
            "{\"after\":18446744073709551616}",
            400,
        ),
        ("/v1/delivery/policy", "{\"after\":1,\"x\":2}", 400),
        ("/v1/delivery/policy", "{}", 400),
        ("/v1/delivery/policy", "", 400),
        ("/v1/nothing", "", 404),
    ] {
        let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
        let response = fixture.call(request.body(Body::from(body)).unwrap()).await;
        assert_eq!(response.status().as_u16(), status, "{path} {body}");
        let kind = &response.headers()[header::CONTENT_TYPE];
        assert_eq!(kind, "application/problem+json");
        assert_eq!(read_json(response).await["status"], status);
    }
    for (method, path) in [("POST", "/v1/status"), ("GET", "/v1/delivery/policy")] {
        let (status, _) = fixture.send(method, path, "").await;
        assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED, "{method} {path}");
    }
}

#[tokio::test]
async fn foreign_host_name_is_refused() {
    let fixture = Fixture::with_policy();
    for (host, status) in [
        ("evil.example", StatusCode::MISDIRECTED_REQUEST),
        ("127.0.0.1:8600", StatusCode::OK),
    ] {
        let request = Request::get("/v1/status").header(header::HOST, host);
        let response = fixture.call(request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), status, "{host}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_change_answers_five_thousand_polls() {
    let fixture = Fixture::with_policy();
    let newest = fixture.revision(Kind::Policy).get();
    let router = fixture.router();
    let polls: Vec<_> = (0..5000)
        .map(|_| tokio::spawn(router.clone().oneshot(poll("policy", newest))))
        .collect();
    let documents = fixture.app.publisher.documents();
    let all_wait = async {
        while documents.waiting() < 5000 {
            tokio::task::yield_now().await;
        }
    };
    timeout(SOON, all_wait).await.expect("all polls wait");
    let start = Instant::now();
    fixture.publish("b");
    let answers = timeout(SOON, join_all(polls)).await.expect("all answered");
    println!("5000 polls answered in {:?}", start.elapsed());
    let revision = fixture.revision(Kind::Policy).to_string();
    for answer in answers {
        let response = answer.unwrap().unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(response.headers()["x-ombre-revision"], revision.as_str());
    }
    assert_eq!(documents.waiting(), 0, "nothing is left behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_ends_pending_polls() {
    let fixture = Fixture::new(SOON * 2);
    let poll = tokio::spawn(fixture.router().oneshot(poll("policy", 0)));
    fixture.stop.send_replace(true);
    let response = timeout(SOON, poll).await.expect("at once").unwrap();
    assert_eq!(response.unwrap().status(), StatusCode::NOT_MODIFIED);
}

#[tokio::test]
async fn status_shows_active_policy_and_last_error() {
    let fixture = Fixture::new(Duration::from_millis(1));
    let (_, status) = fixture.send("GET", "/v1/status", "").await;
    assert_eq!(status["policy"], Value::Null);
    assert_eq!(status["ready"], false);
    fixture.publish("a");
    refuse(&fixture);
    let poll = Request::post("/v1/delivery/policy")
        .header(header::CONTENT_TYPE, "application/json")
        .header("x-ombre-node", "envoy-1")
        .header("x-ombre-workers", "2")
        .header("x-ombre-applied", "7/8")
        .header("x-ombre-switches", "route_version=v2")
        .header("x-ombre-rejected", "0");
    fixture
        .call(poll.body(Body::from("{\"after\":0}")).unwrap())
        .await;
    let (_, status) = fixture.send("GET", "/v1/status", "").await;
    assert_eq!(status["ready"], true);
    assert_eq!(status["policy"]["files"], json!(["policy.yaml"]));
    assert_eq!(
        status["policy"]["revision"],
        json!(fixture.revision(Kind::Policy))
    );
    let services = json!([{
        "name": "shop",
        "file": "policy.yaml",
        "versions": ["v1", "v2"],
        "traffic": [{ "version": "v2", "share": 100, "by": ["rollout", "ROUTE_VERSION"] }],
        "overrides": [],
        "silence": null,
        "clusters": ["stable", "a"],
        "default_cluster": "stable",
        "reads_tag": false,
        "reads_address": false,
        "reads_claims": false,
        "claims": [],
        "rescues": [],
        "slots": null,
        "reads_statistics": false,
        "audiences": [],
        "lanes": [],
        "experiments": [], "bind": [],
    }]);
    assert_eq!(status["policy"]["services"], services);
    assert_eq!(
        status["decisions"]["revision"],
        json!(fixture.revision(Kind::Decisions))
    );
    let refused = &status["refused_files"][0];
    assert_eq!(refused["file"], "policy.yaml");
    assert_eq!(refused["has_last_good"], true);
    let problem = &refused["problems"][0];
    assert_eq!(
        (&problem["line"], &problem["column"]),
        (&json!(3), &json!(9))
    );
    assert_eq!(problem["path"], "services[0].name");
    let message = "`X` is not a name; write it in lower case";
    assert_eq!(problem["message"], message);
    let envoy = &status["envoys"][0];
    assert_eq!(envoy["name"], "envoy-1");
    assert_eq!(envoy["applied"], json!({ "policy": 7, "decisions": 8 }));
    assert_eq!(envoy["switches"], "route_version=v2");
    let (_, list) = fixture.send("GET", "/v1/envoys", "").await;
    assert_eq!(list["envoys"], status["envoys"]);
    let before = [("edge-2".to_owned(), None)];
    fixture.app.envoys.expect(&before, Instant::now());
    let (_, list) = fixture.send("GET", "/v1/envoys", "").await;
    let runs = list["envoys"][0]["runs"].as_str().unwrap();
    assert!(
        runs.starts_with("an unknown revision"),
        "it may serve: {list}"
    );
    fixture.app.publisher.set_rejected(Vec::new());
    let (_, status) = fixture.send("GET", "/v1/status", "").await;
    assert_eq!(status["refused_files"], json!([]));
}

#[tokio::test]
async fn ready_once_there_is_a_valid_policy() {
    let fixture = Fixture::new(SOON);
    assert_eq!(fixture.get("/healthz").await.status(), StatusCode::OK);
    let (status, _) = fixture.send("GET", "/readyz", "").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    refuse(&fixture);
    let (_, body) = fixture.send("GET", "/readyz", "").await;
    let detail = body["detail"].as_str().unwrap();
    assert!(
        detail.contains("policy.yaml:3:9: services[0].name"),
        "{detail}"
    );
    fixture.publish("a");
    assert_eq!(fixture.get("/readyz").await.status(), StatusCode::OK);
    refuse(&fixture);
    let ready = fixture.get("/readyz").await.status();
    assert_eq!(ready, StatusCode::OK, "the last good policy is active");
}

#[tokio::test]
async fn overrides_are_changed_one_by_one() {
    let fixture = Fixture::new(SOON);
    let body = |services: Value| {
        json!({ "actor": "ann", "reason": "slow", "services": services }).to_string()
    };
    let patch = async |body: String| fixture.send("PATCH", "/v1/overrides", body).await;
    let off = body(json!({ "shop": { "disabled_routes": { "shop": true } } }));
    assert_eq!(patch(off.clone()).await.0, StatusCode::CONFLICT);
    fixture.publish("a");
    let before = fixture.revision(Kind::Decisions);
    let (status, answer) = patch(off).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    assert!(fixture.revision(Kind::Decisions) > before);
    assert_eq!(answer["revision"], json!(fixture.revision(Kind::Decisions)));
    let (status, answer) = patch(body(json!({ "shop": { "degraded": { "v2": "v1" } } }))).await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    let fields = |answer: &Value| -> Vec<Value> {
        let overrides = answer["overrides"].as_array().unwrap().iter();
        overrides
            .map(|it| json!([it["field"], it["name"], it["actor"]]))
            .collect()
    };
    let both = [
        json!(["degraded", "v2", "admin-socket:0 for ann"]),
        json!(["disabled_routes", "shop", "admin-socket:0 for ann"]),
    ];
    assert_eq!(fields(&answer), both);
    let (_, got) = fixture.send("GET", "/v1/overrides", "").await;
    assert_eq!(got, answer);
    let (_, decisions) = fixture.send("GET", "/v1/decisions", "").await;
    let shop = &decisions["decisions"]["services"]["shop"];
    let expected = json!({ "share": 10, "degraded": { "v2": "v1" }, "disabled_routes": ["shop"] });
    assert_eq!(shop, &expected);
    let unknown = body(json!({ "unknown": { "disabled_routes": { "a": true } } }));
    let frozen = body(json!({ "shop": { "frozen": { "v2": {} } } }));
    let unsigned = json!({ "services": {} }).to_string();
    let misspelt = json!({ "actor": "a", "reason": "b", "service": {} }).to_string();
    let huge = "x".repeat(body::LIMIT + 1);
    let (bad, large) = (StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE);
    for (name, body, status, expected) in [
        ("not JSON", "{", bad, "not an override change"),
        ("unknown field", &misspelt, bad, "service"),
        ("unknown service", &unknown, bad, "unknown"),
        ("a freeze without an end", &frozen, bad, "until"),
        ("no reason", &unsigned, bad, "reason"),
        ("too large", &huge, large, "larger than"),
    ] {
        let (found, answer) = patch(body.to_owned()).await;
        assert_eq!(found, status, "{name}: {answer}");
        assert!(answer.to_string().contains(expected), "{name}: {answer}");
    }
    let (_, got) = fixture.send("GET", "/v1/overrides", "").await;
    assert_eq!(got, answer, "invalid changes do nothing");
    let missing = StatusCode::NOT_FOUND;
    for (name, services, status, expected) in [
        (
            "misspelt service",
            json!({ "shpo": null }),
            missing,
            "did you mean `shop`?",
        ),
        (
            "its version",
            json!({ "shpo": { "frozen": { "v2": null } } }),
            missing,
            "did you mean `shop`?",
        ),
        (
            "misspelt version",
            json!({ "shop": { "degraded": { "v22": null } } }),
            missing,
            "did you mean `v2`?",
        ),
        (
            "misspelt route",
            json!({ "shop": { "disabled_routes": { "shpo": null } } }),
            missing,
            "did you mean `shop`?",
        ),
        (
            "nothing is set",
            json!({ "shop": { "frozen": { "v1": null } } }),
            StatusCode::OK,
            "revision",
        ),
    ] {
        let (found, answer) = patch(body(services)).await;
        assert_eq!(found, status, "{name}: {answer}");
        assert!(answer.to_string().contains(expected), "{name}: {answer}");
    }
    let (_, answer) = patch(body(json!({ "shop": { "degraded": { "v2": null } } }))).await;
    assert_eq!(fields(&answer), both[1..]);
    let (_, answer) = patch(body(json!({ "shop": null }))).await;
    assert_eq!(fields(&answer), [] as [Value; 0]);
    let (status, _) = fixture.send("POST", "/v1/decisions", "{}").await;
    assert_eq!(status, StatusCode::METHOD_NOT_ALLOWED);
}

#[tokio::test]
async fn freeze_is_listed_until_it_ends() {
    let fixture = Fixture::with_policy();
    let until = wall().unix_millis() + 2_000;
    let freeze = json!({ "actor": "ann", "reason": "because",
        "services": { "shop": { "frozen": { "v2": { "until": until } } } } });
    let (status, answer) = fixture
        .send("PATCH", "/v1/overrides", freeze.to_string())
        .await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    assert_eq!(answer["overrides"][0]["value"]["until"], until);
    let ended = async {
        let nothing = json!([]);
        while fixture.send("GET", "/v1/overrides", "").await.1["overrides"] != nothing {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(SOON, ended)
        .await
        .expect("it is not listed any more");
}

#[tokio::test]
async fn policy_is_shown_as_written() {
    let fixture = Fixture::new(SOON);
    let (status, _) = fixture.send("GET", "/v1/policy", "").await;
    assert_eq!(status, StatusCode::CONFLICT);
    fixture.publish("a");
    let (_, policy) = fixture.send("GET", "/v1/policy", "").await;
    let text = policy["files"][0]["text"].as_str().unwrap();
    assert!(text.starts_with("apiVersion: ombre/v1\n"));
    let secret = format!(
        "{}debug: {{ \"tok\\x65n\": sesame-sesame }}\n",
        self::text("b")
    );
    publish(&fixture.app.publisher, &secret);
    let (_, policy) = fixture.send("GET", "/v1/policy", "").await;
    assert_eq!(policy["files"][0]["text"], Value::Null, "it has a token");
}

#[tokio::test]
async fn request_is_explained_with_active_decisions() {
    let fixture = Fixture::with_policy();
    let body = json!({ "url": "http://shop.example/shop", "headers": [["x-api-version", "2.0"]] });
    let ask = async || fixture.send("POST", "/v1/explain", body.to_string()).await;
    let (status, answer) = ask().await;
    assert_eq!(status, StatusCode::OK, "{answer}");
    assert_eq!(answer["explanation"]["cluster"], "a", "{answer}");
    assert!(answer["text"].as_str().unwrap().contains("goes to v2"));
    let degraded = json!({ "actor": "ann", "reason": "because",
        "services": { "shop": { "degraded": { "v2": "v1" } } } });
    let patch = fixture.send("PATCH", "/v1/overrides", degraded.to_string());
    assert_eq!(patch.await.0, StatusCode::OK);
    let (_, answer) = ask().await;
    assert_eq!(answer["explanation"]["cluster"], "stable", "{answer}");
    for body in ["{}", "{\"url\":\"shop\"}", "x"] {
        let (status, _) = fixture.send("POST", "/v1/explain", body).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{body}");
    }
}

#[tokio::test]
async fn metrics_are_openmetrics_text() {
    let fixture = Fixture::with_policy();
    fixture.poll("policy", 0).await;
    let text = read(fixture.get("/metrics").await).await;
    let text = String::from_utf8(text.to_vec()).unwrap();
    for line in [
        "ombre_policy_loads_total{result=\"accepted\"} 1",
        "ombre_polls_total{kind=\"policy\",result=\"delivered\"} 1",
        "ombre_store_writable 1",
        "ombre_polls_waiting 0",
        "# TYPE ombre_policy_load_seconds histogram",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
}

#[tokio::test]
async fn metrics_do_not_count_ended_envoys() {
    let fixture = Fixture::with_policy();
    let now = Instant::now();
    let poll = |name: &str, applied: String, ago| {
        let mut headers = HeaderMap::new();
        headers.insert("x-ombre-node", name.parse().unwrap());
        headers.insert("x-ombre-applied", applied.parse().unwrap());
        let then = now - Duration::from_secs(ago);
        let envoys = &fixture.app.envoys;
        envoys.polled(&headers, Kind::Policy, Revision::new(1), then);
    };
    let [policy, decisions] = [Kind::Policy, Kind::Decisions].map(|kind| fixture.revision(kind));
    poll("newest", format!("{policy}/{decisions}"), 0);
    poll("behind", "1/2".to_owned(), 0);
    poll("cut off", "1/2".to_owned(), 61);
    poll("gone", "1/2".to_owned(), 16);
    let gone = now - Duration::from_secs(16);
    let id = EnvoyId {
        name: "gone".to_owned(),
        instance: None,
    };
    fixture.app.envoys.waited(&id, false, gone);
    let text = read(fixture.get("/metrics").await).await;
    let text = String::from_utf8(text.to_vec()).unwrap();
    for line in [
        "ombre_envoys 2",
        "ombre_envoys_silent 1",
        "ombre_envoys_behind{kind=\"policy\"} 1",
        "ombre_envoys_behind{kind=\"decisions\"} 1",
        "ombre_ready 1",
        "ombre_policy_files_refused 0",
    ] {
        assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
    }
}
