//! Proofs that take a lookup: a session in the store, a JWT at its provider. They are looked up before the guard, which
//! cannot wait.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use ombre_listen::Peer;
use ombre_release::duration::Millis;
use reqwest::Url;
use tracing::debug;

use super::session_secret::SessionSecret;
use crate::access::identity::Proven;
use crate::access::oidc::OidcClient;
use crate::access::sessions::Sessions;
use crate::access::{Access, Principal, bearer};
use crate::api::errors::ApiError;
use crate::store::access::StoreUnavailable;

/// What people sign in with.
pub struct SignIn {
    /// Their sessions.
    pub sessions: Sessions,
    /// Asks their provider.
    pub oidc: OidcClient,
    /// How long a session lasts.
    pub lifetime: Millis,
    /// The address of the console behind a proxy.
    pub console_url: Option<Url>,
}

/// What the session or the JWT of a request proves.
pub(in crate::api) type Lookup = Result<Proven, ApiError>;

impl SignIn {
    /// Sessions of an hour in this store.
    #[cfg(test)]
    pub(crate) fn usual(store: &Arc<crate::store::access::StoreAccess>) -> Self {
        use crate::http_clients::Clients;
        static CLIENTS: std::sync::LazyLock<Clients> =
            std::sync::LazyLock::new(|| Clients::new(None).unwrap());
        Self {
            sessions: Sessions::new(Arc::clone(store)),
            oidc: OidcClient::new(&CLIENTS).unwrap(),
            lifetime: Millis::from_secs(3600),
            console_url: None,
        }
    }

    /// `None` for a request with neither. A session counts first: a proxy may add an `Authorization` of its own.
    pub(in crate::api) async fn look_up(
        &self,
        access: &Access,
        headers: &HeaderMap,
    ) -> Option<Lookup> {
        if let Some(secret) = SessionSecret::of(headers) {
            let found = self.sessions.find(secret.hash()).await.map_err(no_store);
            let ended = || {
                ApiError::new(
                    StatusCode::UNAUTHORIZED,
                    "the session has ended: sign in again",
                )
            };
            return Some(found.and_then(|found| found.ok_or_else(ended)));
        }
        let token = bearer(headers.get(header::AUTHORIZATION)?.as_bytes())?;
        let jwt = str::from_utf8(token)
            .ok()
            .filter(|it| it.split('.').count() == 3)?;
        let settings = access.oidc()?;
        Some(self.oidc.verify(&settings, jwt).await.map_err(Into::into))
    }
}

/// Adds the [`Lookup`] to a request that has one.
pub(in crate::api) async fn add_lookup(
    State((sign_in, access)): State<(Arc<SignIn>, Arc<Access>)>,
    mut request: Request,
) -> Request {
    // Boxed, so that a pending poll does not keep room for it.
    let lookup = Box::pin(sign_in.look_up(&access, request.headers())).await;
    if let Some(lookup) = lookup {
        request.extensions_mut().insert(lookup);
    }
    request
}

/// Who asks, by any proof.
pub(in crate::api) fn identify(
    access: &Access,
    peer: &Peer,
    headers: &HeaderMap,
    lookup: Option<&Lookup>,
) -> Result<Arc<Principal>, ApiError> {
    let authorization = headers.get(header::AUTHORIZATION);
    Ok(match lookup {
        Some(Ok(proven)) => access.principal_of(&proven.identity)?,
        Some(Err(error)) => return Err(error.clone()),
        None => access.identify(peer, authorization.map(|value| value.as_bytes()))?,
    })
}

/// The answer to a client that has proven nothing yet. The cause names paths and servers.
pub(in crate::api) fn no_store(error: StoreUnavailable) -> ApiError {
    debug!(%error, "sessions cannot be read");
    ApiError::unavailable("the controller cannot reach its sessions now: `ombre status` says why")
}
