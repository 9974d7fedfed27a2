//! What comes before a sign-in without a token: a one-time link, or the address of the OIDC provider.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, header};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use ombre_access::identity::{Identity, Proven};
use ombre_access::oidc::CodeFlow;
use ombre_access::token::{Token, TokenHash};
use ombre_access::{Principal, bearer};
use ombre_api::messages::SignInLink;
use ombre_release::duration::Millis;
use ombre_runtime::clock::wall;
use ombre_store::SessionKind;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::api::App;
use crate::api::errors::{ApiError, Invalid, Unavailable};

/// How long a link waits for its use.
const LINK_LIFETIME: Millis = Millis::from_secs(15 * 60);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(in crate::api) struct ProviderQuery {
    /// The address of the console.
    redirect_uri: String,
}

/// The beginning of a code flow.
#[derive(Serialize, ToSchema)]
struct ProviderFlow {
    /// Where the browser signs in.
    url: String,
    /// What the provider must send back.
    state: String,
    /// The browser keeps it for `POST /v1/session`.
    verifier: String,
}

/// `POST /v1/session/link`. It needs the token itself: a session that made links would never end.
#[utoipa::path(post, path = "/v1/session/link", operation_id = "sign_in_link", tag = "console",
    responses((status = 200, description = "creates a single-use sign-in link for this principal, valid for 15 minutes", body = SignInLink), Invalid, Unavailable))]
pub(in crate::api) async fn link(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    headers: HeaderMap,
) -> Result<Json<SignInLink>, ApiError> {
    let token = headers
        .get(header::AUTHORIZATION)
        .and_then(|it| bearer(it.as_bytes()));
    let identity = token.map(|token| Identity::Token(TokenHash::of(token)));
    let identity = identity.filter(|it| app.access.principal_of(it).as_ref() == Ok(&principal));
    let detail = "a link needs the admin token or a token of the access file";
    let proven = Proven {
        identity: identity.ok_or_else(|| ApiError::bad_request(detail))?,
        expires: wall().after(LINK_LIFETIME),
    };
    let (code, sessions) = (Token::create()?, &app.sign_in.sessions);
    sessions
        .begin(SessionKind::Link, code.hash(), &principal.name, &proven)
        .await?;
    let console = app
        .sign_in
        .console_url
        .as_ref()
        .map_or("/", |url| url.as_str());
    // Browsers send a fragment to no server, so that no log has the code.
    let url = format!("{console}#link={}", code.secret());
    Ok(Json(SignInLink { url }))
}

/// `GET /v1/session/provider`. It stores nothing.
#[utoipa::path(get, path = "/v1/session/provider", operation_id = "sign_in_provider", tag = "console",
    params(ProviderQuery),
    responses((status = 200, description = "starts an OIDC authorization code flow, or returns `null` if the access file has no `oidc`", body = Option<ProviderFlow>), Invalid, Unavailable))]
pub(in crate::api) async fn provider(
    State(app): State<App>,
    query: Result<Query<ProviderQuery>, QueryRejection>,
) -> Result<impl IntoResponse, ApiError> {
    let Query(query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    let Some(settings) = app.access.oidc() else {
        return Ok(Json(None));
    };
    let verifier = Token::create()?.secret().to_owned();
    let flow = CodeFlow {
        redirect_uri: &query.redirect_uri,
        verifier: &verifier,
    };
    let url = app.sign_in.oidc.authorization_url(&settings, flow).await?;
    Ok(Json(Some(ProviderFlow {
        url: url.into(),
        state: flow.state(),
        verifier,
    })))
}
