//! Who may ask what: every route as every role, and what principals of some services see.

use ombre_access::rules::{AccessRules, Member};
use ombre_access::token::TokenHash;
use ombre_access::{Principal, Role, ServicePatterns};
use ombre_tests::reference;
use strum::VariantArray;

use super::*;
use crate::api::routes::{self, Routes};

/// A client without a token or a certificate.
const NO_PROOF: &str = "no proof";

/// A principal of these services with the token `ombre_<name>`.
pub(super) fn member(name: &str, role: Role, services: &[&str]) -> Member {
    let services = services.iter().map(|&pattern| pattern.to_owned());
    let principal = Principal {
        name: name.to_owned(),
        role,
        services: ServicePatterns::new(services.collect()),
    };
    Member {
        principal: Arc::new(principal),
        tokens: vec![TokenHash::of(format!("ombre_{name}").as_bytes())],
        certificate: None,
    }
}

impl Fixture {
    pub(super) fn with_members(mut self, members: Vec<Member>) -> Self {
        self.app.loopback = false;
        self.app.access = Arc::new(Access::new(AccessRules {
            open_metrics: true,
            open_readiness: true,
            members,
            ..AccessRules::default()
        }));
        self
    }

    /// Asks over TCP, with the token of this principal unless it is [`NO_PROOF`].
    pub(super) async fn ask(
        &self,
        name: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Response<Body> {
        let answer = router(self.app.clone()).oneshot(request_of(name, method, path, body));
        timeout(SOON, answer).await.expect("an answer").unwrap()
    }
}

fn request_of(name: &str, method: &str, path: &str, body: &Value) -> Request<Body> {
    let mut request = Request::builder().method(method).uri(path);
    if name != NO_PROOF {
        request = request.header(header::AUTHORIZATION, format!("Bearer ombre_{name}"));
    }
    let request = request.header(header::CONTENT_TYPE, "application/json");
    request.body(Body::from(body.to_string())).unwrap()
}

const INTRODUCTION: &str = "`GET /v1/openapi.json` describes the parameters and bodies of every route. \
    An error is a problem document (RFC 9457) with a `code` for programs, such as `no_policy` or `already_done`, and a `detail` for people. \
    [Access control](../operating/access-control.md) explains the roles, and how to require a token for `/metrics` and `/readyz`.\n\n";

#[tokio::test]
async fn every_route_is_open_to_the_documented_roles() {
    let roles: Vec<&str> = Role::VARIANTS.iter().map(|role| (*role).into()).collect();
    let members = Role::VARIANTS.iter().zip(&roles);
    let members = members.map(|(role, name)| member(name, *role, &["*"]));
    let mut fixture = Fixture::with_policy().with_members(members.collect());
    fixture.app.patience = Duration::from_millis(1);
    let answer = fixture.ask("admin", "GET", "/v1/openapi.json", &Value::Null);
    let document = read_json(answer.await).await;
    let router = router(fixture.app.clone());
    let mut page = INTRODUCTION.to_owned() + &reference::head(&["Route", "Description", "Roles"]);
    for (path, operations) in document["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            let method = method.to_uppercase();
            let target = path
                .replace("{kind}", "policy")
                .replace("{service}", "shop");
            let mut allowed = Vec::new();
            for name in [NO_PROOF].iter().chain(&roles) {
                let request = request_of(name, &method, &target, &json!({}));
                let answer = timeout(SOON, router.clone().oneshot(request));
                let answer = answer.await.expect("an answer").unwrap();
                match answer.status() {
                    StatusCode::UNAUTHORIZED => {
                        assert_eq!(*name, NO_PROOF, "{method} {path}");
                        assert_eq!(answer.headers()[header::WWW_AUTHENTICATE], "Bearer");
                    }
                    StatusCode::FORBIDDEN => {
                        let error = read_json(answer).await;
                        let detail = error["detail"].as_str().unwrap();
                        assert!(detail.contains("this requires the role `"), "{detail}");
                    }
                    _ => allowed.push((*name).to_owned()),
                }
            }
            let can_be_closed = ["/metrics", "/readyz"].contains(&path.as_str());
            let is_open = allowed[0] == NO_PROOF && !can_be_closed;
            assert_eq!(
                operation["security"] == json!([]),
                is_open,
                "{method} {path}"
            );
            assert!(
                is_open || operation["responses"]["401"].is_object(),
                "{method} {path}"
            );
            let roles = match allowed[0] == NO_PROOF {
                true => "no token needed".to_owned(),
                false => allowed.join(", "),
            };
            let (_, success) = operation["responses"]
                .as_object()
                .unwrap()
                .iter()
                .find(|(status, _)| status.starts_with('2'))
                .unwrap();
            page += &reference::row(&[
                &format!("`{method} {path}`"),
                success["description"].as_str().unwrap(),
                &roles,
            ]);
        }
    }
    reference::check("api.md", "API reference", &page).unwrap();
}

#[tokio::test]
async fn route_without_a_permission_is_not_served() {
    let fixture = Fixture::with_policy();
    let Routes {
        router,
        of_leader,
        permissions,
    } = routes::all();
    let hidden = axum::routing::get(async || "hidden");
    let routes = Routes {
        router: router.route("/v1/hidden", hidden),
        of_leader,
        permissions,
    };
    let router = with_layers(routes, fixture.app.clone());
    let router = router.layer(Extension(Peer::AdminSocket { uid: 0 }));
    for (path, expected) in [
        ("/v1/status", StatusCode::OK),
        ("/v1/hidden", StatusCode::NOT_FOUND),
    ] {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let answer = router.clone().oneshot(request).await.unwrap();
        assert_eq!(answer.status(), expected, "{path}");
    }
}

#[tokio::test]
async fn principal_sees_and_moves_only_its_services() {
    let members = vec![
        member("shop", Role::Operator, &["sh*"]),
        member("pay", Role::Operator, &["pay", "shopping"]),
        member("all", Role::Operator, &["*"]),
    ];
    let fixture = Fixture::releasing().await.with_members(members);
    let none = Value::Null;
    let pause = json!({ "command": "pause", "reason": "because" });
    let disabled = json!({ "reason": "because",
        "services": { "shop": { "disabled_routes": { "shop": true } } } });
    let explained = json!({ "url": "/shop" });
    let (ok, forbidden) = (StatusCode::OK, StatusCode::FORBIDDEN);
    for (method, path, body, shop, pay) in [
        ("GET", "/v1/services/shop", &none, ok, forbidden),
        ("GET", "/v1/services/shop/sync-log", &none, ok, forbidden),
        ("POST", "/v1/services/shop/commands", &pause, ok, forbidden),
        ("GET", "/v1/services/shop/series", &none, ok, forbidden),
        ("PATCH", "/v1/overrides", &disabled, ok, forbidden),
        ("POST", "/v1/explain", &explained, ok, forbidden),
        ("GET", "/v1/history?service=shop", &none, ok, forbidden),
        (
            "GET",
            "/v1/history/releases?service=shop",
            &none,
            ok,
            forbidden,
        ),
        ("GET", "/v1/policy", &none, forbidden, forbidden),
        ("GET", "/v1/clusters", &none, forbidden, forbidden),
        (
            "GET",
            "/v1/events?recording=true",
            &none,
            forbidden,
            forbidden,
        ),
    ] {
        for (name, expected) in [("shop", shop), ("pay", pay), ("all", ok)] {
            let answer = fixture.ask(name, method, path, body).await;
            assert_eq!(answer.status(), expected, "{name}: {method} {path}");
        }
    }
    for path in [
        "/v1/services/sh%6fp",
        "/v1/services/shop%0Aforged",
        "/v1/services/",
    ] {
        let answer = fixture.ask("all", "GET", path, &none).await;
        assert_eq!(answer.status(), StatusCode::NOT_FOUND, "{path}");
    }
    for (path, list) in [
        ("/v1/services", "/services"),
        ("/v1/fleet", "/releases"),
        ("/v1/history", "/entries"),
        ("/v1/history/releases", "/releases"),
        ("/v1/overrides", "/overrides"),
        ("/v1/decisions", "/decisions/services"),
        ("/v1/status", "/policy/services"),
    ] {
        for (name, sees) in [("shop", true), ("pay", false), ("all", true)] {
            let answer = read_json(fixture.ask(name, "GET", path, &none).await).await;
            let list = answer.pointer(list).unwrap_or_else(|| panic!("{answer}"));
            let is_empty = list.as_array().map_or_else(
                || list.as_object().unwrap().is_empty(),
                |list| list.is_empty(),
            );
            assert_eq!(!is_empty, sees, "{name}: {path}: {answer}");
            let text = answer.to_string();
            assert!(sees || !text.contains("\"shop\""), "{name}: {path}: {text}");
        }
    }
}

#[tokio::test]
async fn preview_shows_a_principal_only_its_services() {
    let members = vec![
        member("pay", Role::Viewer, &["pay"]),
        member("all", Role::Viewer, &["*"]),
    ];
    let fixture = Fixture::releasing().await.with_members(members);
    let clusters =
        "apiVersion: ombre/v1\nclusters: [{ name: pay, endpoints: [\"10.0.0.1:80\"] }]\n";
    let files = json!({ "files": [{ "name": "policy.yaml", "text": clusters }] });
    for (name, sees) in [("pay", false), ("all", true)] {
        let answer = fixture.ask(name, "POST", "/v1/policy/preview", &files);
        let answer = read_json(answer.await).await;
        let preview = &answer["preview"];
        assert_eq!(preview["changes"], sees, "{name}: {answer}");
        for list in ["services", "other"] {
            let list = preview[list].as_array().expect("a list");
            assert_eq!(!list.is_empty(), sees, "{name}: {answer}");
        }
    }
}

#[tokio::test]
async fn actor_is_the_principal_and_texts_are_one_line() {
    let members = vec![member("ann", Role::Operator, &["*"])];
    let fixture = Fixture::releasing().await.with_members(members);
    let path = "/v1/services/shop/commands";
    for (name, command, expected) in [
        ("nothing", json!({ "reason": "it fails" }), Ok("ann")),
        (
            "a person",
            json!({ "reason": "it fails", "actor": "bob" }),
            Ok("ann for bob"),
        ),
        (
            "line break",
            json!({ "reason": "a\n2026 forged" }),
            Err("`reason` must be one line"),
        ),
        (
            "escape sequence",
            json!({ "reason": "a\u{1b}[2J" }),
            Err("`reason` must be one line"),
        ),
        (
            "eight-bit escape",
            json!({ "reason": "a\u{9b}2J" }),
            Err("`reason` must be one line"),
        ),
        (
            "actor",
            json!({ "reason": "a", "actor": "b\rc" }),
            Err("`actor` must be one line"),
        ),
        (
            "reversed text",
            json!({ "reason": "a", "actor": "b\u{202e}c" }),
            Err("`actor` must"),
        ),
        (
            "empty actor",
            json!({ "reason": "a", "actor": " " }),
            Err("`actor` must have"),
        ),
    ] {
        let mut body = command.clone();
        body["command"] = json!("pause");
        let answer = fixture.ask("ann", "POST", path, &body).await;
        let status = answer.status();
        let answer = read_json(answer).await;
        match expected {
            Ok(actor) => {
                assert_eq!(status, StatusCode::OK, "{name}: {answer}");
                let history = fixture.ask("ann", "GET", "/v1/history?limit=1", &Value::Null);
                let newest = read_json(history.await).await;
                assert_eq!(newest["entries"][0]["actor"], actor, "{name}");
            }
            Err(expected) => {
                assert_eq!(status, StatusCode::BAD_REQUEST, "{name}: {answer}");
                let detail = answer["detail"].as_str().unwrap();
                assert!(detail.starts_with(expected), "{name}: {detail}");
            }
        }
    }
}

#[tokio::test]
async fn event_stream_ends_with_the_access_of_its_client() {
    let rules = |members: Vec<Member>| AccessRules {
        members,
        ..AccessRules::default()
    };
    let (ann, bob) = (
        member("ann", Role::Viewer, &["*"]),
        member("bob", Role::Viewer, &["*"]),
    );
    let fixture = Fixture::new(SOON).with_members(vec![ann, bob.clone()]);
    let mut streams = Vec::new();
    for name in ["ann", "bob"] {
        let answer = fixture.ask(name, "GET", "/v1/events", &Value::Null).await;
        assert_eq!(answer.status(), StatusCode::OK);
        streams.push(answer.into_body());
    }
    fixture.app.access.replace(rules(vec![bob]));
    let ended = read(Response::new(streams.remove(0)));
    assert_eq!(timeout(SOON, ended).await.expect("an end"), "");
    assert_eq!(fixture.app.releases.events.subscribers(), 1, "bob's stays");
}
