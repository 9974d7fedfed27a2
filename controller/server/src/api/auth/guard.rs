//! Decides for each request whether its client may send it, before any handler runs: host, browser, method, principal,
//! role and service.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{ConnectInfo, MatchedPath};
use axum::http::{Request, header};
use axum::response::{IntoResponse, Response};
use ombre_access::{Access, AccessError, Permission, Principal};
use ombre_listen::Peer;
use ombre_runtime::audit::{Audit, AuditEntry, AuditOutcome};
use serde_json::json;
use tower_http::validate_request::ValidateRequest;

use super::permissions::{Needs, Permissions, Scope};
use super::proof::{self, Lookup};
use super::scoped::Scoped;
use super::{browser, host};
use crate::api::errors::ApiError;

/// Refuses requests that are not allowed. The others get their [`Principal`] as an extension, in an `Arc`; only routes
/// that are open to everybody can be without.
#[derive(Clone)]
pub(in crate::api) struct Guard {
    /// Who has access.
    pub(in crate::api) access: Arc<Access>,
    /// Records refusals.
    pub(in crate::api) audit: Audit,
    /// What each route needs.
    pub(in crate::api) permissions: Arc<Permissions>,
    /// Whether only this machine is served.
    pub(in crate::api) local_only: bool,
    /// The origin of the console behind a proxy.
    pub(in crate::api) console_origin: Option<Arc<str>>,
}

impl<B> ValidateRequest<B> for Guard {
    type ResponseBody = Body;

    fn validate(&mut self, request: &mut Request<B>) -> Result<(), Response> {
        if self.local_only {
            host::check(request.headers(), self.console_origin.as_deref())
                .map_err(IntoResponse::into_response)?;
        }
        // Without a path there is no route, and the router answers with 404.
        let Some(route) = request.extensions().get::<MatchedPath>().cloned() else {
            return Ok(());
        };
        let needs = self.permissions.find(route.as_str(), request.method());
        let needs = needs.map_err(IntoResponse::into_response)?;
        // PostgreSQL's texts cannot hold one, and its error would look like an outage.
        if request.uri().query().is_some_and(|it| it.contains("%00")) {
            let error = ApiError::bad_request("the query has a NUL character: remove `%00`");
            return Err(error.into_response());
        }
        let service = needs.service(route.as_str(), request.uri().path());
        let service = service.map_err(IntoResponse::into_response)?;
        let (principal, error) = match self.identify(request, needs) {
            Ok(None) => return Ok(()),
            Ok(Some(principal)) => match authorize(&principal, needs, service) {
                Ok(()) => {
                    request.extensions_mut().insert(principal);
                    return Ok(());
                }
                Err(error) => (Some(principal.name.clone()), error),
            },
            Err(error) => (None, error),
        };
        // Without the port, so that refusals of one client are counted together.
        let address = request.extensions().get::<ConnectInfo<SocketAddr>>();
        let address = address.map(|ConnectInfo(address)| address.ip().to_canonical());
        self.audit.record(AuditEntry {
            principal,
            action: format!("{} {}", request.method(), route.as_str()),
            service: service.map(str::to_owned),
            detail: json!({ "status": error.status(), "address": address }),
            outcome: AuditOutcome::Refused,
        });
        Err(error.into_response())
    }
}

impl Guard {
    /// Who sends a request, unless a foreign page does. `None` for a route that is open to everybody.
    fn identify<B>(
        &self,
        request: &Request<B>,
        needs: Needs,
    ) -> Result<Option<Arc<Principal>>, ApiError> {
        if !request.method().is_safe() {
            match browser::check(request.headers(), self.console_origin.as_deref()) {
                // A page that sends a token acts with its own rights, not with its visitor's.
                Err(error) if needs.permission == Permission::Evaluate && error.status() == 403 => {
                    let token = request.headers().get(header::AUTHORIZATION);
                    token.ok_or_else(|| ApiError::from(AccessError::NoProof))?;
                }
                checked => checked?,
            }
        }
        let peer = request.extensions().get::<Peer>();
        let peer = peer.unwrap_or(&Peer::ANONYMOUS);
        let lookup = request.extensions().get::<Lookup>();
        let identify = || proof::identify(&self.access, peer, request.headers(), lookup);
        match needs.permission {
            permission if !self.access.is_open_for(permission) => identify().map(Some),
            // A principal gets a more detailed answer.
            Permission::Readiness => Ok(identify()
                .ok()
                .filter(|principal| principal.may(Permission::Readiness))),
            _ => Ok(None),
        }
    }
}

fn authorize(principal: &Principal, needs: Needs, service: Option<&str>) -> Result<(), ApiError> {
    match needs.scope {
        _ if !principal.may(needs.permission) => Err(no_role(principal, needs)),
        Scope::Path => principal.check_service(service.unwrap_or_default()),
        Scope::All => principal.check_all_services(),
        Scope::Any => Ok(()),
    }
}

fn no_role(principal: &Principal, needs: Needs) -> ApiError {
    let Principal { name, role, .. } = principal;
    let roles = needs.permission.roles().iter();
    let roles: Vec<String> = roles.map(|role| format!("`{role}`")).collect();
    let roles = roles.join(" or ");
    ApiError::forbidden(format!(
        "`{name}` has the role `{role}`: this requires the role {roles}"
    ))
}
