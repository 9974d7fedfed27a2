//! `GET /healthz`, `/readyz` and `/metrics`.

use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use ombre_access::Principal;
use ombre_delivery::envoys::EnvoyCounts;
use ombre_delivery::policies::publish::PublisherStatus;
use ombre_engine::Detail;
use ombre_runtime::store::Role;
use ombre_store::{Freshness, StoreKind};
use strum::VariantArray;

use super::App;
use super::auth::scoped::Scoped;
use super::errors::{ApiError, Unavailable};
use super::metrics_page::MetricsPage;

const SEE_STATUS: &str = "send a token or run `ombre status` for the cause";

/// `GET /healthz`: the process answers.
#[utoipa::path(get, path = "/healthz", operation_id = "alive", tag = "health",
    responses((status = 200, description = "reports that the process is alive", body = String, content_type = "text/plain")))]
pub(crate) async fn alive() -> &'static str {
    "ok\n"
}

/// `GET /healthz` where Envoys get their documents: what this controller has is the newest. Envoys prefer one that answers
/// 200, and ask any when there is none.
#[utoipa::path(get, path = "/healthz", operation_id = "delivers", tag = "health",
    responses((status = 200, description = "reports that this controller can deliver up-to-date documents to Envoys", body = String, content_type = "text/plain"), Unavailable))]
pub(crate) async fn delivers(State(app): State<App>) -> Result<&'static str, ApiError> {
    match app.store.freshness() {
        Freshness::Certain => Ok("ok\n"),
        Freshness::Doubtful(_) => Err(ApiError::unavailable(
            "the database cannot be reached, and another controller may have newer state",
        )),
        Freshness::Nothing => Err(ApiError::unavailable("this controller is starting")),
    }
}

/// `GET /readyz`: there is a valid policy, and changes can be stored.
#[utoipa::path(get, path = "/readyz", operation_id = "ready", tag = "health",
    responses((status = 200, description = "reports that the controller has a valid policy and can store changes", body = String, content_type = "text/plain"), Unavailable))]
pub(super) async fn readiness(
    State(app): State<App>,
    principal: Option<Extension<Arc<Principal>>>,
) -> Result<&'static str, ApiError> {
    let principal = principal.as_ref().map(|Extension(principal)| &**principal);
    match not_ready(&app, &app.publisher.status(), principal) {
        None => Ok("ready\n"),
        Some(reason) => Err(ApiError::unavailable(reason)),
    }
}

/// `GET /metrics`, for Prometheus.
#[utoipa::path(get, path = "/metrics", operation_id = "metrics", tag = "health",
    responses((status = 200, description = "returns the controller's metrics in OpenMetrics format", body = String, content_type = "application/openmetrics-text")))]
pub(crate) async fn metrics(State(app): State<App>) -> Response {
    let (status, releases) = (app.publisher.status(), app.releases.snapshot());
    let documents = app.publisher.documents();
    let newer_since = |kind, run| documents.newer_since(kind, run);
    for store in StoreKind::VARIANTS {
        let is_healthy = app.store_problem(*store).is_none();
        app.metrics
            .store_healthy
            .get_or_create(&[("store", store.into())])
            .set(is_healthy.into());
    }
    let page = MetricsPage {
        at: app.releases.now(),
        ready: not_ready(&app, &status, None).is_none(),
        standby: app.store.role() == Role::Follower,
        rejected: status.rejected.len(),
        store_writable: app.store.problem().is_none(),
        polls_waiting: documents.waiting(),
        envoys: EnvoyCounts::of(&app.envoys.list(), Instant::now(), newer_since),
        releases,
        experiments: app
            .experiments
            .watched(status.active.iter().flat_map(|it| &it.compiled.experiments)),
    };
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let health = app.health(Detail::Current, |_| true);
    let text = page.text(&app.metrics, health);
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

/// Why the controller is not ready, if it is not. Causes name servers, paths and policy text, so only a principal gets them.
fn not_ready(app: &App, status: &PublisherStatus, principal: Option<&Principal>) -> Option<String> {
    if let Some(problem) = app.store.problem() {
        return Some(principal.map_or_else(
            || format!("the store is unavailable or full: {SEE_STATUS}"),
            |_| problem,
        ));
    }
    if status.active.is_some() {
        return None;
    }
    if status.rejected.is_empty() {
        return Some("the policy is being loaded".to_owned());
    }
    let cause = principal.map(|principal| {
        let problems =
            principal.problems(status.rejected.iter().flat_map(|file| file.problems.iter()));
        Vec::from_iter(problems.iter().map(ToString::to_string)).join("\n")
    });
    Some(format!(
        "there is no valid policy: {}",
        cause.as_deref().unwrap_or(SEE_STATUS)
    ))
}
