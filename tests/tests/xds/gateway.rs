//! A listener that ombre serves, behind other proxies and in front of all kinds of applications.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use ombre_tests::cache::Cache;
use ombre_tests::client::{Answer, Ask};
use ombre_tests::feed::Feed;
use ombre_tests::poll::eventually;
use ombre_tests::ports::Port;
use ombre_tests::process::{Group, Process};
use ombre_tests::release::{LONG, SHOP};
use ombre_tests::stack::{Setup, Stack};
use ombre_tests::test_ca::{Identity, TestCa};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

async fn with_gateway(test: impl AsyncFnOnce(&mut Stack) -> Result<()>) -> Result<()> {
    Setup::new(SHOP).feed(Feed::Sotw).run(test).await
}

/// Publishes these services, with further fields of the listener and the fields of v2's cluster.
fn publish(stack: &Stack, services: &str, listener: &str, v2: &str) -> Result<()> {
    let (address, v1) = (stack.envoy.address(), stack.v1.address());
    let policy = format!(
        "{services}clusters:
  - {{ name: demo_v1, endpoints: ['{v1}'] }}
  - {{ name: demo_v2, {v2} }}
listeners:
  - {{ name: traffic, address: '{address}', default_cluster: demo_v1, {listener} }}
"
    );
    stack.write_policy(policy.as_bytes())
}

fn at(address: SocketAddr) -> String {
    format!("endpoints: ['{address}']")
}

fn for_v2(path: &str) -> Ask {
    Ask::get(path).header("x-api-version", "2")
}

async fn gets(stack: &Stack, request: &Ask, status: u16) -> Result<Answer> {
    eventually(LONG, &format!("{request:?} gets {status}"), async || {
        let answer = stack.ask(request).await?;
        ensure!(answer.status == status, "{}", answer.seen());
        Ok(answer)
    })
    .await
}

/// The response in lower case, for a request from this address of the loopback.
async fn ask_from(peer: [u8; 4], stack: &Stack, request: &Ask) -> Result<String> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::from(peer), 0).into())?;
    let mut stream = socket.connect(stack.envoy.address()).await?;
    let request = request.clone().header("connection", "close");
    stream.write_all(&request.encode()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response.to_lowercase())
}

/// Speaks only HTTP/1.1. It keeps WebSockets and gRPC calls open, answers `/slow` after a second, sends the body of `/late`
/// after a second, and everything else at once.
async fn serve_streams(listener: TcpListener) -> Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let mut stream = BufReader::new(listener.accept().await?.0);
        connections.spawn(async move {
            let mut head = String::new();
            while stream.read_line(&mut head).await? > 2 {}
            if head.contains("/slow") {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            if head.contains("/late") {
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n")
                    .await?;
                stream
                    .write_all(b"content-type: text/event-stream\r\n\r\n")
                    .await?;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            let response = match () {
                () if head.contains("/late") => "data",
                () if head.contains("grpc") => "",
                () if head.contains("websocket") => {
                    "HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n"
                }
                () => "HTTP/1.1 202 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
            };
            stream.write_all(response.as_bytes()).await?;
            stream.read_to_string(&mut head).await
        });
    }
}

async fn with_streams(test: impl AsyncFnOnce(&mut Stack, String) -> Result<()>) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let cluster = at(listener.local_addr()?);
    tokio::select! {
        ended = serve_streams(listener) => ended,
        ended = with_gateway(async |stack| test(stack, cluster).await) => ended,
    }
}

async fn open_websocket(stack: &Stack) -> Result<BufReader<TcpStream>> {
    let upgrade = for_v2("/shop/a").header("connection", "upgrade");
    let mut stream = BufReader::new(TcpStream::connect(stack.envoy.address()).await?);
    stream
        .write_all(&upgrade.header("upgrade", "websocket").encode())
        .await?;
    let mut status = String::new();
    stream.read_line(&mut status).await?;
    ensure!(status.contains(" 101 "), status);
    Ok(stream)
}

async fn requests_pass_beside_websockets(count: usize, limits: &str) -> Result<()> {
    with_streams(async |stack, v2| {
        publish(
            stack,
            SHOP,
            "",
            &format!("{v2}, circuit_breakers: {limits}"),
        )?;
        gets(stack, &for_v2("/shop/a"), 202).await?;
        let mut open = Vec::new();
        for _ in 0..count {
            open.push(open_websocket(stack).await?);
        }
        let answer = stack.ask(&for_v2("/shop/a")).await?;
        ensure!(answer.status == 202, "{}", answer.seen());
        Ok(())
    })
    .await
}

#[tokio::test]
async fn streams_do_not_starve_requests() -> Result<()> {
    requests_pass_beside_websockets(20, "{ connections: 4, requests: 4 }").await
}

#[tokio::test]
async fn websocket_reaches_an_http2_cluster_over_http1() -> Result<()> {
    with_streams(async |stack, v2| {
        publish(stack, SHOP, "", &format!("{v2}, http2: true"))?;
        let twin = r"^cluster\.ombre_upgrades_demo_v2\.upstream_rq_total$";
        eventually(LONG, "it opens through the twin", async || {
            open_websocket(stack).await?;
            ensure!(stack.envoy.sum(twin).await? > 0);
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn full_cluster_is_named() -> Result<()> {
    with_streams(async |stack, v2| {
        publish(
            stack,
            SHOP,
            "",
            &format!("{v2}, circuit_breakers: {{ connections: 1 }}"),
        )?;
        gets(stack, &for_v2("/shop/a"), 202).await?;
        eventually(LONG, "the status names it", async || {
            let slow = for_v2("/shop/slow");
            tokio::try_join!(stack.ask(&slow), stack.ask(&slow))?;
            let status = stack.controller.cli(&["status"])?.output()?.stdout;
            let status = String::from_utf8(status)?;
            ensure!(status.contains("the cluster `demo_v2` is full"), status);
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn application_behind_nginx_sees_https_and_the_client() -> Result<()> {
    with_gateway(async |stack| {
        let minting = SHOP.replace("{ header: x-user-id }", "mint");
        let splitting = format!("{minting}    rollout: {{ candidate: v2, weight: 50 }}\n");
        publish(stack, &splitting, "trusted_proxies: [127.0.0.2]", &at(stack.v2.address()))?;
        let (ca, dir) = (TestCa::new()?, stack.dir().display().to_string());
        ca.issue(stack.dir(), "edge", "shop.example.com")?;
        std::fs::write(stack.dir().join("edge-ca.pem"), ca.pem())?;
        let directives = format!(
            "ssl_certificate {dir}/edge.pem; ssl_certificate_key {dir}/edge.key; proxy_bind 127.0.0.2;
            proxy_set_header x-forwarded-proto $scheme; proxy_set_header x-forwarded-for $proxy_add_x_forwarded_for;"
        );
        let nginx = Cache::nginx_with(stack.envoy.address(), stack.dir(), "ssl", &directives)?;
        eventually(LONG, "it does", async || {
            let mut curl = Command::new("curl");
            curl.args(["-sSi", "--interface", "127.0.0.7", "-H", "x-forwarded-for: 198.51.100.1"]);
            curl.args(["--cacert", &format!("{dir}/edge-ca.pem")]);
            curl.args(["--connect-to", &format!("::{}", nginx.address())]);
            curl.arg("https://shop.example.com/shop/a");
            let output = tokio::task::spawn_blocking(move || curl.output()).await??;
            let seen = String::from_utf8([output.stdout, output.stderr].concat())?;
            for part in [r#""x-forwarded-proto":"https""#, r#""x-forwarded-for":"127.0.0.7""#, "; Secure"] {
                ensure!(seen.contains(part), seen);
            }
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn proxy_names_the_scheme_and_only_a_trusted_one_the_client() -> Result<()> {
    with_gateway(async |stack| {
        let minting = SHOP.replace("{ header: x-user-id }", "mint");
        let splitting = format!("{minting}    rollout: {{ candidate: v2, weight: 50 }}\n");
        let request = Ask::get("/shop/a")
            .header("x-forwarded-proto", "https")
            .header("x-forwarded-for", "198.51.100.1, 203.0.113.7")
            .header("x-envoy-original-path", "/forged");
        let trusting = "trusted_proxies: [127.0.0.2]";
        #[rustfmt::skip]
        let cases = [
            ("behind_proxy: false", 2, "http", "198.51.100.1, 203.0.113.7,127.0.0.2", "127.0.0.2"),
            ("behind_proxy: true", 2, "https", "198.51.100.1, 203.0.113.7,127.0.0.2", "127.0.0.2"),
            (trusting, 2, "https", "203.0.113.7", "203.0.113.7"),
            (trusting, 3, "https", "127.0.0.3", "127.0.0.3"),
        ];
        for (listener, peer, scheme, forwarded, client) in cases {
            publish(stack, &splitting, listener, &at(stack.v2.address()))?;
            eventually(LONG, listener, async || {
                let seen = ask_from([127, 0, 0, peer], stack, &request).await?;
                let has = |name, value| seen.contains(&format!(r#""x-{name}":"{value}""#));
                ensure!(has("forwarded-proto", scheme), seen);
                ensure!(has("forwarded-for", forwarded), seen);
                ensure!(has("envoy-external-address", client), seen);
                ensure!(
                    seen.contains("set-cookie") && !seen.contains("/forged"),
                    seen
                );
                ensure!(seen.contains("; secure") == (scheme == "https"), seen);
                Ok(())
            })
            .await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn route_has_its_own_timeout_and_the_log_names_callers() -> Result<()> {
    with_streams(async |stack, v2| {
        let export = r#"routes: [{ name: export, path: /export/slow, timeout: 1m }, "#;
        let listener = "timeout: 200ms, access_log: all";
        publish(stack, &SHOP.replace("routes: [", export), listener, &v2)?;
        gets(stack, &for_v2("/shop/slow"), 504).await?;
        let stream = stack.ask(&for_v2("/shop/late")).await?;
        ensure!(stream.body == b"data", "{}", stream.seen());
        let old_app = for_v2("/export/slow").header("user-agent", "app/1.0");
        let offering_tls = old_app.header("connection", "upgrade");
        gets(stack, &offering_tls.header("upgrade", "TLS/1.2"), 202).await?;
        eventually(LONG, "the log has the caller", async || {
            let log = stack.envoy.process().log();
            ensure!(log.contains(r#"client=127.0.0.1 agent="app/1.0""#));
            Ok(())
        })
        .await
    })
    .await
}

#[tokio::test]
async fn upstream_may_have_any_usual_key_and_only_tls_1_3() -> Result<()> {
    with_gateway(async |stack| {
        for (key, version) in [
            ("ec -pkeyopt ec_paramgen_curve:P-384", "-tls1_2"),
            ("ed25519", "-tls1_3"),
        ] {
            let (dir, port) = (tempfile::tempdir()?, Port::free()?);
            let options = format!("-newkey {key} -addext subjectAltName=IP:127.0.0.1");
            Identity::of_openssl(&options)?.write(dir.path(), "own")?;
            let mut server = Command::new("openssl");
            server.args("s_server -www -cert own.pem -key own.key -accept".split(' '));
            server.args([&port.address().to_string(), version]);
            server.current_dir(&dir);
            let _server = Process::start("openssl", server, &dir.path().join("log"), Group::Own)?;
            let ca = dir.path().join("own.pem");
            let tls = format!("tls: {{ ca: '{}', san: [127.0.0.1] }}", ca.display());
            let v2 = format!("{}, {tls}, health_check: off", at(port.address()));
            publish(stack, SHOP, "", &v2)?;
            eventually(LONG, key, async || {
                // The page has the server's command line.
                let page = ask_from([127, 0, 0, 1], stack, &for_v2("/shop/a")).await?;
                ensure!(page.contains(version), page);
                Ok(())
            })
            .await?;
        }
        Ok(())
    })
    .await
}

mod long {
    use super::*;

    #[tokio::test]
    async fn requests_pass_beside_2000_websockets() -> Result<()> {
        requests_pass_beside_websockets(2000, "{}").await
    }

    #[tokio::test]
    async fn shadow_of_a_call_times_out() -> Result<()> {
        with_streams(async |stack, v2| {
            let rollout = "rollout: { candidate: v2, weight: 10, steps: [{ shadow: 100 }, 100] }";
            publish(
                stack,
                &format!("{SHOP}    {rollout}\n    degrade: {{}}\n"),
                "",
                &v2,
            )?;
            let call = Ask::get("/shop/a").header("x-user-id", "1");
            let call = call.header("content-type", "application/grpc");
            eventually(LONG, "a copy has timed out", async || {
                stack.ask(&call).await?;
                let timeouts = r"^cluster\.demo_v2\.upstream_rq_timeout$";
                ensure!(stack.envoy.sum(timeouts).await? > 0);
                Ok(())
            })
            .await
        })
        .await
    }
}
