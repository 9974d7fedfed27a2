//! The same during the release of an unchanged build, for browsers, programs, a shared cache and a second host name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::try_join_all;
use ombre_tests::cache::Cache;
use ombre_tests::client::{Answer, HOST};
use ombre_tests::compression::gzip;
use ombre_tests::poll::eventually;
use ombre_tests::release::LONG;
use ombre_tests::upstream::Upstream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::sleep;

use super::*;
use crate::installing::init::pages::{Tab, from_canary, policy_is_active};

/// Each is on one slot or the other by chance, and all but one in 2^23 runs use both.
const VISITORS: usize = 24;
const STATIC_HOST: &str = "static.example.com";
const SCRIPT: &str = "/assets/app-3f2a9c1d.js";
const GZIP_ETAG: &str = r#""1-gzip""#;
/// Numbers the requests of a round.
const NUMBER: &str = "x-number";

/// A stand-in for SigV4, whose signature is the `Cookie` header itself.
const SIGNED: &str = "AWS4-HMAC-SHA256 SignedHeaders=cookie;host, Signature=";
/// A slow client reads this much, and then pauses for 10 ms: 1.6 Mbit/s.
const SLOW_READ: usize = 2000;

/// 3 MB of JSON, which a slow client gets within Envoy's timeout only as gzip.
static LEDGER: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| {
    let entry = |it| format!(r#"{{"id":{it},"note":"{}"}}"#, "paid in full ".repeat(30));
    let json = format!("[{}]", Vec::from_iter((0..8000).map(entry)).join(","));
    [gzip(json.as_bytes()).unwrap_or_default(), json.into()]
});

/// The headers with which each request has reached an upstream.
type Arrivals = Arc<Mutex<BTreeMap<String, Seen>>>;

/// Like Play's CSRF filter, it refuses a POST that has cookies and no token.
fn application(arrivals: Arrivals) -> Router {
    Router::new().fallback(async move |request: Request| {
        let headers = request.headers();
        let value = |name| headers.get(name).and_then(|it| it.to_str().ok());
        if let (Some(number), Ok(mut arrivals)) = (value(NUMBER), arrivals.lock()) {
            let seen = header_lines(&request).map(|(name, value)| ["upstream", name, value]);
            arrivals.insert(number.to_owned(), comparable(seen));
        }
        let has_session = value("cookie").is_some_and(|it| it.contains("session=1"));
        let (method, uri) = (request.method(), request.uri());
        let body = format!("{method} {uri} {has_session}");
        let signature = value("authorization").and_then(|it| it.strip_prefix(SIGNED));
        if signature.is_some_and(|it| Some(it) != value("cookie")) {
            return (StatusCode::UNAUTHORIZED, body).into_response();
        }
        let needs_token = method == "POST" && value("cookie").is_some() && uri != "/call";
        if needs_token && value("csrf-token").is_none() {
            return (StatusCode::FORBIDDEN, body).into_response();
        }
        let shared = [("cache-control", SHARED)];
        match uri.path() {
            "/login" => ([("set-cookie", "session=1")], Html(body)).into_response(),
            "/" => (shared, Html(body)).into_response(),
            SCRIPT => (shared, [("content-type", "text/javascript")], body).into_response(),
            "/greeting" => {
                let language = value("accept-language").unwrap_or_default().to_owned();
                (shared, [("vary", "*")], language).into_response()
            }
            "/export" => export(headers),
            "/ledger" => {
                let [compressed, plain] = &*LEDGER;
                let (encoding, body) = match value("accept-encoding") {
                    Some("gzip") => ("gzip", compressed),
                    _ => ("identity", plain),
                };
                let kind = ("content-type", "application/json");
                ([kind, ("content-encoding", encoding)], body.clone()).into_response()
            }
            "/paid" => Html("<title>paid</title>").into_response(),
            "/call" => value("cookie")
                .unwrap_or_default()
                .to_owned()
                .into_response(),
            "/cart" | "/hook" | "/graphql" => {
                ([("cache-control", "no-store")], body).into_response()
            }
            _ => (StatusCode::NOT_FOUND, shared, body).into_response(),
        }
    })
}

/// JSON with a strong ETag for each encoding.
fn export(sent: &HeaderMap) -> Response {
    let json = br#"{"orders":[{"total":5}]}"#;
    let (encoding, etag, body) = match sent.get("accept-encoding") {
        Some(accepted) if accepted == "gzip" => ("gzip", GZIP_ETAG, gzip(json).unwrap_or_default()),
        _ => ("identity", r#""1""#, json.to_vec()),
    };
    if sent.get("if-match").is_some_and(|it| it != etag) {
        return StatusCode::PRECONDITION_FAILED.into_response();
    }
    let headers = [
        ("content-type", "application/json"),
        ("content-encoding", encoding),
        ("etag", etag),
        ("cache-control", "no-store"),
    ];
    (headers, body).into_response()
}

/// A browser's requests, in their order.
fn visit() -> Vec<Ask> {
    let fetch = |method, path, mode, destination| {
        Ask::new(method, path)
            .header("origin", format!("http://{HOST}"))
            .header("sec-fetch-mode", mode)
            .header("sec-fetch-dest", destination)
            .header("accept-encoding", "gzip")
    };
    vec![
        fetch("GET", "/", "navigate", "document"),
        fetch("GET", SCRIPT, "no-cors", "script"),
        fetch("GET", "/assets/gone-9c1d3f2a.js", "no-cors", "script"),
        fetch("GET", "/login", "navigate", "document"),
        fetch("GET", "/cart", "cors", "empty"),
        fetch("POST", "/cart", "cors", "empty").header("csrf-token", "1"),
        fetch("POST", "/cart", "navigate", "document"),
        fetch("GET", "/export", "cors", "empty"),
        fetch("POST", "/export", "cors", "empty")
            .header("csrf-token", "1")
            .header("if-match", GZIP_ETAG),
        fetch("POST", "/graphql", "cors", "empty")
            .header("csrf-token", "1")
            .header("content-type", "application/json"),
    ]
}

/// Requests from programs, and from browsers that have no cookie to send.
fn without_cookies(user: usize) -> Vec<Ask> {
    let hook = Ask::new("POST", "/hook");
    vec![
        hook.clone(),
        hook.clone().header("x-user-id", user.to_string()),
        hook.clone().header("sec-fetch-mode", "navigate"),
        hook.header("baggage", "a=1").header("baggage", "b=2"),
        Ask::get("/cart").header("accept", "*/*"),
        Ask::new("HEAD", "/"),
        signed("GET", "session=1"),
        signed("PUT", &format!("ombre_uid={user}")),
        Ask::get("/greeting")
            .header("x-user-id", "1")
            .header("accept-language", user.to_string()),
        Ask::new("OPTIONS", "/cart").header("access-control-request-method", "POST"),
        Ask::get(SCRIPT).host(STATIC_HOST),
        Ask::get("/assets/gone-9c1d3f2a.css").host(STATIC_HOST),
        Ask::get("/cart").host(STATIC_HOST),
    ]
}

fn signed(method: &str, cookies: &str) -> Ask {
    Ask::new(method, "/hook")
        .header("cookie", cookies)
        .header("authorization", format!("{SIGNED}{cookies}"))
}

/// Downloads the ledger over a slow link for a few users, who get either build.
async fn download_slowly(site: &Site) -> Result<()> {
    let download = async |user: u32| {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(4096)?;
        let mut stream = socket.connect(site.traffic).await?;
        let request = Ask::get("/ledger")
            .header("x-user-id", user.to_string())
            .header("accept-encoding", "gzip")
            .header("connection", "close");
        stream.write_all(&request.encode()).await?;
        let (mut received, mut part) = (Vec::new(), [0; SLOW_READ]);
        while let length @ 1.. = stream.read(&mut part).await? {
            received.extend(part.iter().take(length));
            sleep(Duration::from_millis(10)).await;
        }
        let [compressed, _] = &*LEDGER;
        ensure!(received.ends_with(compressed), "{} bytes", received.len());
        Ok(())
    };
    try_join_all((0..8).map(download)).await.map(drop)
}

/// A payment provider sends Chromium back with a POST from its own site, which must leave the browser's unit alone.
fn return_from_payment(site: &Site, provider: &Upstream) -> Result<()> {
    let shop = format!("http://shop.test:{}", site.traffic.port());
    let mut tab = Tab::open()?;
    let unit = |page: String| {
        let mut cookies = page.split([' ', ';']);
        let unit = cookies.find(|it| it.starts_with("ombre_uid="));
        unit.map(str::to_owned).with_context(|| page.clone())
    };
    let before = unit(tab.act(&format!("open {shop}/paid"))?)?;
    tab.act(&format!("open http://{}/paid", provider.address()))?;
    let after = unit(tab.act(&format!("post {shop}/paid"))?)?;
    ensure!(after == before, "{before}, and then {after}");
    tab.close()
}

/// A request, its response, and its headers at the upstream unless the cache has answered.
#[derive(Debug)]
struct Exchange {
    request: Ask,
    answer: Answer,
    arrived: Option<Seen>,
}

impl Exchange {
    async fn new(to: SocketAddr, request: Ask, number: usize, arrivals: &Arrivals) -> Result<Self> {
        let request = request.header(NUMBER, number.to_string());
        let answer = ask(to, &request).await?;
        let mut arrivals = arrivals.lock().ok().context("an upstream has panicked")?;
        Ok(Self {
            request,
            answer,
            arrived: arrivals.remove(&number.to_string()),
        })
    }

    fn received(&self) -> Seen {
        let headers = self.answer.headers.iter();
        comparable(headers.map(|(name, value)| ["client", name, value]))
    }

    fn arrived_with_cookie(&self) -> bool {
        self.arrived.iter().flatten().any(|it| it[1] == "cookie")
    }

    /// Whether it is the request of a program, or of a browser on another site's page.
    fn must_stay_without_cookie(&self) -> bool {
        let sent = String::from_utf8_lossy(&self.request.encode()).into_owned();
        !sent.contains("\ncookie:") && !sent.contains("sec-fetch-dest: document")
    }
}

/// Sends the mixed traffic to Envoy, and for every other visitor through an empty cache.
async fn round(site: &Site, arrivals: &Arrivals) -> Result<Vec<Exchange>> {
    let dir = tempfile::tempdir()?;
    let mut cache = Cache::nginx(site.traffic, dir.path())?;
    cache.ready().await?;
    let mut all = Vec::new();
    for (user, to) in (0..VISITORS).zip([site.traffic, cache.address()].into_iter().cycle()) {
        let mut jar = BTreeMap::new();
        for mut request in visit() {
            if !jar.is_empty() {
                let cookies = jar.iter().map(|(name, value)| format!("{name}={value}"));
                request = request.header("cookie", Vec::from_iter(cookies).join("; "));
            }
            let exchange = Exchange::new(to, request.host(HOST), all.len(), arrivals).await?;
            let cookies = exchange.answer.all("set-cookie");
            let cookies = cookies.filter_map(|it| it.split(';').next()?.split_once('='));
            jar.extend(cookies.map(|(name, value)| (name.to_owned(), value.to_owned())));
            all.push(exchange);
        }
        for request in without_cookies(user) {
            all.push(Exchange::new(to, request, all.len(), arrivals).await?);
        }
        // A program with a cookie jar.
        let first = Exchange::new(to, Ask::new("POST", "/hook"), all.len(), arrivals).await?;
        let mut cookies = first
            .answer
            .all("set-cookie")
            .filter_map(|it| it.split(';').next());
        let again = match cookies.next() {
            Some(cookie) => Ask::new("POST", "/hook").header("cookie", cookie),
            None => Ask::new("POST", "/hook"),
        };
        all.push(Exchange::new(to, again, all.len(), arrivals).await?);
    }
    Ok(all)
}

/// The slots that have answered the first page of a visit.
fn slots(round: &[Exchange]) -> BTreeSet<&str> {
    let visits = round.chunks(round.len() / VISITORS);
    visits
        .filter_map(|it| it[0].answer.decision("version"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn mixed_traffic_gets_the_same_answers_in_a_release() -> Result<()> {
    let mut site = Site::new(&["shop", "images"]).await?;
    let canary = start(&mut site, routes(), "").await?;
    let arrivals = Arrivals::default();
    for upstream in [&site.upstreams[0], &canary] {
        replace(upstream, application(arrivals.clone())).await?;
    }
    site.edit("policy.yaml", "within: 5m, watch: 1s", "within: 30m")?;
    policy_is_active(&site).await?;
    site.prints("release shop --build same", 0, "is the candidate")?;
    from_canary(&site, &Ask::get("/cart")).await?;
    let split = round(&site, &arrivals).await?;
    ensure!(slots(&split) == ["canary", "home"].into());
    download_slowly(&site).await?;
    return_from_payment(&site, &canary)?;
    site.prints("set-weight shop 100 --reason test", 0, "")?;
    eventually(LONG, "a client without a unit has moved", async || {
        let answer = ask(site.traffic, &Ask::new("OPTIONS", "/cart")).await?;
        ensure!(answer.decision("version") == Some("canary"), answer.seen());
        Ok(())
    })
    .await?;
    let moved = round(&site, &arrivals).await?;
    ensure!(slots(&moved) == ["canary"].into());
    site.run_envoy("envoy.yaml").await?;
    let plain = round(&site, &arrivals).await?;
    let statuses = BTreeSet::from_iter(plain.iter().map(|it| it.answer.status));
    ensure!(statuses == [200, 403, 404].into(), "{statuses:?}");
    ensure!(plain.iter().any(|it| it.arrived.is_none()), "no cache hit");

    let mut differences = BTreeSet::new();
    for (own, plain) in split.iter().chain(&moved).zip(plain.iter().cycle()) {
        ensure!(
            (own.answer.status, &own.answer.body) == (plain.answer.status, &plain.answer.body),
            "{own:?}\nwithout ombre: {plain:?}"
        );
        ensure!(
            !(own.must_stay_without_cookie() && own.arrived_with_cookie()),
            "{own:?}"
        );
        differences.extend(differing(&own.received(), &plain.received()));
        if let (Some(own), Some(plain)) = (&own.arrived, &plain.arrived) {
            differences.extend(differing(own, plain));
        }
    }
    ensure_listed(
        &differences,
        &["Always", "In a release", "While users are split"],
    )
}
