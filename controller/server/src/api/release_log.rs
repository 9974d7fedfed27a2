//! `GET /v1/history/releases`: one record for each release.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::releases::ReleaseRecords;
use ombre_engine::release_log::{self, Selection};
use ombre_release::duration::Moment;
use serde::Deserialize;
use utoipa::IntoParams;

use super::App;
use super::auth::scoped::Scoped;
use super::errors::{ApiError, Invalid, NotFound, Unavailable};
use super::services::check_known;
use super::store_queue::QUERIES;

const MOST_RECORDS: usize = 10_000;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReleasesQuery {
    /// Only the releases of this service.
    service: Option<String>,
    /// Only those that began at this time or later, in Unix milliseconds.
    since: Option<u64>,
    /// The most records, up to the default of 10,000.
    limit: Option<usize>,
}

/// `GET /v1/history/releases`.
#[utoipa::path(get, path = "/v1/history/releases", operation_id = "release_records", tag = "releases",
    params(ReleasesQuery),
    responses((status = 200, description = "lists releases with their results, newest first", body = ReleaseRecords), Invalid, NotFound, Unavailable))]
pub(super) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    query: Result<Query<ReleasesQuery>, QueryRejection>,
) -> Result<Json<ReleaseRecords>, ApiError> {
    let Query(query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    if let Some(service) = &query.service {
        principal.check_service(service)?;
    }
    let selection = Selection {
        service: query.service.clone(),
        visible: principal.services.clone(),
        since: Moment::from_unix_millis(query.since.unwrap_or_default()),
        limit: query.limit.unwrap_or(MOST_RECORDS).min(MOST_RECORDS),
    };
    let read = QUERIES.run(&app, move |store| {
        store.read(|store| release_log::list(store, &selection))
    });
    let mut records = ReleaseRecords {
        releases: read.await?,
    };
    if let Ok(active) = app.active() {
        release_log::end_removed(&mut records.releases, &active.compiled.policy);
    }
    if let Some(service) = query.service.filter(|_| records.releases.is_empty()) {
        check_known(&app, &principal, &service)?;
    }
    Ok(Json(records))
}
