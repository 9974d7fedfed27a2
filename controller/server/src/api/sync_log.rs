//! `GET` and `POST /v1/services/{service}/sync-log`: the writes of one version that the other does not have yet.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_runtime::clock::wall;
use ombre_store::{Backlog, Change, Store, StoreError};
use serde::Serialize;
use utoipa::ToSchema;

use super::errors::{ApiError, Full, Invalid, NotFound, TooLarge, Unavailable};
use super::services::{backlog, begun, find};
use super::store_queue::SYNC_LOGS;
use super::{App, body};

const LONGEST_KEY: usize = 1024;
/// Changes in one request. Other writes wait until all of them are stored.
const MOST_CHANGES: usize = 1000;

/// What became of a batch.
#[derive(Serialize, ToSchema)]
pub(crate) struct BatchResult {
    /// Changes that were newer than the known ones of their keys.
    news: u64,
    /// All changes of the batch.
    received: usize,
    /// The keys of changes whose `ts` is too far ahead of the controller's clock. They count as made when they arrived:
    /// set the writer's clock.
    ahead: Vec<String>,
}

/// `POST /v1/services/{service}/sync-log`: an array of 1,000 changes at most. All of them are on the disk when this
/// answers with 200. Sending them again changes nothing.
#[utoipa::path(post, path = "/v1/services/{service}/sync-log", operation_id = "post_sync_log", tag = "sync log",
    params(("service" = String, Path, description = "the service")),
    request_body = Vec<Change>,
    responses((status = 200, description = "appends a batch of changes to the service's sync log, and responds once all are on disk", body = BatchResult), Invalid, NotFound, TooLarge, Unavailable, Full))]
pub(crate) async fn post(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(name): Path<String>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<BatchResult>, ApiError> {
    let batch: Vec<Change> = body::json(body, "a batch of changes")?;
    let directions = directions(&app, &principal, &name).await?;
    if batch.is_empty() {
        return Err(ApiError::bad_request("the batch is empty: send a change"));
    }
    if batch.len() > MOST_CHANGES {
        let detail = format!(
            "the batch has {} changes: the limit is {MOST_CHANGES} per request",
            batch.len()
        );
        return Err(ApiError::bad_request(detail));
    }
    for (number, change) in batch.iter().enumerate() {
        if !directions
            .iter()
            .any(|[from, to]| *from == change.src_ver && *to == change.dst_ver)
        {
            let allowed = Vec::from_iter(
                directions
                    .iter()
                    .map(|[from, to]| format!("from `{from}` to `{to}`")),
            );
            let detail = format!("[{number}]: changes must go {}", allowed.join(" or "));
            return Err(ApiError::bad_request(detail));
        }
        if change.pk.is_empty() || change.pk.len() > LONGEST_KEY {
            let detail = format!("[{number}].pk: must have 1 to {LONGEST_KEY} bytes");
            return Err(ApiError::bad_request(detail));
        }
    }
    let received = batch.len();
    let log = move |store: &Store| match directions.len() {
        1 => store.log(&name, &batch, wall()),
        _ => store.log_two_way(&name, &batch, wall()).map(Some),
    };
    let logged = SYNC_LOGS.run(&app, move |store| {
        store.write(|store| match log(store) {
            Err(full @ StoreError::SyncLogFull { .. }) => Ok(Err(full)),
            logged => logged.map(Ok),
        })
    });
    let logged = logged
        .await?
        .map_err(|full| ApiError::new(StatusCode::INSUFFICIENT_STORAGE, full.to_string()))?;
    let logged = logged.ok_or_else(|| {
        ApiError::unavailable(
            "another release has just started: resend the batch to learn its versions",
        )
    })?;
    app.metrics.sync_log_ahead.inc_by(logged.ahead.len() as u64);
    Ok(Json(BatchResult {
        news: logged.news,
        received,
        ahead: logged.ahead,
    }))
}

/// `GET /v1/services/{service}/sync-log`: how many changes wait, and since when.
#[utoipa::path(get, path = "/v1/services/{service}/sync-log", operation_id = "sync_log", tag = "sync log",
    params(("service" = String, Path, description = "the service")),
    responses((status = 200, description = "returns the number of pending changes in the service's sync log", body = Backlog), NotFound, Unavailable))]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(name): Path<String>,
) -> Result<Json<Backlog>, ApiError> {
    directions(&app, &principal, &name).await?;
    backlog(&app, name).await.map(Json)
}

/// The source and the destination that a change may have. Only a one-way log needs a release.
async fn directions(
    app: &App,
    principal: &Principal,
    name: &str,
) -> Result<Vec<[String; 2]>, ApiError> {
    begun(app).await?;
    let targets = app
        .active()
        .map(|it| it.compiled.policy.sync_targets_of(name));
    let mut versions = targets.into_iter().flatten().filter_map(|it| it.version);
    if let Some((one, other)) = versions.next().zip(versions.next()) {
        return Ok(vec![[one.clone(), other.clone()], [other, one]]);
    }
    let release = find(app, principal, name).await?;
    Ok(vec![[release.candidate, release.stable]])
}
