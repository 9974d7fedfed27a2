//! The handlers of current routes, with the deprecated fields added to their answers.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use serde_json::{Value, json};
use utoipa::openapi::OpenApi;

use super::fields::{HISTORY, RELEASE, RELEASES, STATUS, set};
use crate::access::Principal;
use crate::api::errors::ApiError;
use crate::api::{self, App};
use crate::store::HistoryQuery;

type Caller = Extension<Arc<Principal>>;
type Answer = Result<Json<Value>, ApiError>;

pub(in crate::api) async fn status(app: State<App>, caller: Caller) -> Json<Value> {
    Json(STATUS.added_to(&*api::status::status(app, caller).await))
}

pub(in crate::api) async fn releases(app: State<App>, caller: Caller) -> Json<Value> {
    let store_error = json!(app.store.problem());
    let mut answer = RELEASES.added_to(&*api::services::list(app, caller).await);
    set(&mut answer, "store_error", store_error);
    Json(answer)
}

pub(in crate::api) async fn release(app: State<App>, caller: Caller, name: Path<String>) -> Answer {
    let answer = api::services::one(app, caller, name).await?;
    Ok(Json(RELEASE.added_to(&*answer)))
}

pub(in crate::api) async fn history(
    app: State<App>,
    caller: Caller,
    query: Result<Query<HistoryQuery>, QueryRejection>,
) -> Answer {
    let answer = api::history::get(app, caller, query).await?;
    Ok(Json(HISTORY.added_to(&*answer)))
}

pub(in crate::api) async fn decisions(app: State<App>, caller: Caller) -> Answer {
    let answer = api::decisions::get(app.clone(), caller.clone()).await?;
    Ok(Json(super::decisions::answer(&app, &caller, &answer)))
}

pub(in crate::api) async fn openapi(document: Extension<Arc<OpenApi>>) -> Json<Value> {
    let mut document = json!(*api::openapi::document(document).await);
    super::document(&mut document);
    Json(document)
}
