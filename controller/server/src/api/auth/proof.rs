//! Proofs that take a lookup: a session in the store, a JWT at its provider, a token at Kubernetes. They are looked up
//! before the guard, which cannot wait.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{Extensions, HeaderMap, HeaderValue, header};
use ombre_access::identity::Identity;
use ombre_access::oidc::OidcClient;
use ombre_access::sessions::Sessions;
use ombre_access::{Access, AccessError, Principal, bearer};
use ombre_listen::Peer;
use ombre_release::duration::Millis;
use ombre_runtime::store::access::StoreUnavailable;
use reqwest::Url;
use tracing::debug;

use super::permissions::Permissions;
use super::session_secret::SessionSecret;
use super::verbs;
use crate::api::errors::ApiError;
use crate::kubernetes::rbac::{Rbac, Wanted};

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
    /// Checks Kubernetes tokens.
    pub kubernetes: Option<Rbac>,
}

/// What the session or the token of a request proves.
pub(in crate::api) type Lookup = Result<Proof, ApiError>;

/// Who asks.
#[derive(Clone, Debug)]
pub(crate) enum Proof {
    /// The access file gives it a role.
    Identity(Identity),
    /// Kubernetes has given it one for this request.
    Principal(Arc<Principal>),
}

/// The proof of a pending request, whose access may end before it is answered.
pub(in crate::api) struct Credentials {
    principal: Arc<Principal>,
    peer: Peer,
    /// A copy, because the header would keep the connection's read buffer from being reused.
    authorization: Option<Box<[u8]>>,
    lookup: Option<Box<Lookup>>,
}

impl Credentials {
    /// `None` for a request that has not passed the guard.
    pub(in crate::api) fn of(mut extensions: Extensions, headers: &HeaderMap) -> Option<Self> {
        Some(Self {
            principal: extensions.remove()?,
            peer: extensions.remove().unwrap_or(Peer::ANONYMOUS),
            authorization: headers
                .get(header::AUTHORIZATION)
                .map(|value| value.as_bytes().into()),
            lookup: extensions.remove().map(Box::new),
        })
    }

    /// The principal, if the current rules still give the same one.
    pub(in crate::api) fn recheck(self, access: &Access) -> Option<Arc<Principal>> {
        let current = resolve(
            access,
            &self.peer,
            self.authorization.as_deref(),
            self.lookup.as_deref(),
        );
        current.ok().filter(|current| *current == self.principal)
    }
}

impl SignIn {
    /// Sessions of an hour in this store.
    #[cfg(test)]
    pub fn usual(store: &Arc<ombre_runtime::store::access::StoreAccess>) -> Self {
        use ombre_runtime::http_clients::Clients;
        static CLIENTS: std::sync::LazyLock<Clients> =
            std::sync::LazyLock::new(|| Clients::new(None).unwrap());
        Self {
            sessions: Sessions::new(Arc::clone(store)),
            oidc: OidcClient::new(&CLIENTS).unwrap(),
            lifetime: Millis::from_secs(3600),
            console_url: None,
            kubernetes: None,
        }
    }

    /// `None` for a request that needs no lookup. Kubernetes sees only the tokens that nothing else knows.
    pub(in crate::api) async fn look_up(
        &self,
        access: &Access,
        headers: &HeaderMap,
        wanted: impl Future<Output = Option<Wanted>>,
    ) -> Option<Lookup> {
        let own = self.identity(access, headers).await;
        let own = own.map(|found| found.map(Proof::Identity));
        // A service account without a rule in the access file may still have one in RBAC.
        let is_known = match &own {
            Some(Ok(Proof::Identity(workload @ Identity::Workload(_)))) => {
                access.principal_of(workload).is_ok()
            }
            own => matches!(own, Some(Ok(_))),
        };
        if is_known || SessionSecret::of(headers).is_some() {
            return own;
        }
        let reviewed = async {
            let rbac = self.kubernetes.as_ref()?;
            let authorization = headers.get(header::AUTHORIZATION)?.as_bytes();
            access
                .identify(&Peer::ANONYMOUS, Some(authorization))
                .err()?;
            let token = str::from_utf8(bearer(authorization)?).ok()?;
            let principal = rbac.principal(token, &wanted.await?).await.transpose()?;
            let proof = principal.map(|it| Proof::Principal(it.into()));
            Some(proof.map_err(Into::into))
        };
        reviewed.await.or(own)
    }

    /// A session counts first: a proxy may add an `Authorization` of its own.
    async fn identity(
        &self,
        access: &Access,
        headers: &HeaderMap,
    ) -> Option<Result<Identity, ApiError>> {
        if let Some(secret) = SessionSecret::of(headers) {
            let found = self.sessions.find(secret.hash()).await.map_err(no_store);
            let ended = || ApiError::unauthorized("the session has expired: sign in again");
            return Some(found.and_then(|found| Ok(found.ok_or_else(ended)?.identity)));
        }
        let token = bearer(headers.get(header::AUTHORIZATION)?.as_bytes())?;
        let jwt = str::from_utf8(token)
            .ok()
            .filter(|it| it.split('.').count() == 3)?;
        let proven = match self
            .oidc
            .verify_workload(&access.workloads(), jwt)
            .await
            .transpose()
        {
            Some(proven) => proven,
            None => self.oidc.verify(&*access.oidc()?, jwt).await,
        };
        Some(proven.map(|it| it.identity).map_err(Into::into))
    }
}

/// Adds the [`Lookup`] to a request that has one.
pub(in crate::api) async fn add_lookup(
    State((sign_in, access, permissions)): State<(Arc<SignIn>, Arc<Access>, Arc<Permissions>)>,
    mut request: Request,
) -> Request {
    // Taken out for the lookup, because `wanted` borrows the rest of the request.
    let headers = std::mem::take(request.headers_mut());
    let wanted = verbs::wanted(&permissions, &mut request);
    // Boxed, so that a pending poll does not keep room for it.
    let lookup = Box::pin(sign_in.look_up(&access, &headers, wanted)).await;
    *request.headers_mut() = headers;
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
    let authorization = headers
        .get(header::AUTHORIZATION)
        .map(HeaderValue::as_bytes);
    resolve(access, peer, authorization, lookup)
}

fn resolve(
    access: &Access,
    peer: &Peer,
    authorization: Option<&[u8]>,
    lookup: Option<&Lookup>,
) -> Result<Arc<Principal>, ApiError> {
    Ok(match lookup {
        Some(Ok(Proof::Identity(identity))) => principal_of(access, identity)?,
        Some(Ok(Proof::Principal(principal))) => Arc::clone(principal),
        Some(Err(error)) => return Err(error.clone()),
        None => access.identify(peer, authorization)?,
    })
}

/// The principal that an identity is now. A refusal lists the user's groups, because providers spell them in many ways.
pub(super) fn principal_of(
    access: &Access,
    identity: &Identity,
) -> Result<Arc<Principal>, ApiError> {
    access
        .principal_of(identity)
        .map_err(|error| match (&error, identity) {
            (AccessError::NoGroup(_), Identity::User(user)) => ApiError::unauthorized(format!(
                "{error}: the provider sent {}",
                user.listed_groups()
            )),
            _ => error.into(),
        })
}

/// The answer to a client that has proven nothing yet. The cause names paths and servers.
pub(in crate::api) fn no_store(error: StoreUnavailable) -> ApiError {
    debug!(%error, "sessions cannot be read");
    ApiError::unavailable("the session store is unavailable: see `ombre status`")
}

#[cfg(test)]
mod tests {
    use ombre_access::identity::OidcUser;
    use ombre_access::rules::AccessRules;
    use serde_json::json;

    use super::*;

    #[test]
    fn refusal_lists_the_groups_that_arrived() {
        let access = Access::new(AccessRules::default());
        for (groups, expected) in [
            (vec![], "no groups"),
            (vec!["/staff", "a\nb"], r"`/staff`, `a\u{a}b`"),
            (vec!["g"; 200], "`g`, `g` and 170 more"),
        ] {
            let user = Identity::User(OidcUser {
                issuer: "https://id.example".to_owned(),
                name: "ann".to_owned(),
                groups: groups.into_iter().map(str::to_owned).collect(),
            });
            let refusal = json!(principal_of(&access, &user).unwrap_err());
            let detail = refusal["detail"].as_str().unwrap();
            assert_eq!(refusal["status"], 401);
            assert!(detail.starts_with("`ann` is in no group"), "{detail}");
            assert!(detail.ends_with(expected), "{detail}");
        }
    }
}
