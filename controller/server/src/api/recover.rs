//! `POST /v1/recover`: publishes above the revisions that Envoys have from elsewhere.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::{Extension, Json};
use ombre_access::Principal;
pub(crate) use ombre_api::messages::{RecoverRequest, RecoverResponse};
use ombre_delivery::policies::publish::RecoverError;
use ombre_plan::document::Revision;
use ombre_runtime::audit::{AuditEntry, AuditOutcome};
use serde_json::json;
use tokio::task::spawn_blocking;
use tracing::warn;

use super::errors::{ApiError, Conflict, Invalid, TooLarge, Unavailable};
use super::{App, body};

/// `POST /v1/recover`: answered when both documents are stored and published.
#[utoipa::path(post, path = "/v1/recover", operation_id = "recover", tag = "delivery",
    request_body = RecoverRequest,
    responses((status = 200, description = "republishes the policy and the decisions above the given revision, to recover Envoys that are ahead", body = RecoverResponse), Invalid, Conflict, TooLarge, Unavailable))]
pub(crate) async fn post(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<RecoverResponse>, ApiError> {
    let RecoverRequest { above } = body::json(body, "a revision to publish above")?;
    let publisher = Arc::clone(&app.publisher);
    let recovered = spawn_blocking(move || publisher.recover(Revision::new(above))).await?;
    warn!(above, principal = %principal.name, error = ?recovered.as_ref().err(), "recovery of Envoys that are ahead");
    app.audit.record(AuditEntry {
        principal: Some(principal.name.clone()),
        action: "recover".to_owned(),
        service: None,
        detail: json!({ "above": above }),
        outcome: match &recovered {
            Ok(_) => AuditOutcome::Done,
            Err(RecoverError::NoPolicy | RecoverError::TooLarge) => AuditOutcome::Refused,
            Err(RecoverError::Store(_)) => AuditOutcome::Failed,
        },
    });
    let revision = recovered?;
    Ok(Json(RecoverResponse { revision }))
}
