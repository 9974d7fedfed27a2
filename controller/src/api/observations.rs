//! What is measured of experiments comes in here: observations from filters, and events from applications. Every
//! controller stores them itself, and answers when they are durable.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_api::experiments::EventReceipt;
use ombre_listen::Peer;
use ombre_plan::experiments::{ObservationReport, Observations};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::task::spawn_blocking;
use tracing::warn;
use utoipa::ToSchema;

use super::delivery::check_node;
use super::errors::{ApiError, Conflict, Forbidden, Invalid, NotFound, TooLarge, Unavailable};
use super::services::unknown_service;
use super::{App, body};
use crate::access::Principal;
use crate::clock::wall;
use crate::experiments::events::{Batch, EventRow};
use crate::logging::LogLimit;
use crate::metrics::EventResult;
use crate::schemas;
use crate::store::Delivery;

const MAX_EVENTS: usize = 10_000;

/// Refused reports, which their Envoys repeat.
static REFUSED: LogLimit = LogLimit::new();

/// A batch of events.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with the list `events`")]
pub(super) struct EventBatch {
    /// At most 10,000. Each is checked by itself.
    #[schema(value_type = Vec<EventRow>)]
    events: Vec<Box<RawValue>>,
}

/// `POST /v1/services/{service}/events`. After any other answer than 200, send the whole batch again.
#[utoipa::path(post, path = "/v1/services/{service}/events", operation_id = "post_events", tag = "experiments",
    params(("service" = String, Path)), request_body = EventBatch,
    responses((status = 200, description = "stores the valid events of a batch for the service's experiments", body = EventReceipt), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn events(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(service): Path<String>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<EventReceipt>, ApiError> {
    let (active, now_ms) = (app.active()?, wall().unix_millis());
    let services = active.compiled.plan.services();
    if !services.iter().any(|it| it.name == service) {
        return Err(unknown_service(&active, &principal, &service));
    }
    let checked = spawn_blocking(move || {
        let EventBatch { events } = body::json(body, "a batch of events")?;
        if events.len() > MAX_EVENTS {
            let detail = format!("a batch has at most {MAX_EVENTS} events; send fewer at once");
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        let own = active.compiled.experiments_of(&service);
        Ok(Batch::check(&events, &Vec::from_iter(own), now_ms))
    });
    let mut batch = checked.await??;
    let known = match std::mem::take(&mut batch.events) {
        events if events.is_empty() => Vec::new(),
        events => {
            app.experiments
                .intake
                .store(Delivery::Events(events))
                .await?
        }
    };
    let receipt = batch.receipt(&known);
    for (result, count) in [
        (EventResult::Accepted, receipt.accepted),
        (EventResult::Duplicate, receipt.duplicates),
        (EventResult::Rejected, receipt.rejected.len()),
        (EventResult::Ignored, receipt.ignored.len()),
    ] {
        app.metrics.events(result).inc_by(count as u64);
    }
    Ok(Json(receipt))
}

/// `POST /v1/delivery/observations`. A report that is repeated counts once.
#[utoipa::path(post, path = "/v1/delivery/observations", operation_id = "report_observations", tag = "delivery",
    request_body(content = inline(schemas::Document), content_type = "application/vnd.ombre.outcomes"),
    responses((status = 204, description = "stores a filter's report of experiment observations"), Invalid, Forbidden, TooLarge, Unavailable))]
pub(super) async fn report(
    State(app): State<App>,
    peer: Option<Extension<Peer>>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<StatusCode, ApiError> {
    let mut report = ObservationReport::decode(&body::bytes(body)?).map_err(|error| {
        if REFUSED.pass("") {
            warn!(reason = %error, "report of observations refused");
        }
        ApiError::bad_request(error.to_string())
    })?;
    check_node(peer.as_deref(), || &report.head.node)?;
    if !report
        .observed
        .iter()
        .all(known(&app, Arc::clone(&principal))?)
    {
        // The Envoy may have a policy that this controller has not read yet.
        if !app.store.catches_up().await {
            return Err(ApiError::unavailable(
                "this controller may not know the newest policy; try again",
            ));
        }
        let is_known = known(&app, Arc::clone(&principal))?;
        report.observed.retain(|it| is_known(it));
    }
    if !report.observed.is_empty() {
        app.experiments
            .intake
            .store(Delivery::Report(report))
            .await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Tells whether the principal's services have the experiment of some observations.
fn known(
    app: &App,
    principal: Arc<Principal>,
) -> Result<impl Fn(&Observations) -> bool + use<>, ApiError> {
    let active = app
        .active()
        .map_err(|error| ApiError::unavailable(error.detail()))?;
    Ok(move |observed: &Observations| {
        let mut measured = active
            .compiled
            .experiments
            .iter()
            .filter(|experiment| principal.services.contain(&experiment.service))
            .flat_map(|it| &it.measured);
        measured.any(|it| it.stratum.run == observed.stratum.run)
    })
}
