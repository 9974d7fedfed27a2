//! `/v1/session`: a browser signs in, learns who it is, and signs out.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use ombre_access::identity::{Identity, Proven};
use ombre_access::oidc::CodeFlow;
use ombre_access::token::TokenHash;
use ombre_access::{Permission, Principal};
use ombre_release::duration::Millis;
use ombre_runtime::audit::{AuditEntry, AuditOutcome};
use ombre_runtime::clock::wall;
use ombre_store::SessionKind;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use strum::IntoStaticStr;
use tokio::sync::Semaphore;
use utoipa::ToSchema;

use super::proof::{no_store, principal_of};
use super::session_secret::SessionSecret;
use crate::api::errors::{ApiError, Forbidden, Invalid, TooLarge, Unauthorized, Unavailable};
use crate::api::{App, body};

/// Anybody may send a sign-in. The longest codes of providers have a few KiB.
const LARGEST: usize = 16 << 10;
/// Sign-ins that the provider works on at a time.
static REDEEMING: Semaphore = Semaphore::const_new(8);

/// What a browser signs in with.
#[derive(Deserialize, ToSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[strum(serialize_all = "snake_case")]
pub(in crate::api) enum SignInRequest {
    /// A token of the access file, or the admin token.
    Token(String),
    /// The code of a one-time link.
    Link(String),
    /// The code of the OIDC provider, with what the flow began with.
    Oidc {
        code: String,
        verifier: String,
        redirect_uri: String,
    },
}

/// A new session.
#[derive(Serialize, ToSchema)]
struct SignedIn {
    /// Send it as the header `Ombre-Session-Key`, together with the cookie.
    key: String,
}

/// Who asks, and what it may do.
#[derive(Serialize, ToSchema)]
pub(in crate::api) struct SessionView {
    name: String,
    role: String,
    /// Whether it has its role for all services.
    all_services: bool,
    may_operate: bool,
    may_administer: bool,
}

/// `GET /v1/session`.
#[utoipa::path(get, path = "/v1/session", operation_id = "session", tag = "console",
    responses((status = 200, description = "returns the authenticated principal of this request", body = SessionView)))]
pub(in crate::api) async fn get(
    Extension(principal): Extension<Arc<Principal>>,
) -> Json<SessionView> {
    Json(SessionView {
        name: principal.name.clone(),
        role: principal.role.to_string(),
        all_services: principal.services.are_all(),
        may_operate: principal.may(Permission::Operate),
        may_administer: principal.may(Permission::Administer),
    })
}

/// `POST /v1/session`.
#[utoipa::path(post, path = "/v1/session", operation_id = "sign_in", tag = "console",
    request_body = SignInRequest,
    responses((status = 200, description = "signs in to the console and sets the session cookie", body = SignedIn), Invalid, Unauthorized, Forbidden, TooLarge, Unavailable))]
pub(in crate::api) async fn sign_in(
    State(app): State<App>,
    client: Option<Extension<ConnectInfo<SocketAddr>>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<impl IntoResponse, ApiError> {
    if body.as_ref().is_ok_and(|body| body.len() > LARGEST) {
        let detail = format!("the sign-in request exceeds {LARGEST} bytes");
        return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
    }
    // Not the parser's message, which would quote a token in the wrong place.
    let request = SignInRequest::deserialize(body::json::<Value>(body, "JSON")?);
    let request = request.map_err(|_| {
        ApiError::bad_request("the body must have one of `token`, `link` and `oidc`")
    })?;
    let by: &str = (&request).into();
    let begun = begin(&app, request).await;
    let address = client.map(|client| client.ip().to_canonical());
    app.audit.record(AuditEntry {
        principal: begun.as_ref().ok().map(|(it, _)| it.name.clone()),
        action: "sign in".to_owned(),
        service: None,
        detail: json!({ "by": by, "address": address }),
        outcome: match begun {
            Ok(_) => AuditOutcome::Done,
            Err(_) => AuditOutcome::Refused,
        },
    });
    let (_, secret) = begun?;
    let cookie = secret.set_cookie(&headers, app.sign_in.lifetime);
    Ok((cookie, Json(SignedIn { key: secret.key })))
}

/// `DELETE /v1/session`.
#[utoipa::path(delete, path = "/v1/session", operation_id = "sign_out", tag = "console",
    responses((status = 200, description = "ends the console session", body = Object), Invalid, Unavailable))]
pub(in crate::api) async fn sign_out(
    State(app): State<App>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, ApiError> {
    let secret = SessionSecret::of(&headers);
    let secret = secret.ok_or_else(|| {
        ApiError::bad_request("a token or a client certificate has no session to end")
    })?;
    app.sign_in
        .sessions
        .end(SessionKind::Browser, secret.hash())
        .await?;
    Ok((secret.set_cookie(&headers, Millis::ZERO), Json(json!({}))))
}

async fn begin(
    app: &App,
    request: SignInRequest,
) -> Result<(Arc<Principal>, SessionSecret), ApiError> {
    let identity = identity(app, request).await?;
    let principal = principal_of(&app.access, &identity)?;
    if !principal.may(Permission::Read) {
        let role = principal.role;
        return Err(ApiError::forbidden(format!(
            "the role `{role}` cannot use the console"
        )));
    }
    let secret = SessionSecret::create()?;
    let proven = Proven {
        identity,
        expires: wall().after(app.sign_in.lifetime),
    };
    let sessions = &app.sign_in.sessions;
    sessions
        .begin(
            SessionKind::Browser,
            secret.hash(),
            &principal.name,
            &proven,
        )
        .await?;
    Ok((principal, secret))
}

async fn identity(app: &App, request: SignInRequest) -> Result<Identity, ApiError> {
    let hash = |secret: String| TokenHash::of(secret.trim().as_bytes());
    match request {
        SignInRequest::Token(token) => Ok(Identity::Token(hash(token))),
        SignInRequest::Link(code) => {
            let taken = app.sign_in.sessions.end(SessionKind::Link, hash(code));
            let taken = taken.await.map_err(no_store)?.map(|it| it.identity);
            let detail = "this link was used or has expired: `ombre console` prints a new one";
            taken.ok_or_else(|| ApiError::unauthorized(detail))
        }
        SignInRequest::Oidc {
            code,
            verifier,
            redirect_uri,
        } => {
            let settings = app.access.oidc();
            let settings =
                settings.ok_or_else(|| ApiError::bad_request("the access file has no `oidc`"))?;
            let flow = CodeFlow {
                redirect_uri: &redirect_uri,
                verifier: &verifier,
            };
            let _turn = REDEEMING.try_acquire().map_err(|_| {
                ApiError::unavailable("too many sign-ins are in progress: try again")
            })?;
            let proven = app.sign_in.oidc.redeem(&settings, flow, &code).await?;
            Ok(proven.identity)
        }
    }
}
