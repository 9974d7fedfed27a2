//! Random filter chains, with the settings that routes have for them. The filters edit what the routes match on:
//! `x-beta`, the query parameter `debug` and the path.

use anyhow::Result;
use axum::Router;
use axum::http::{HeaderMap, StatusCode, Uri};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Value, json};
use sha2::Sha256;

use super::dice::Dice;

/// The cluster of [`authorization_server`].
pub(super) const AUTHORIZATION: &str = "gatekeeper";
/// Each value of this header, up to [`ROUNDS`], has its own token bucket in each rate-limited route.
pub(super) const ROUND: &str = "x-round";
const ROUNDS: u32 = 8;
const KEY: &[u8] = b"a key of thirty-two bytes, or so.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    GrpcWeb,
    Transcoder,
    Jwt,
    ExtAuthz,
    Lua,
    Mutation,
    /// Only clears the route cache, which Envoy's header mutation cannot do.
    Reroute,
    Rbac,
    RateLimit,
}

#[derive(Clone, Debug)]
pub(super) struct Filter {
    kind: Kind,
    pub(super) name: String,
    config: Value,
    /// Whether it can make Envoy select another route.
    pub(super) clears_route_cache: bool,
}

/// The filters before the router.
pub(super) fn chain(dice: &mut Dice) -> Vec<Filter> {
    use Kind::{ExtAuthz, GrpcWeb, Jwt, Lua, Mutation, RateLimit, Rbac, Reroute, Transcoder};
    let mut kinds = vec![
        GrpcWeb, Transcoder, Jwt, ExtAuthz, Lua, Lua, Mutation, Mutation, Reroute, Rbac, RateLimit,
    ];
    let mut filters = Vec::new();
    for number in 0..dice.pick(&[1, 2, 3, 4, 6]) {
        let kind = kinds.remove(dice.pick(&Vec::from_iter(0..kinds.len())));
        filters.push(Filter::new(kind, number, dice));
    }
    filters
}

impl Filter {
    fn new(kind: Kind, number: u32, dice: &mut Dice) -> Self {
        let clears = dice.one_in(2);
        let (config, clears_route_cache) = match kind {
            Kind::GrpcWeb | Kind::Rbac => (json!({}), false),
            Kind::RateLimit => (json!({ "stat_prefix": "limit" }), false),
            Kind::Transcoder => (
                json!({
                    "proto_descriptor_bin": BASE64_STANDARD.encode(descriptor()),
                    "services": ["hello.Greeter"],
                    "ignore_unknown_query_parameters": true,
                    "match_incoming_request_route": !clears,
                }),
                clears,
            ),
            Kind::Jwt => (
                jwt(dice.pick(&["x-beta", "x-tier", "x-user-id"]), clears),
                clears,
            ),
            Kind::ExtAuthz => (ext_authz(dice.pick(&["x-beta", "x-tier"]), clears), clears),
            Kind::Lua => {
                let body = dice.pick(&[
                    r#"call:headers():remove("x-beta")"#,
                    r#"call:headers():remove("x-staff")"#,
                    r#"if call:headers():get("x-staff") then call:headers():replace("x-beta", "1") end"#,
                    r#"if call:headers():get(":path") == "/old" then call:headers():replace(":path", "/api/v2/a") end"#,
                    r#"if call:headers():get("x-blocked") then call:respond({ [":status"] = "451" }, "no") end"#,
                ]);
                let mut config = lua(body);
                if !clears {
                    config["clear_route_cache"] = json!(false);
                }
                (config, clears)
            }
            Kind::Reroute => (lua("call:clearRouteCache()"), true),
            Kind::Mutation => {
                let debug = json!({ "append": { "record": { "key": "debug", "value": "1" } } });
                let mutations = dice.pick(&[
                    json!({ "request_mutations": [append("x-beta")] }),
                    json!({ "request_mutations": [{ "remove": "x-beta" }] }),
                    json!({ "request_mutations": [append("x-tier")] }),
                    json!({ "query_parameter_mutations": [debug] }),
                ]);
                (json!({ "mutations": mutations }), false)
            }
        };
        Self {
            kind,
            name: format!("{kind:?}_{number}").to_lowercase(),
            config,
            clears_route_cache,
        }
    }

    /// Its entry in `http_filters`.
    pub(super) fn entry(&self) -> Value {
        let message = match self.kind {
            Kind::GrpcWeb => "grpc_web.v3.GrpcWeb",
            Kind::Transcoder => "grpc_json_transcoder.v3.GrpcJsonTranscoder",
            Kind::Jwt => "jwt_authn.v3.JwtAuthentication",
            Kind::ExtAuthz => "ext_authz.v3.ExtAuthz",
            Kind::Lua | Kind::Reroute => "lua.v3.Lua",
            Kind::Mutation => "header_mutation.v3.HeaderMutation",
            Kind::Rbac => "rbac.v3.RBAC",
            Kind::RateLimit => "local_ratelimit.v3.LocalRateLimit",
        };
        json!({ "name": self.name, "typed_config": typed(message, self.config.clone()) })
    }

    /// What a route may have for it in `typed_per_filter_config`.
    pub(super) fn per_route(&self) -> Option<Value> {
        let staff = json!({ "permissions": [{ "any": true }], "principals": [{ "header": { "name": "x-staff", "present_match": true } }] });
        Some(match self.kind {
            Kind::Rbac => typed(
                "rbac.v3.RBACPerRoute",
                json!({ "rbac": { "rules": { "policies": { "staff": staff } } } }),
            ),
            Kind::Jwt => typed(
                "jwt_authn.v3.PerRouteConfig",
                json!({ "requirement_name": "signed_in" }),
            ),
            Kind::ExtAuthz => typed("ext_authz.v3.ExtAuthzPerRoute", json!({ "disabled": true })),
            Kind::Mutation => typed(
                "header_mutation.v3.HeaderMutationPerRoute",
                json!({ "mutations": { "request_mutations": [append("x-beta")] } }),
            ),
            Kind::RateLimit => typed("local_ratelimit.v3.LocalRateLimit", rate_limit()),
            Kind::GrpcWeb | Kind::Transcoder | Kind::Lua | Kind::Reroute => return None,
        })
    }

    pub(super) fn is(&self, kind: Kind) -> bool {
        self.kind == kind
    }
}

fn typed(message: &str, mut config: Value) -> Value {
    config["@type"] = json!(format!(
        "type.googleapis.com/envoy.extensions.filters.http.{message}"
    ));
    config
}

fn append(header: &str) -> Value {
    json!({ "append": { "header": { "key": header, "value": "yes" } } })
}

fn lua(body: &str) -> Value {
    let source = format!("function envoy_on_request(call) {body} end");
    json!({ "default_source_code": { "inline_string": source } })
}

pub(crate) fn jwt(header: &str, clears: bool) -> Value {
    let jwks = json!({ "keys": [{ "kty": "oct", "alg": "HS256", "k": BASE64_URL_SAFE_NO_PAD.encode(KEY) }] });
    let provider = json!({ "provider_name": "idp" });
    json!({
        "providers": { "idp": {
            "local_jwks": { "inline_string": jwks.to_string() },
            "claim_to_headers": [{ "header_name": header, "claim_name": "sub" }],
            "clear_route_cache": clears,
        } },
        "rules": [
            { "match": { "prefix": "/api/v1" }, "requires": provider },
            { "match": { "prefix": "/" }, "requires": { "allow_missing_or_failed": {} } },
        ],
        "requirement_map": { "signed_in": provider },
    })
}

/// An `authorization` header that the JWT filter accepts.
pub(crate) fn bearer(user: u32) -> Result<String> {
    let parts = [
        json!({ "alg": "HS256", "typ": "JWT" }),
        json!({ "sub": format!("user-{user}") }),
    ];
    let signed = parts
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = Hmac::<Sha256>::new_from_slice(KEY)?.chain_update(&signed);
    let signature = BASE64_URL_SAFE_NO_PAD.encode(signature.finalize().into_bytes());
    Ok(format!("Bearer {signed}.{signature}"))
}

fn ext_authz(header: &str, clears: bool) -> Value {
    json!({
        "clear_route_cache": clears,
        "allowed_headers": { "patterns": [{ "exact": "x-blocked" }] },
        "http_service": {
            "server_uri": { "uri": "http://127.0.0.1", "cluster": AUTHORIZATION, "timeout": "10s" },
            "authorization_response": { "allowed_upstream_headers": { "patterns": [{ "exact": header }] } },
        },
    })
}

/// Denies requests with `x-blocked`, and gives those for `/api` two headers.
pub(super) fn authorization_server() -> Router {
    Router::new().fallback(async |uri: Uri, headers: HeaderMap| {
        let status = if headers.contains_key("x-blocked") {
            StatusCode::FORBIDDEN
        } else {
            StatusCode::OK
        };
        let is_api = uri.path().starts_with("/api");
        (
            status,
            is_api.then_some([("x-beta", "yes"), ("x-tier", "gold")]),
            (),
        )
    })
}

/// Five requests in each round.
fn rate_limit() -> Value {
    let bucket = |tokens: u32| json!({ "max_tokens": tokens, "tokens_per_fill": 1, "fill_interval": "86400s" });
    let always = json!({ "runtime_key": "limit", "default_value": { "numerator": 100 } });
    let rounds = (1..=ROUNDS).map(|round| {
        json!({ "entries": [{ "key": "round", "value": round.to_string() }], "token_bucket": bucket(5) })
    });
    json!({
        "stat_prefix": "limit",
        "token_bucket": bucket(1_000_000),
        "filter_enabled": always,
        "filter_enforced": always,
        "rate_limits": [{ "actions": [{ "request_headers": { "header_name": ROUND, "descriptor_key": "round" } }] }],
        "descriptors": Vec::from_iter(rounds),
    })
}

/// The `FileDescriptorSet` of `service Greeter { rpc Say(Empty) returns (Empty) }`, with `GET /items` for `Say`.
pub(crate) fn descriptor() -> Vec<u8> {
    const GOOGLE_API_HTTP: u32 = 72_295_728;
    let field = |number: u32, content: &[u8]| {
        let mut bytes = Vec::new();
        prost::encoding::bytes::encode(number, &content.to_vec(), &mut bytes);
        bytes
    };
    let options = field(GOOGLE_API_HTTP, &field(2, b"/items"));
    let method = [
        field(1, b"Say"),
        field(2, b".hello.Empty"),
        field(3, b".hello.Empty"),
        field(4, &options),
    ];
    let service = [field(1, b"Greeter"), field(2, &method.concat())];
    let file = [
        field(1, b"hello.proto"),
        field(2, b"hello"),
        field(4, &field(1, b"Empty")),
        field(6, &service.concat()),
        field(12, b"proto3"),
    ];
    field(1, &file.concat())
}
