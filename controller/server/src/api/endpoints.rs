//! `GET /v1/services/{service}/endpoints`: what both builds did at each endpoint, during a release and after it.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_release::evidence::EndpointTable;
use ombre_store::{HistoryEntry, HistoryQuery};

use super::App;
use super::errors::{ApiError, NotFound, Unavailable};
use super::services::{begun, check_known};
use super::store_queue::QUERIES;

/// How far back the history is searched for a verdict.
const SEARCHED: u32 = 100;

/// `GET /v1/services/{service}/endpoints`.
#[utoipa::path(get, path = "/v1/services/{service}/endpoints", operation_id = "endpoints", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    responses((status = 200, description = "returns each endpoint's users, failures and latency in the running release, or else at the last verdict", body = schemas::EndpointTable), NotFound, Unavailable))]
pub(super) async fn get(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Result<Json<EndpointTable>, ApiError> {
    begun(&app).await?;
    check_known(&app, &principal, &name)?;
    if let Some(table) = app.releases.endpoints(&name).await {
        return Ok(Json(table));
    }
    let query = HistoryQuery {
        service: Some(name),
        kind: None,
        before: None,
        limit: SEARCHED,
    };
    let entries = QUERIES
        .run(&app, move |store| store.read(|it| it.history(&query)))
        .await?;
    Ok(Json(
        entries
            .iter()
            .find_map(HistoryEntry::endpoints)
            .unwrap_or_default(),
    ))
}
