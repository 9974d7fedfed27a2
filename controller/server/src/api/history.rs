//! `GET /v1/history`: what happened to releases.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_engine::add_sentences;
use ombre_store::{HistoryEntry, HistoryQuery, Store, StoreError};
use serde::Serialize;
use utoipa::ToSchema;

use super::App;
use super::auth::scoped::Scoped;
use super::errors::{ApiError, Invalid, NotFound, Unavailable};
use super::services::check_known;
use super::store_queue::QUERIES;

const MOST_ENTRIES: u32 = 1000;

/// What happened, newest first.
#[derive(Serialize, ToSchema)]
pub(crate) struct History {
    entries: Vec<HistoryEntry>,
}

/// `GET /v1/history`.
#[utoipa::path(get, path = "/v1/history", operation_id = "history", tag = "releases",
    params(HistoryQuery),
    responses((status = 200, description = "lists history entries, newest first", body = History), Invalid, NotFound, Unavailable))]
pub(crate) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    query: Result<Query<HistoryQuery>, QueryRejection>,
) -> Result<Json<History>, ApiError> {
    let Query(mut query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    query.limit = query.limit.min(MOST_ENTRIES);
    if let Some(service) = &query.service {
        principal.check_service(service)?;
    }
    let asked = query.service.clone().filter(|_| query.before.is_none());
    let reader = Arc::clone(&principal);
    let entries = QUERIES.run(&app, move |store| {
        store.read(|store| {
            let mut entries = visible_to(&reader, store, query)?;
            add_sentences(store, &mut entries)?;
            Ok(entries)
        })
    });
    let entries = entries.await?;
    if let (Some(service), true) = (asked, entries.is_empty()) {
        check_known(&app, &principal, &service)?;
    }
    Ok(Json(History { entries }))
}

/// The newest entries of the principal's services.
fn visible_to(
    principal: &Principal,
    store: &Store,
    mut query: HistoryQuery,
) -> Result<Vec<HistoryEntry>, StoreError> {
    let services = &principal.services;
    if services.are_all() || query.service.is_some() {
        return store.history(&query);
    }
    let wanted = query.limit as usize;
    query.limit = MOST_ENTRIES;
    let mut visible = Vec::new();
    loop {
        let page = store.history(&query)?;
        let is_last = page.len() < MOST_ENTRIES as usize;
        query.before = page.last().map(|entry| entry.id);
        let entries = page.into_iter();
        visible.extend(entries.filter(|entry| services.contain(&entry.service)));
        if is_last || visible.len() >= wanted {
            visible.truncate(wanted);
            return Ok(visible);
        }
    }
}
