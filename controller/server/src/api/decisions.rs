//! `GET /v1/decisions`: what holds between two policies. Releases and overrides decide it; nothing is written here.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_language::decisions::Decisions;
use ombre_language::problem::Problem;
use ombre_plan::document::Revision;
use serde::Serialize;
use utoipa::ToSchema;

use super::App;
use super::auth::scoped::Scoped;
use super::errors::{ApiError, Conflict};

/// The decisions that hold.
#[derive(Serialize, ToSchema)]
pub(crate) struct DecisionsResponse {
    #[schema(value_type = u64)]
    revision: Revision,
    #[schema(value_type = u64)]
    policy_revision: Revision,
    #[schema(value_type = schemas::Decisions)]
    decisions: Decisions,
    /// Overrides that have no effect under this policy, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<schemas::Problem>, required = false)]
    without_effect: Vec<Problem>,
}

/// `GET /v1/decisions`.
#[utoipa::path(get, path = "/v1/decisions", operation_id = "decisions", tag = "policy",
    responses((status = 200, description = "returns the current decisions: shares, degraded versions, write freezes and disabled routes", body = DecisionsResponse), Conflict))]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Result<Json<DecisionsResponse>, ApiError> {
    let active = app.active()?;
    let mut decisions = active.decided.decisions.clone();
    let services = &mut decisions.services;
    services.retain(|service, _| principal.services.contain(service));
    Ok(Json(DecisionsResponse {
        revision: active.decisions_revision,
        policy_revision: active.revision,
        decisions,
        without_effect: principal.without_effect(&active.decided),
    }))
}
