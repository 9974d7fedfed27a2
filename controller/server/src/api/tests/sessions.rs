//! Sessions of the console, and that they open nothing to other web pages.

use ombre_access::Role;
use ombre_access::rules::AccessRules;
use ombre_release::duration::Millis;

use super::access::member;
use super::*;

type Headers<'a> = &'a [(&'a str, &'a str)];

/// What a browser has after a sign-in.
struct Browser {
    set_cookie: String,
    key: String,
}

impl Browser {
    fn proof(&self) -> [(&str, &str); 2] {
        [
            ("cookie", self.set_cookie.split(';').next().unwrap()),
            ("ombre-session-key", &self.key),
        ]
    }
}

async fn fixture() -> Fixture {
    let members = vec![
        member("ann", Role::Operator, &["*"]),
        member("edge", Role::Envoy, &["*"]),
    ];
    let mut fixture = Fixture::releasing().await.with_members(members);
    fixture.app.loopback = true;
    fixture
}

async fn send(fixture: &Fixture, route: &str, headers: Headers<'_>, body: Value) -> Response<Body> {
    let (method, path) = route.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    // Of two headers the first one counts.
    let usual = [
        ("host", "localhost:8600"),
        ("content-type", "application/json"),
    ];
    for (name, value) in headers.iter().chain(&usual) {
        request = request.header(*name, value.as_bytes());
    }
    let request = request.body(Body::from(body.to_string())).unwrap();
    router(fixture.app.clone()).oneshot(request).await.unwrap()
}

async fn status(fixture: &Fixture, route: &str, headers: Headers<'_>) -> u16 {
    let pause = json!({ "command": "pause", "reason": "because" });
    send(fixture, route, headers, pause).await.status().as_u16()
}

async fn sign_in(fixture: &Fixture, headers: Headers<'_>, body: Value) -> Result<Browser, u16> {
    let answer = send(fixture, "POST /v1/session", headers, body).await;
    let cookie = answer
        .headers()
        .get(header::SET_COOKIE)
        .ok_or(answer.status().as_u16())?;
    Ok(Browser {
        set_cookie: cookie.to_str().unwrap().to_owned(),
        key: read_json(answer).await["key"].as_str().unwrap().to_owned(),
    })
}

fn token(name: &str) -> Value {
    json!({ "token": format!("ombre_{name}") })
}

#[tokio::test]
async fn session_needs_both_halves_and_its_own_origin() {
    let fixture = fixture().await;
    let ann = sign_in(&fixture, &[], token("ann")).await.unwrap();
    let [cookie, key] = ann.proof();
    let guessed = format!("{}0", cookie.1);
    for (name, headers, read, change) in [
        ("both", &[cookie, key][..], 200, 200),
        (
            "beside other cookies",
            &[("cookie", "a=ä; b"), cookie, key],
            200,
            200,
        ),
        ("cookie alone", &[cookie], 401, 401),
        ("key alone", &[key], 401, 401),
        ("guessed cookie", &[("cookie", &guessed), key], 401, 401),
        (
            "other port",
            &[cookie, key, ("origin", "http://localhost:3000")],
            200,
            403,
        ),
        (
            "form",
            &[cookie, key, ("content-type", "text/plain")],
            200,
            415,
        ),
        (
            "rebound name",
            &[cookie, key, ("host", "evil.example")],
            421,
            421,
        ),
    ] {
        assert_eq!(
            status(&fixture, "GET /v1/fleet", headers).await,
            read,
            "{name}"
        );
        assert_eq!(
            status(&fixture, "POST /v1/services/shop/commands", headers).await,
            change,
            "{name}"
        );
    }
}

#[tokio::test]
async fn sign_in_is_for_readers_on_the_own_origin() {
    let mut fixture = fixture().await;
    Arc::get_mut(&mut fixture.app.sign_in).unwrap().console_url =
        "https://ops.example/ombre/".parse().ok();
    let (plain, secure) = (
        "Max-Age=3600; HttpOnly; SameSite=Strict",
        "Max-Age=3600; HttpOnly; SameSite=Strict; Secure",
    );
    let proxy = ("origin", "https://ops.example");
    for (name, headers, who, expected) in [
        (
            "loopback",
            &[("origin", "http://localhost:8600")][..],
            "ann",
            Ok(plain),
        ),
        (
            "proxy that keeps the host",
            &[proxy, ("host", "ops.example")],
            "ann",
            Ok(secure),
        ),
        ("proxy that replaces it", &[proxy], "ann", Ok(secure)),
        (
            "other name",
            &[("host", "ops.example.evil")],
            "ann",
            Err(421),
        ),
        (
            "foreign page",
            &[("origin", "https://evil.example")],
            "ann",
            Err(403),
        ),
        ("unknown token", &[], "eve", Err(401)),
        ("token of an Envoy", &[], "edge", Err(403)),
    ] {
        let found = sign_in(&fixture, headers, token(who)).await;
        let found = found.map(|it| it.set_cookie.split_once("; ").unwrap().1.to_owned());
        assert_eq!(found, expected.map(str::to_owned), "{name}");
    }
}

#[tokio::test]
async fn session_follows_the_access_file() {
    let fixture = fixture().await;
    let ann = sign_in(&fixture, &[], token("ann")).await.unwrap();
    for (members, expected) in [
        (vec![member("ann", Role::Viewer, &["*"])], 403),
        (vec![], 401),
    ] {
        fixture.app.access.replace(AccessRules {
            members,
            ..AccessRules::default()
        });
        assert_eq!(
            status(&fixture, "POST /v1/services/shop/commands", &ann.proof()).await,
            expected
        );
    }
}

#[tokio::test]
async fn session_ends_with_its_lifetime() {
    let mut fixture = fixture().await;
    Arc::get_mut(&mut fixture.app.sign_in).unwrap().lifetime = Millis::ZERO;
    let ann = sign_in(&fixture, &[], token("ann")).await.unwrap();
    assert_eq!(status(&fixture, "GET /v1/fleet", &ann.proof()).await, 401);
}

#[tokio::test]
async fn sign_out_ends_the_session_and_its_stream() {
    let fixture = fixture().await;
    let ann = sign_in(&fixture, &[], token("ann")).await.unwrap();
    let stream = send(&fixture, "GET /v1/events", &ann.proof(), Value::Null).await;
    assert_eq!(stream.status(), StatusCode::OK);
    assert_eq!(
        status(&fixture, "DELETE /v1/session", &ann.proof()).await,
        200
    );
    assert_eq!(status(&fixture, "GET /v1/fleet", &ann.proof()).await, 401);
    timeout(SOON, read(stream)).await.expect("an end");
}

#[tokio::test]
async fn link_signs_in_once_and_makes_no_other() {
    let fixture = fixture().await;
    let link = read_json(
        fixture
            .ask("ann", "POST", "/v1/session/link", &json!({}))
            .await,
    )
    .await;
    let link = json!({ "link": link["url"].as_str().unwrap().strip_prefix("/#link=") });
    let ann = sign_in(&fixture, &[], link.clone()).await.unwrap();
    assert_eq!(sign_in(&fixture, &[], link).await.err(), Some(401));
    assert_eq!(
        status(&fixture, "POST /v1/session/link", &ann.proof()).await,
        400
    );
}

#[tokio::test]
async fn page_cannot_be_framed_and_answers_are_not_cached() {
    let fixture = Fixture::with_policy();
    let page = fixture.get("/").await;
    let policy = page.headers()[header::CONTENT_SECURITY_POLICY]
        .to_str()
        .unwrap();
    assert!(
        policy.starts_with("default-src 'self';") && policy.contains("frame-ancestors 'none'"),
        "{policy}"
    );
    assert_eq!(
        fixture.get("/v1/fleet").await.headers()[header::CACHE_CONTROL],
        "no-store"
    );
}

#[tokio::test]
async fn large_sign_in_is_refused() {
    let large = token(&"a".repeat(20_000));
    assert_eq!(sign_in(&fixture().await, &[], large).await.err(), Some(413));
}
