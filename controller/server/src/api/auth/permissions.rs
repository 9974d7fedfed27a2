//! What each method of each path needs. A request for anything else is refused, whatever the router would serve.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use ombre_access::Permission;
use ombre_language::policy::is_name;
use utoipa::IntoResponses;
use utoipa::openapi::path::{Operation, PathItem};
use utoipa::openapi::security::SecurityRequirement;

use crate::api::errors::{ApiError, Forbidden, Unauthorized, UnsupportedType};
use crate::api::openapi::{CERTIFICATE, TOKEN};

/// For which services a principal needs the permission of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) enum Scope {
    /// For the `{service}` in its path.
    Path,
    /// For all: what it shows or changes cannot be divided.
    All,
    /// For any: its handler leaves out or refuses the others.
    Any,
}

/// What a route needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api) struct Needs {
    /// The permission.
    pub(in crate::api) permission: Permission,
    /// For which services.
    pub(in crate::api) scope: Scope,
}

/// What all routes need, by path and method.
#[derive(Clone, Debug, Default)]
pub(in crate::api) struct Permissions(BTreeMap<String, Vec<(Method, Needs)>>);

impl Needs {
    /// For [`Scope::Path`], the part of a request's path that is `{service}` in the path of its route. What cannot be a name
    /// goes no further: the history has commands for unknown services too.
    pub(super) fn service<'p>(
        self,
        route: &str,
        path: &'p str,
    ) -> Result<Option<&'p str>, ApiError> {
        if self.scope != Scope::Path {
            return Ok(None);
        }
        let mut parts = route.split('/').zip(path.split('/'));
        match parts.find(|(name, _)| *name == "{service}") {
            Some((_, service)) if is_name(service) => Ok(Some(service)),
            _ => Err(ApiError::not_found("invalid service name")),
        }
    }
}

impl Permissions {
    /// Adds the operations of a path, and documents what they need.
    pub(in crate::api) fn add(&mut self, path: &str, item: &mut PathItem, needs: Needs) {
        let known = self.0.entry(path.to_owned()).or_default();
        for (method, operation) in operations(item) {
            document(operation, &method, needs.permission);
            known.push((method, needs));
        }
    }

    /// What a request needs, by the path of its route.
    pub(in crate::api) fn find(&self, path: &str, method: &Method) -> Result<Needs, ApiError> {
        let methods = self.0.get(path).ok_or_else(ApiError::no_route)?;
        // The router answers HEAD as GET without the body.
        let method = if method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        let mut methods = methods.iter();
        let found = methods.find(|(known, _)| known == method);
        let (_, needs) = found.ok_or_else(|| {
            let detail = "method not allowed for this path";
            ApiError::new(StatusCode::METHOD_NOT_ALLOWED, detail)
        })?;
        Ok(*needs)
    }
}

fn operations(item: &mut PathItem) -> impl Iterator<Item = (Method, &mut Operation)> {
    let all = [
        (Method::GET, &mut item.get),
        (Method::POST, &mut item.post),
        (Method::PUT, &mut item.put),
        (Method::PATCH, &mut item.patch),
        (Method::DELETE, &mut item.delete),
    ];
    let all = all.into_iter();
    all.filter_map(|(method, operation)| Some((method, operation.as_mut()?)))
}

/// Adds the proofs and the refusals to the documentation of an operation.
fn document(operation: &mut Operation, method: &Method, permission: Permission) {
    let responses = &mut operation.responses.responses;
    if method != Method::GET {
        responses.extend(UnsupportedType::responses());
    }
    if permission == Permission::Open {
        operation.security = Some(Vec::new());
        return;
    }
    responses.extend(Unauthorized::responses());
    responses.extend(Forbidden::responses());
    let proofs = [TOKEN, CERTIFICATE];
    let proofs = proofs.map(|proof| SecurityRequirement::new(proof, [""; 0]));
    operation.security = Some(proofs.to_vec());
}
