//! `GET /v1/audit`: who changed something, and who tried to.

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use ombre_access::Principal;
use ombre_runtime::audit::{AuditEntry, AuditOutcome};
use ombre_store::{AuditQuery, AuditRecord};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use super::App;
use super::errors::{ApiError, Invalid, Unavailable};
use super::store_queue::QUERIES;

const USUAL_ENTRIES: u32 = 100;
const MOST_ENTRIES: u32 = 1000;

/// Entries of the audit log, newest first.
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditLog {
    entries: Vec<AuditRecord>,
}

/// Records a change that was refused, or that failed, without a trace in the store.
pub(super) fn record_unstored(
    app: &App,
    principal: &Principal,
    action: &str,
    service: Option<&str>,
    error: &ApiError,
) {
    let status = error.status();
    app.audit.record(AuditEntry {
        principal: Some(principal.name.clone()),
        action: action.to_owned(),
        service: service.map(str::to_owned),
        detail: json!({ "status": status }),
        outcome: match status {
            500.. => AuditOutcome::Failed,
            _ => AuditOutcome::Refused,
        },
    });
}

/// `GET /v1/audit`.
#[utoipa::path(get, path = "/v1/audit", operation_id = "audit", tag = "audit",
    params(AuditQuery),
    responses((status = 200, description = "lists audit log entries, newest first", body = AuditLog), Invalid, Unavailable))]
pub(crate) async fn get(
    State(app): State<App>,
    query: Result<Query<AuditQuery>, QueryRejection>,
) -> Result<Json<AuditLog>, ApiError> {
    let Query(mut query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    let limit = query.limit.unwrap_or(USUAL_ENTRIES);
    query.limit = Some(limit.min(MOST_ENTRIES));
    let entries = QUERIES.run(&app, move |store| store.read(|store| store.audit(&query)));
    let entries = entries.await?;
    Ok(Json(AuditLog { entries }))
}
