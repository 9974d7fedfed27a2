//! Whole sign-ins at a provider that takes one credential, and may keep the groups for `userinfo`, as Okta does.

use std::sync::OnceLock;

use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};

use super::providers::{FLOW, Issuer, client};
use super::*;

/// `ombre:sesame`.
const BASIC: &str = "Basic b21icmU6c2VzYW1l";

/// How the provider is set up, and what it says of the user.
struct StrictProvider {
    /// The client's `token_endpoint_auth_method`.
    method: &'static str,
    groups_claim: &'static str,
    id_token: Value,
    /// Its status and its body.
    userinfo: Option<(u16, String)>,
}

impl StrictProvider {
    fn with_groups_in_the_id_token() -> Self {
        Self {
            method: "client_secret_basic",
            groups_claim: "groups",
            id_token: json!({ "groups": ["shop"] }),
            userinfo: Some((500, String::new())),
        }
    }

    fn with_userinfo(status: u16, body: &impl ToString) -> Self {
        Self {
            id_token: json!({ "groups": null, "email": null }),
            userinfo: Some((status, body.to_string())),
            ..Self::with_groups_in_the_id_token()
        }
    }

    fn router(&self, id_token: Arc<OnceLock<String>>) -> Router {
        let expected = match self.method {
            "client_secret_basic" => (Some(BASIC), ""),
            "client_secret_post" => (None, "client_id=ombre&client_secret=sesame"),
            _ => (None, "client_id=ombre"),
        };
        let token = async move |headers: HeaderMap, body: String| {
            let header = headers.get("authorization").map(|it| it.to_str().unwrap());
            let fields = body.split('&').filter(|it| it.starts_with("client_"));
            if (header, Vec::from_iter(fields).join("&").as_str()) != expected {
                return Err((StatusCode::BAD_REQUEST, r#"{"error":"invalid_request"}"#));
            }
            Ok(Json(
                json!({ "id_token": id_token.get(), "access_token": "opaque" }),
            ))
        };
        let (status, body) = self.userinfo.clone().unwrap_or_default();
        let userinfo = async move |headers: HeaderMap| {
            assert_eq!(headers["authorization"], "Bearer opaque");
            (StatusCode::from_u16(status).unwrap(), body)
        };
        Router::new()
            .route("/token", post(token))
            .route("/userinfo", get(userinfo))
    }

    /// The user's name and groups, or the error.
    async fn sign_in(mut self) -> String {
        let document = |url: &str| {
            json!({
                "authorization_endpoint": url,
                "token_endpoint": format!("{url}/token"),
                "token_endpoint_auth_methods_supported": [self.method],
                "userinfo_endpoint": self.userinfo.as_ref().map(|_| format!("{url}/userinfo")),
            })
        };
        let id_token = Arc::new(OnceLock::new());
        let issuer = Issuer::start(document, self.router(Arc::clone(&id_token))).await;
        self.id_token["nonce"] = json!(FLOW.digest("nonce"));
        id_token.set(issuer.token(self.id_token)).unwrap();

        let secret = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&secret, "sesame").unwrap();
        let settings = OidcSettings {
            issuer: issuer.url,
            client_secret_file: (self.method != "none").then(|| secret.path().to_owned()),
            groups_claim: Some(self.groups_claim.to_owned()),
            ..settings()
        };
        match client()
            .redeem(&settings, FLOW, "code")
            .await
            .map(|it| it.identity)
        {
            Ok(Identity::User(user)) => format!("{} in {}", user.name, user.groups.join(" ")),
            Ok(other) => panic!("{other:?}"),
            Err(error) => error.to_string(),
        }
    }
}

#[tokio::test]
async fn token_request_has_exactly_one_credential() {
    for method in ["client_secret_basic", "client_secret_post", "none"] {
        let provider = StrictProvider {
            method,
            ..StrictProvider::with_groups_in_the_id_token()
        };
        assert_eq!(provider.sign_in().await, "ann@example in shop", "{method}");
    }
}

#[tokio::test]
async fn userinfo_gives_the_groups_that_the_id_token_lacks() {
    let (unverified, other_user) = ("has not verified", "`sub` differs");
    for (groups_claim, userinfo, expected) in [
        (
            "groups",
            json!({ "sub": "7", "groups": ["a", "b"] }),
            "7 in a b",
        ),
        (
            "groups",
            json!({ "sub": "7", "groups": "a", "email": "bo@example" }),
            "bo@example in a",
        ),
        (
            "realm.roles",
            json!({ "sub": "7", "realm": { "roles": ["a"] } }),
            "7 in a",
        ),
        ("groups", json!({ "sub": "7" }), "has no claim `groups`"),
        ("groups", json!({ "sub": "8", "groups": ["a"] }), other_user),
        ("groups", json!({ "groups": ["a"] }), other_user),
        (
            "email",
            json!({ "sub": "7", "email": "a@b", "email_verified": false }),
            unverified,
        ),
    ] {
        let provider = StrictProvider {
            groups_claim,
            ..StrictProvider::with_userinfo(200, &userinfo)
        };
        let found = provider.sign_in().await;
        assert!(found.contains(expected), "{userinfo}: {found}");
    }
}

#[tokio::test]
async fn userinfo_does_not_excuse_a_bad_id_token() {
    let userinfo = json!({ "sub": "7", "email": "a@b", "xms_edov": null, "exp": u32::MAX });
    for (claim, value, expected) in [
        ("exp", json!(1), "it has expired"),
        ("aud", json!("other"), "the audience does not match"),
        ("xms_edov", json!(false), "has not verified"),
    ] {
        let mut provider = StrictProvider::with_userinfo(200, &userinfo);
        (provider.groups_claim, provider.id_token[claim]) = ("email", value);
        let found = provider.sign_in().await;
        assert!(found.contains(expected), "{claim}: {found}");
    }
}

#[tokio::test]
async fn outage_of_userinfo_is_no_missing_claim() {
    let (outage, missing) = ("provider cannot be used", "has no claim `groups`");
    for (userinfo, expected) in [
        (None, missing),
        (Some((403, "")), missing),
        (Some((200, "a.signed.answer")), missing),
        (Some((429, "")), outage),
        (Some((503, "")), outage),
    ] {
        let provider = StrictProvider {
            userinfo: userinfo.map(|(status, body)| (status, body.to_owned())),
            ..StrictProvider::with_userinfo(200, &"")
        };
        let found = provider.sign_in().await;
        assert!(found.contains(expected), "{userinfo:?}: {found}");
    }
}
