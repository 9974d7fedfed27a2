//! The RBAC verb that a request needs if it comes with a Kubernetes token.

use axum::body::{Body, to_bytes};
use axum::extract::{MatchedPath, Request};
use ombre_access::{Permission, Role};
use ombre_release::machine::Command;
use ombre_runtime::logging::LogLimit;
use serde::Deserialize;
use tracing::warn;

use super::permissions::Permissions;
use crate::api::body;
use crate::api::errors::ApiError;
use crate::kubernetes::rbac::{RbacError, Wanted};

static FAILED: LogLimit = LogLimit::new();

#[derive(Deserialize)]
struct Commanded {
    command: Command,
}

/// What reading needs.
pub(in crate::api) fn to_read(service: Option<String>) -> Wanted {
    let (verb, role) = ("get".to_owned(), Role::Viewer);
    Wanted {
        verb,
        role,
        service,
    }
}

/// `None` for a route that takes no Kubernetes token. The verb of a command is in the body, which is put back.
pub(super) async fn wanted(permissions: &Permissions, request: &mut Request) -> Option<Wanted> {
    let route = request.extensions().get::<MatchedPath>()?.clone();
    let needs = permissions.find(route.as_str(), request.method()).ok()?;
    let service = needs.service(route.as_str(), request.uri().path()).ok()?;
    let service = service.map(str::to_owned);
    let verb = match (needs.permission, route.as_str()) {
        // It takes files, and its messages quote the policy of every namespace.
        (_, "/v1/policy/preview") => return None,
        (Permission::Read | Permission::ReadSyncLog, _) => return Some(to_read(service)),
        (Permission::Operate, "/v1/overrides") => "override",
        (Permission::Operate, "/v1/services/{service}/experiments/{experiment}/commands") => {
            "experiment"
        }
        (
            Permission::Operate,
            "/v1/services/{service}/commands" | "/v1/services/{service}/commands/preview",
        ) => {
            let bytes = to_bytes(std::mem::take(request.body_mut()), body::LIMIT)
                .await
                .unwrap_or_default();
            let commanded = serde_json::from_slice::<Commanded>(&bytes);
            *request.body_mut() = Body::from(bytes);
            // Should the handler read a body that is not read here, it may be any command.
            commanded.map_or("*", |it| it.command.into())
        }
        _ => return None,
    };
    let (verb, role) = (verb.replace('_', "-"), Role::Operator);
    Some(Wanted {
        verb,
        role,
        service,
    })
}

impl From<RbacError> for ApiError {
    fn from(error: RbacError) -> Self {
        match &error {
            RbacError::Denied { .. } => Self::forbidden(error.to_string()),
            RbacError::Busy => Self::unavailable(error.to_string()),
            RbacError::Failed(_) => {
                if FAILED.pass("review") {
                    warn!(%error, "a Kubernetes token cannot be checked");
                }
                Self::unavailable(
                    "the Kubernetes API server cannot check this token now: try again, or use a token of the access file",
                )
            }
        }
    }
}
