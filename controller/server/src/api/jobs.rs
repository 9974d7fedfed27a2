//! `/v1/services/{service}/jobs/cancel`: ends a run of `ombre release`.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::jobs::{CancelRequest, Cancellation, JobView};
use ombre_delivery::policies::compiled::Compiled;
use ombre_engine::AuthorizedCancel;
use ombre_status::jobs::job_views;

use super::audit::record_unstored;
use super::commands::signature;
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::services::{begun, check_known};
use super::{App, body};

/// `POST /v1/services/{service}/jobs/cancel`: answered when the cancellation is stored.
#[utoipa::path(post, path = "/v1/services/{service}/jobs/cancel", operation_id = "cancel_job", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    request_body = CancelRequest,
    responses((status = 200, description = "ends the jobs of a build in any stage, and rolls it back unless it is promoted", body = Cancellation), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn cancel(
    State(app): State<App>,
    Path(service): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<Cancellation>, ApiError> {
    let sent: CancelRequest = body::json(body, "a cancellation")?;
    let actor = signature(&principal, sent.actor.as_deref(), &sent.reason)?;
    begun(&app).await?;
    check_known(&app, &principal, &service)?;
    let request = AuthorizedCancel {
        service: service.clone(),
        build: sent.build,
        actor,
        reason: sent.reason,
    };
    let text = app.releases.cancel(request).await.map_err(ApiError::from);
    let text = text
        .inspect_err(|error| record_unstored(&app, &principal, "cancel", Some(&service), error))?;
    let jobs = all(&app, &app.active()?.compiled, |name| name == service);
    Ok(Json(Cancellation { text, jobs }))
}

/// The jobs of the services that `is_shown` accepts.
pub(super) fn all(app: &App, compiled: &Compiled, is_shown: impl Fn(&str) -> bool) -> Vec<JobView> {
    let snapshot = app.releases.snapshot();
    let shown = compiled
        .slots
        .builds
        .iter()
        .filter(|(name, _)| is_shown(name));
    shown
        .flat_map(|(service, slots)| job_views(service, slots, snapshot.release(service)))
        .collect()
}
