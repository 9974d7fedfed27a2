use super::*;

use axum::Router;
use axum::routing::get;
use ombre_tests::tls_server::TlsServer;
use ombre_trust::cause;

use crate::testing::redirecting::Redirecting;

async fn ask(server: &TlsServer, clients: &Clients) -> Result<String, reqwest::Error> {
    let client = clients.builder().no_proxy().build().unwrap();
    client.get(&server.url).send().await?.text().await
}

#[tokio::test]
async fn only_given_authorities_are_trusted() {
    let app = || Router::new().route("/", get(async || "hello"));
    let server = TlsServer::start(app(), "localhost").await.unwrap();
    let trusting = Clients::new(Some(&server.ca_file())).unwrap();
    assert_eq!(ask(&server, &trusting).await.unwrap(), "hello");

    let without_ca = Clients::new(None).unwrap();
    let error = ask(&server, &without_ca).await.unwrap_err();
    assert!(cause(&error).contains("UnknownIssuer"), "{}", cause(&error));
    assert!(cause(&error).contains("--ca-file"), "{}", cause(&error));

    let other = TlsServer::start(app(), "elsewhere.example").await.unwrap();
    let trusting = Clients::new(Some(&other.ca_file())).unwrap();
    let error = ask(&other, &trusting).await.unwrap_err();
    assert!(cause(&error).contains("not valid for"), "{}", cause(&error));
}

#[test]
fn file_without_certificates_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    for (name, text, expected) in [
        ("empty", Some(""), "has no certificate"),
        ("other text", Some("hello"), "has no certificate"),
        ("broken", Some(broken), "cannot be used"),
        ("missing", None, "cannot be read"),
    ] {
        let path = dir.path().join(name);
        if let Some(text) = text {
            std::fs::write(&path, text).unwrap();
        }
        let error = Clients::new(Some(&path)).unwrap_err().to_string();
        assert!(error.contains(expected), "{name}: {error}");
    }
}

#[tokio::test]
async fn redirect_is_an_error() {
    let redirecting = Redirecting::start().await;
    let clients = Clients::new(None).unwrap();
    let client = clients.direct(Duration::from_secs(20)).unwrap();
    for method in [reqwest::Method::GET, reqwest::Method::POST] {
        let request = client.request(method, redirecting.url("/?token=secret"));
        let error = body::send(request).await.unwrap_err().to_string();
        assert!(error.contains("redirects to http://127.0.0.1:"), "{error}");
        assert!(!error.contains("secret"), "{error}");
    }
    assert_eq!(redirecting.followed(), 0);
}

#[tokio::test]
async fn only_2xx_is_a_success() {
    let app = Router::new().route("/", get(async || axum::http::StatusCode::NOT_MODIFIED));
    let server = TlsServer::start(app, "localhost").await.unwrap();
    let clients = Clients::new(Some(&server.ca_file())).unwrap();
    let client = clients.direct(Duration::from_secs(20)).unwrap();
    let error = body::send(client.get(&server.url)).await.unwrap_err();
    assert_eq!(error.to_string(), "unexpected status 304 Not Modified");
}

#[tokio::test]
async fn authorities_follow_their_file() {
    let app = || Router::new().route("/", get(async || "hello"));
    let (old, new) = (
        TlsServer::start(app(), "localhost").await.unwrap(),
        TlsServer::start(app(), "localhost").await.unwrap(),
    );
    let clients = Clients::new(Some(&old.ca_file())).unwrap();
    assert!(ask(&new, &clients).await.is_err());
    std::fs::write(old.ca_file(), "half written").unwrap();
    assert!(ask(&old, &clients).await.is_ok());
    std::fs::copy(new.ca_file(), old.ca_file()).unwrap();
    assert!(ask(&old, &clients).await.is_err());
    assert!(ask(&new, &clients).await.is_ok());
}

#[tokio::test]
async fn proxy_is_for_external_hosts_unless_asked_for() {
    let serve = async |name: &'static str| {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, Router::new().fallback(name)).into_future());
        address
    };
    let (proxy, server) = (serve("proxy").await, serve("server").await);
    let (internal, excluded) = (("OMBRE_PROXY_INTERNAL", "1"), ("no_proxy", ".test"));
    for (destination, host, variable, expected) in [
        (Destination::External, "gate.test", None, "proxy"),
        (Destination::External, "gate.test", Some(excluded), "server"),
        (Destination::External, "127.0.0.1", None, "server"),
        (Destination::External, "localhost", Some(excluded), "server"),
        (Destination::Internal, "gate.test", None, "server"),
        (Destination::Internal, "gate.test", Some(internal), "proxy"),
        (Destination::Internal, "127.0.0.1", Some(internal), "server"),
    ] {
        let proxies = Proxies::new(|name| match variable {
            _ if name == "HTTP_PROXY" => Some(format!("http://{proxy}")),
            Some((known, value)) if known == name => Some(value.to_owned()),
            _ => None,
        });
        let clients = Clients {
            proxies,
            ..Clients::new(None).unwrap()
        };
        let client = clients
            .start(destination)
            .resolve("gate.test", server)
            .build()
            .unwrap();
        let answer = client
            .get(format!("http://{host}:{}", server.port()))
            .send()
            .await;
        let answer = answer.unwrap().text().await.unwrap();
        assert_eq!(answer, expected, "{destination:?} {host} {variable:?}");
    }
}
