//! The port for Envoys on other machines: its routes and its access rules.

use ombre_access::rules::{AccessRules, CertificateName, Member};
use ombre_access::{Principal, Role};
use ombre_listen::http::{HttpLimits, serve};
use ombre_listen::{BoundListener, ClientCertificates, ListenConfig, ListenerKind, TlsFiles};
use ombre_plan::outcomes::Report;
use ombre_runtime::metrics::ReportResult;
use ombre_tests::test_ca::TestCa;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::*;
use crate::api::metrics_page::MetricsPage;

#[tokio::test]
async fn only_documents_and_health_are_served() {
    let fixture = Fixture::with_policy();
    let document = read_json(fixture.get("/v1/openapi.json").await).await;
    let paths = document["paths"].as_object().unwrap();
    let mut served = Vec::new();
    for (path, operations) in paths {
        for method in operations.as_object().unwrap().keys() {
            let target = path.replace("{kind}", "policy").replace(['{', '}'], "");
            let method = method.to_uppercase();
            let request = Request::builder().method(method.as_str()).uri(&target);
            let request = request.header(header::CONTENT_TYPE, "application/json");
            let request = request.body(Body::from("{\"after\":0}")).unwrap();
            let router = delivery_router(fixture.app.clone()).layer(Extension(Peer::LocalSocket));
            let answer = router.oneshot(request);
            let status = timeout(SOON, answer).await.unwrap().unwrap().status();
            match status {
                StatusCode::NOT_FOUND => {}
                status => served.push(format!("{method} {path}: {}", status.as_u16())),
            }
        }
    }
    let expected = [
        "GET /healthz: 200",
        "POST /v1/delivery/observations: 400",
        "POST /v1/delivery/outcomes: 400",
        "POST /v1/delivery/{kind}: 200",
    ];
    assert_eq!(served, expected);
}

#[tokio::test]
async fn bad_reports_are_refused_and_counted() {
    let fixture = Fixture::with_policy();
    let good = Report::default().encode();
    for (name, body, status) in [
        ("good", good.clone(), 204),
        ("cut off", good[..6].to_vec(), 400),
        ("too large", vec![0; Report::LARGEST + 1], 413),
    ] {
        let request = Request::post(Report::PATH).header(header::CONTENT_TYPE, Report::MEDIA_TYPE);
        let request = request.body(Body::from(body)).unwrap();
        assert_eq!(fixture.call(request).await.status(), status, "{name}");
    }
    let results = [ReportResult::Accepted, ReportResult::Refused];
    assert_eq!(
        results.map(|it| fixture.app.metrics.reports(it).get()),
        [1, 2]
    );
}

fn listener(ca: &TestCa, stop: &watch::Receiver<bool>) -> BoundListener {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    let server = ca.sign(&["localhost"]).unwrap();
    server.write(dir.path(), "server").unwrap();
    std::fs::write(path("ca.pem"), ca.pem()).unwrap();
    let config = ListenConfig {
        kind: ListenerKind::Delivery,
        address: "127.0.0.1:0".parse().unwrap(),
        tls: Some(TlsFiles {
            cert: path("server.pem"),
            key: path("server.key"),
            clients: ClientCertificates::Required(path("ca.pem")),
        }),
        insecure: false,
    };
    BoundListener::open(config, stop).unwrap()
}

#[tokio::test]
async fn certificate_must_allow_the_node_id_of_a_poll() {
    let mut fixture = Fixture::with_policy();
    let edge = Member {
        principal: Arc::new(Principal::of_all_services("edge", Role::Envoy)),
        tokens: Vec::new(),
        certificate: Some(CertificateName::Dns("*.example.com".to_owned())),
    };
    fixture.app.access = Arc::new(Access::new(AccessRules {
        members: vec![edge],
        ..AccessRules::default()
    }));
    let ca = TestCa::new().unwrap();
    let stop = fixture.app.stop.clone();
    let listener = listener(&ca, &stop);
    let address = listener.address().unwrap();
    let router = delivery_router(fixture.app.clone());
    let server = tokio::spawn(serve(listener, router, HttpLimits::default(), stop));
    let send = async |request: String| {
        let stream = TcpStream::connect(address).await.unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let identity = ca.sign(&["e1.example.com"]).unwrap();
        let connector = TlsConnector::from(Arc::new(ca.client(Some(&identity)).unwrap()));
        let mut stream = connector.connect(name, stream).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        let read = timeout(SOON, stream.read_to_end(&mut answer)).await;
        read.expect("an answer").unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    };
    let poll = async |after: u64, headers: &str| {
        let body = json!({ "after": after }).to_string();
        let request = format!(
            "POST /v1/delivery/policy HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n{headers}\r\n{body}",
            body.len()
        );
        send(request).await
    };
    let before = fixture.revision(Kind::Policy);
    for (name, after, headers) in [
        ("other node.id", 0, "x-ombre-node: e2.example.com\r\n"),
        ("part of a name", 0, "x-ombre-node: e1\r\n"),
        ("no node.id", 0, ""),
        ("empty node.id", 0, "x-ombre-node: \r\n"),
        (
            "other node.id first",
            0,
            "x-ombre-node: e2\r\nx-ombre-node: e1.example.com\r\n",
        ),
        (
            "revision ahead",
            1_234_567_890_123_456,
            "x-ombre-node: e2\r\n",
        ),
    ] {
        let answer = poll(after, headers).await;
        assert!(answer.starts_with("HTTP/1.1 403 "), "{name}: {answer}");
        assert!(answer.contains("`e1.example.com`"), "{name}: {answer}");
        assert!(!answer.contains("OMBR"), "{name}: {answer}");
        assert!(fixture.app.envoys.list().is_empty(), "{name}");
    }
    assert_eq!(fixture.revision(Kind::Policy), before);
    let metrics = MetricsPage::nothing().text(&fixture.app.metrics, Vec::new());
    let line = "ombre_polls_total{kind=\"policy\",result=\"refused\"} 6";
    assert!(metrics.contains(line), "{metrics}");

    let answer = poll(0, "x-ombre-node: e1.example.com\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    let names: Vec<String> = fixture
        .app
        .envoys
        .list()
        .into_iter()
        .map(|envoy| envoy.id.name)
        .collect();
    assert_eq!(names, ["e1.example.com"]);
    let alive = "GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let answer = send(alive.to_owned()).await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    server.abort();
}
