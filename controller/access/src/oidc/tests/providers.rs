//! Issuers as GitHub and Kubernetes describe theirs, and token endpoints that refuse.

use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use ombre_runtime::testing::log::Log;

use super::*;
use crate::{Access, raw};

/// An issuer on the loopback.
pub(super) struct Issuer {
    pub(super) url: String,
    key: EcdsaKeyPair,
}

impl Issuer {
    /// `more` gives further fields of its discovery document.
    pub(super) async fn start(more: impl Fn(&str) -> Value, router: Router) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, key) = (format!("http://{}", listener.local_addr().unwrap()), key());
        let mut document = more(&url);
        (document["issuer"], document["jwks_uri"]) = (json!(url), json!(format!("{url}/keys")));
        let mut own = public(&key);
        own["n"] = Value::Null;
        let keys = json!({ "keys": [{ "kty": "RSA", "crv": null, "e": 65537 }, "odd", own] });
        let router = router
            .route("/.well-known/openid-configuration", get(Json(document)))
            .route("/keys", get(Json(keys)));
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { url, key }
    }

    pub(super) fn token(&self, mut claims: Value) -> String {
        let fields = claims.as_object_mut().unwrap();
        fields.entry("iss").or_insert(json!(self.url));
        fields
            .entry("exp")
            .or_insert(json!(wall().unix_millis() / 1000 + 600));
        sign(&self.key, &json!({ "alg": "ES256", "kid": "k" }), &claims)
    }
}

pub(super) fn client() -> OidcClient {
    OidcClient::new(&Clients::new(None).unwrap()).unwrap()
}

pub(super) const FLOW: CodeFlow<'static> = CodeFlow {
    redirect_uri: "https://ombre.example",
    verifier: "v",
};

#[tokio::test]
async fn bearer_token_needs_no_endpoints_for_signing_in() {
    for more in [
        json!({}),
        json!({ "authorization_endpoint": "urn:kubernetes:programmatic_authorization" }),
    ] {
        let issuer = Issuer::start(|_| more.clone(), Router::new()).await;
        let (client, settings) = (
            client(),
            OidcSettings {
                issuer: issuer.url.clone(),
                ..settings()
            },
        );
        client
            .verify(&settings, &issuer.token(json!({})))
            .await
            .unwrap();
        let error = client.authorization_url(&settings, FLOW).await.unwrap_err();
        assert!(error.to_string().contains("only issues tokens"), "{error}");
    }
}

#[tokio::test]
async fn workload_needs_a_rule_of_its_own_issuer() {
    let start = || Issuer::start(|_| json!({}), Router::new());
    let (github, cluster, stranger) = (start().await, start().await, start().await);
    let dir = tempfile::tempdir().unwrap();
    let (file, keys) = (dir.path().join("access.yaml"), dir.path().join("keys.json"));
    std::fs::write(
        &keys,
        json!({ "keys": [public(&stranger.key)] }).to_string(),
    )
    .unwrap();
    let rule = |name: &str, issuer: &str, rest: &str| {
        format!(
            "\n  - {{ name: {name}, role: operator, services: [shop], jwt: {{ issuer: '{issuer}', {rest} }} }}"
        )
    };
    let rules = [
        rule(
            "main",
            &github.url,
            "audience: ombre, repository: acme/shop, claims: { ref: refs/heads/main }",
        ),
        rule("blog", &github.url, "audience: blog, repository: acme/blog"),
        rule(
            "pod",
            &cluster.url,
            "audience: ombre, service_account: ci/deploy",
        ),
        rule(
            "private",
            "kubernetes",
            &format!(
                "audience: ombre, service_account: ci/deploy, keys_file: {}",
                keys.display()
            ),
        ),
    ];
    std::fs::write(
        &file,
        format!("apiVersion: ombre/v1\nprincipals:{}", rules.concat()),
    )
    .unwrap();
    let (access, client) = (Access::new(raw::load(&file).unwrap()), client());
    let (account, no_rule) = ("system:serviceaccount:ci:deploy", "no `jwt` rule");
    let shop =
        |branch: &str| json!({ "repository": "acme/shop", "ref": format!("refs/heads/{branch}") });
    for (signer, claims, expected) in [
        (&github, shop("main"), "main"),
        (&github, shop("other"), no_rule),
        (
            &github,
            json!({ "repository": "acme/blog", "aud": "blog" }),
            "blog",
        ),
        (&github, json!({ "repository": "acme/blog" }), no_rule),
        (
            &github,
            json!({ "repository": "acme/blog", "aud": "cloud" }),
            "this JWT is not valid: the audience does not match",
        ),
        (
            &github,
            json!({ "repository": "acme/blog", "aud": "blog", "exp": 1 }),
            "this JWT is not valid: it has expired",
        ),
        (&github, json!({ "sub": account }), no_rule),
        (
            &github,
            json!({ "sub": account, "iss": cluster.url }),
            "this JWT is not valid: no key",
        ),
        (
            &cluster,
            json!({ "sub": account, "aud": ["api", "ombre"] }),
            "pod",
        ),
        (&cluster, shop("main"), no_rule),
        (&stranger, shop("main"), "unknown issuer"),
        (
            &stranger,
            json!({ "sub": account, "iss": "kubernetes" }),
            "private",
        ),
    ] {
        let found = match client
            .verify_workload(&access.workloads(), &signer.token(claims.clone()))
            .await
        {
            Ok(Some(proven)) => access
                .principal_of(&proven.identity)
                .map_or_else(|error| error.to_string(), |it| it.name.clone()),
            Ok(None) => "unknown issuer".to_owned(),
            Err(error) => error.to_string(),
        };
        assert!(found.starts_with(expected), "{claims}: {found}");
    }
}

#[tokio::test]
async fn token_endpoint_gets_the_secret_as_it_asks_and_is_understood() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "sesame").unwrap();
    let (basic, form) = ("client_secret_basic", "client_secret_post");
    for (methods, status, error, expected) in [
        (
            json!(null),
            400,
            "invalid_grant",
            "rejected the authorization code",
        ),
        (
            json!([form, basic]),
            401,
            "invalid_client",
            "whether the secret has expired",
        ),
        (json!([form]), 429, "slow_down", "429 Too Many Requests"),
    ] {
        let wants_form = methods == json!([form]);
        let endpoint = post(async move |headers: HeaderMap, body: String| {
            assert_eq!(body.contains("client_secret=sesame"), wants_form);
            assert_eq!(headers.contains_key("authorization"), !wants_form);
            (
                StatusCode::from_u16(status).unwrap(),
                Json(json!({ "error": error, "error_description": "see ticket 7" })),
            )
        });
        let more = |url: &str| json!({ "authorization_endpoint": url, "token_endpoint": url, "token_endpoint_auth_methods_supported": methods });
        let issuer = Issuer::start(more, Router::new().route("/", endpoint)).await;
        let settings = OidcSettings {
            issuer: issuer.url,
            client_secret_file: Some(secret.clone()),
            ..settings()
        };
        let log = Log::capture();
        let found = client().redeem(&settings, FLOW, "code").await.unwrap_err();
        assert!(found.to_string().contains(expected), "{error}: {found}");
        let logged = format!(r#"error="{error}" description="see ticket 7""#);
        assert!(log.text().contains(&logged), "{}", log.text());
    }
}
