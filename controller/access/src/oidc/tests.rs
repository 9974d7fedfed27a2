//! Forged and foreign JWTs. The browser tests sign in at a real provider, which signs with RS256.

use ombre_release::duration::Moment;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

use super::*;
use crate::identity::OidcUser;

mod providers;
mod sign_in;

const ISSUER: &str = "https://id.example";

fn settings() -> OidcSettings {
    let settings = json!({ "issuer": ISSUER, "client_id": "ombre", "groups": [
        { "group": "staff", "role": "viewer", "services": ["*"] },
        { "group": "shop", "role": "operator", "services": ["shop"] },
        { "group": "pay", "role": "operator", "services": ["pay"] },
    ] });
    serde_json::from_value(settings).unwrap()
}

fn key() -> EcdsaKeyPair {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &random).unwrap()
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// A good JWT with these claims changed.
fn sign(key: &EcdsaKeyPair, header: &Value, changed: &Value) -> String {
    let mut claims = json!({ "iss": ISSUER, "aud": "ombre", "sub": "7", "email": "ann@example", "exp": 1001, "nonce": "n", "groups": [] });
    claims
        .as_object_mut()
        .unwrap()
        .extend(changed.as_object().unwrap().clone());
    let signed = [header, &claims]
        .map(|part| encode(part.to_string()))
        .join(".");
    let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
    format!("{signed}.{}", encode(signature))
}

fn public(key: &EcdsaKeyPair) -> Value {
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    json!({ "kid": "k", "kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y) })
}

/// The user that signs in with this token.
fn user(key: &EcdsaKeyPair, token: &str, settings: &OidcSettings) -> Result<OidcUser, OidcError> {
    let keys = [serde_json::from_value(public(key)).unwrap()];
    let claims = Jwt::parse(token)?.verify(&keys, ISSUER, &["ombre"])?;
    claims.check_sign_in("ombre", "n")?;
    claims.expiry(Moment::from_unix_millis(1_000_000))?;
    claims.user(settings)
}

/// The user's name, or why there is none.
fn check(key: &EcdsaKeyPair, token: &str) -> String {
    match user(key, token, &settings()) {
        Ok(user) => user.name,
        Err(OidcError::Invalid(problem)) => problem.to_owned(),
        Err(other) => panic!("{other:?}"),
    }
}

#[test]
fn only_verified_claims_give_groups() {
    let (key, header) = (key(), json!({ "alg": "ES256", "kid": "k" }));
    let (unverified, absent) = ("has not verified", "has no claim");
    for (claim, changed, expected) in [
        ("email", json!({ "email_verified": true }), "[ann@example]"),
        ("email", json!({ "xms_edov": "1" }), "[ann@example]"),
        ("email", json!({}), "[ann@example]"),
        ("email", json!({ "email_verified": false }), unverified),
        ("email", json!({ "email_verified": "false" }), unverified),
        ("email", json!({ "xms_edov": false }), unverified),
        (
            "https://id.example/email",
            json!({ "https://id.example/email": "bob@example", "email_verified": false }),
            unverified,
        ),
        (
            "upn",
            json!({ "upn": "Ann@example", "email_verified": false }),
            unverified,
        ),
        (
            "phone_number",
            json!({ "phone_number": "1", "phone_number_verified": false }),
            unverified,
        ),
        (
            "groups",
            json!({ "groups": ["shop"], "email_verified": false }),
            "[shop]",
        ),
        (
            "realm_access.roles",
            json!({ "realm_access": { "roles": ["a", "b"] } }),
            "[a b]",
        ),
        (
            "access.my.app.roles",
            json!({ "access": { "my.app": { "roles": "a" } } }),
            "[a]",
        ),
        (
            "a.b",
            json!({ "a.b": "whole", "a": { "b": "path" } }),
            "[whole]",
        ),
        ("roles", json!({}), absent),
        (
            "groups",
            json!({ "groups": null, "_claim_names": { "groups": "src1" } }),
            "too many groups",
        ),
        (
            "groups",
            json!({ "groups": null, "hasgroups": true }),
            "too many groups",
        ),
    ] {
        let settings = OidcSettings {
            groups_claim: Some(claim.to_owned()),
            ..settings()
        };
        let found = user(&key, &sign(&key, &header, &changed), &settings);
        let found = found.map_or_else(
            |error| error.to_string(),
            |it| format!("[{}]", it.groups.join(" ")),
        );
        assert!(found.contains(expected), "{claim} {changed}: {found}");
    }
}

#[test]
fn claims_must_be_as_expected() {
    let (key, header) = (key(), json!({ "alg": "ES256", "kid": "k" }));
    for (changed, expected) in [
        (json!({}), "ann@example"),
        (json!({ "aud": ["other", "ombre"] }), "ann@example"),
        (json!({ "nbf": 1060 }), "ann@example"),
        (json!({ "email_verified": false }), "7"),
        (json!({ "xms_edov": false }), "7"),
        (json!({ "email": "ann for bob" }), "7"),
        (json!({ "email": null, "sub": "a\nb" }), "it names no user"),
        (
            json!({ "iss": "https://evil" }),
            "the issuer does not match",
        ),
        (json!({ "aud": "other" }), "the audience does not match"),
        (json!({ "aud": null }), "the audience does not match"),
        (json!({ "azp": "other" }), "it belongs to another sign-in"),
        (json!({ "nonce": null }), "it belongs to another sign-in"),
        (json!({ "nbf": 1061 }), "it is not valid yet"),
        (json!({ "exp": 1000 }), "it has expired"),
        (json!({ "exp": null }), "it has expired"),
    ] {
        assert_eq!(
            check(&key, &sign(&key, &header, &changed)),
            expected,
            "{changed}"
        );
    }
}

#[test]
fn only_a_key_of_the_provider_signs() {
    let (own, other) = (key(), key());
    for (name, signer, header, expected) in [
        ("no key id", &own, json!({ "alg": "ES256" }), "ann@"),
        ("other key", &other, json!({ "alg": "ES256" }), "no key"),
        (
            "other id",
            &own,
            json!({ "alg": "ES256", "kid": "x" }),
            "no key",
        ),
        (
            "no algorithm",
            &own,
            json!({ "alg": "none" }),
            "it cannot be read",
        ),
        ("shared secret", &own, json!({ "alg": "HS256" }), "no key"),
        (
            "extension",
            &own,
            json!({ "alg": "ES256", "crit": ["b64"] }),
            "it cannot be read",
        ),
    ] {
        let found = check(&own, &sign(signer, &header, &json!({})));
        assert!(found.starts_with(expected), "{name}: {found}");
    }
    assert_eq!(check(&own, "a.b.c.d"), "it cannot be read");
}

#[test]
fn weaker_group_adds_no_services_to_a_role() {
    for (issuer, groups, expected) in [
        (ISSUER, "staff", Some("viewer `*`")),
        (ISSUER, "staff shop", Some("operator `shop`")),
        (ISSUER, "shop pay", Some("operator `shop`, `pay`")),
        (ISSUER, "guests", None),
        ("https://earlier.example", "staff", None),
    ] {
        let user = OidcUser {
            issuer: issuer.to_owned(),
            name: "ann".to_owned(),
            groups: groups.split(' ').map(str::to_owned).collect(),
        };
        let found = settings()
            .principal(&user)
            .map(|it| format!("{} {}", it.role, it.services));
        assert_eq!(found.as_deref(), expected, "{issuer} {groups}");
    }
}

#[tokio::test]
async fn unknown_keys_cause_one_fetch() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let answer = json!({ "issuer": issuer, "authorization_endpoint": issuer, "token_endpoint": issuer, "jwks_uri": issuer, "keys": [] });
    let router = axum::Router::new().fallback(axum::Json(answer));
    tokio::spawn(axum::serve(listener, router).into_future());
    let client = OidcClient::new(&Clients::new(None).unwrap()).unwrap();
    let (first, second) = tokio::join!(
        client.provider(&issuer, Some("a")),
        client.provider(&issuer, Some("b"))
    );
    assert!(Arc::ptr_eq(&first.unwrap(), &second.unwrap()));
    let other = client.provider(&format!("{issuer}/other"), None).await;
    assert!(other.is_err_and(|error| error.to_string().contains("it reports the issuer")));
}
