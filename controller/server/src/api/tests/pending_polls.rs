//! Pending polls over real connections.

use std::net::SocketAddr;

use ombre_access::Role;
use ombre_access::rules::AccessRules;
use ombre_delivery::envoys::Envoy;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::access::member;
use super::*;

async fn ask(address: SocketAddr, kind: Kind, after: Revision) -> TcpStream {
    let mut client = TcpStream::connect(address).await.unwrap();
    let (kind, body) = (kind.name(), format!("{{\"after\":{after}}}"));
    let request = format!(
        "POST /v1/delivery/{kind} HTTP/1.1\r\nhost: {address}\r\nx-ombre-node: e1\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    client.write_all(request.as_bytes()).await.unwrap();
    client
}

/// Waits until the only Envoy looks like this and this many polls are pending.
async fn until(fixture: &Fixture, waiting: usize, so: impl Fn(&Envoy) -> bool) {
    let is = || {
        let list = fixture.app.envoys.list();
        list.first().is_some_and(&so) && fixture.app.publisher.documents().waiting() == waiting
    };
    let wait = async {
        while !is() {
            sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(SOON, wait).await.expect("in time");
}

#[tokio::test]
async fn envoy_has_left_when_it_closes_its_last_poll() {
    let fixture = Fixture::with_policy();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let app = fixture.router();
    let server = tokio::spawn(async move { axum::serve(listener, app).await });
    let poll = |kind| ask(address, kind, fixture.revision(kind));

    let policy = poll(Kind::Policy).await;
    let mut decisions = poll(Kind::Decisions).await;
    until(&fixture, 2, |envoy| !envoy.left).await;
    let begun = Instant::now();
    assert!(fixture.app.envoys.list()[0].last_seen >= begun, "there");
    drop(policy);
    until(&fixture, 1, |envoy| !envoy.left).await;

    let off = json!({ "services": { "shop": { "disabled_routes": { "shop": true } } } });
    let off = serde_json::from_value(off).unwrap();
    let publisher = &fixture.app.publisher;
    publisher
        .patch_overrides(off, "ann", "because", None)
        .unwrap();
    let mut answer = [0; 12];
    decisions.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 200");
    until(&fixture, 0, |envoy| !envoy.left).await;
    drop(decisions);

    let again = poll(Kind::Policy).await;
    until(&fixture, 1, |envoy| !envoy.left).await;
    drop(again);
    until(&fixture, 0, |envoy| envoy.left).await;
    let back = poll(Kind::Policy).await;
    until(&fixture, 1, |envoy| !envoy.left).await;
    drop(back);
    server.abort();
}

#[tokio::test]
async fn pending_poll_gets_nothing_after_its_access_ends() {
    let edge = |services| vec![member("edge", Role::Envoy, services)];
    for (name, members, expected) in [
        ("unchanged", edge(&["*"]), StatusCode::OK),
        ("revoked", Vec::new(), StatusCode::NOT_MODIFIED),
        ("narrowed", edge(&["bank"]), StatusCode::NOT_MODIFIED),
    ] {
        let fixture = Fixture::with_policy().with_members(edge(&["*"]));
        let after = json!({ "after": fixture.revision(Kind::Decisions) });
        let change = async {
            while fixture.app.publisher.documents().waiting() == 0 {
                sleep(Duration::from_millis(2)).await;
            }
            fixture.app.access.replace(AccessRules {
                members,
                ..AccessRules::default()
            });
            fixture.publish("b");
        };
        let (answer, _) = tokio::join!(
            fixture.ask("edge", "POST", "/v1/delivery/decisions", &after),
            timeout(SOON, change)
        );
        assert_eq!(answer.status(), expected, "{name}");
    }
}
