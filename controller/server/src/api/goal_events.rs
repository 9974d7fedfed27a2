//! The events that applications post for goals. Every controller stores them itself, and answers when they are durable.

use std::mem::take;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::experiments::{EventAction, EventFindings, EventReceipt};
use ombre_api::schemas;
use ombre_experiments::event_file::row::{Dialect, Field};
use ombre_experiments::event_file::{self, Clock, Decimal, Zone};
use ombre_experiments::events::Batch;
use ombre_runtime::audit::{AuditEntry, AuditOutcome};
use ombre_runtime::clock::wall;
use ombre_runtime::metrics::EventResult;
use ombre_store::{Delivery, Event};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use utoipa::{IntoParams, ToSchema};

use super::audit::record_unstored;
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::services::unknown_service;
use super::{App, body};

const MAX_EVENTS: usize = 10_000;

/// A batch of events. A bare list, one event, NDJSON and CSV with a header are accepted too.
#[derive(Serialize, ToSchema)]
pub(super) struct EventBatch {
    /// At most 10,000. Each is checked by itself.
    events: Vec<EventRow>,
}

/// Something that a unit did. Other fields are ignored.
#[derive(Serialize, ToSchema)]
struct EventRow {
    /// A text or an integer that is unique among the unit's events of this name. A repeated one counts once.
    #[schema(schema_with = schemas::any)]
    id: Value,
    /// The name that goals have in `event`.
    event: String,
    /// The id of the user or the visitor, as Envoy sees it: a text or an integer.
    #[schema(schema_with = schemas::any)]
    unit: Value,
    /// The number that `value: sum` adds up. It may be quoted.
    value: Option<f64>,
    /// When it happened, in RFC 3339 or as a Unix time. Default: now.
    #[serde(default)]
    #[schema(schema_with = schemas::any)]
    at: Value,
}

/// How ambiguous values are read.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Options {
    /// The zone of times without an offset, such as `Europe/Berlin`.
    #[param(value_type = Option<String>)]
    timezone: Option<Zone>,
    /// The format of times, as for `strptime`.
    time_format: Option<String>,
    /// The column that holds the time, or `now`.
    time_column: Option<String>,
    /// The decimal separator of quoted numbers.
    #[param(inline)]
    decimal: Option<Decimal>,
    /// For `check`: the rows have only `event` and `id`, as for `delete`.
    ids_only: Option<bool>,
}

/// `POST /v1/services/{service}/events`. After any other answer than 200, send the whole batch again.
#[utoipa::path(post, path = "/v1/services/{service}/events", operation_id = "post_events", tag = "experiments",
    params(("service" = String, Path), Options), request_body = EventBatch,
    responses((status = 200, description = "stores the valid events of a batch for the service's experiments", body = EventReceipt), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn add(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(service): Path<String>,
    options: Result<Query<Options>, QueryRejection>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<EventReceipt>, ApiError> {
    let batch = read(&app, &principal, service, dialect(options, None)?, body).await?;
    let found = store(&app, batch, Delivery::Events).await?;
    count(
        &app,
        &found,
        [EventResult::Accepted, EventResult::Duplicate],
    );
    Ok(Json(found.into()))
}

/// `POST /v1/services/{service}/events/{action}`. For `delete`, a row needs only `event` and `id`.
#[utoipa::path(post, path = "/v1/services/{service}/events/{action}", operation_id = "amend_events", tag = "experiments",
    params(("service" = String, Path), ("action" = inline(EventAction), Path), Options), request_body = EventBatch,
    responses((status = 200, description = "looks up (`check`), corrects (`replace`) or deletes (`delete`) the events of a batch", body = EventFindings), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn amend(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    path: Result<Path<(String, EventAction)>, PathRejection>,
    options: Result<Query<Options>, QueryRejection>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<EventFindings>, ApiError> {
    let Path((service, action)) = path
        .map_err(|_| ApiError::bad_request("the action must be `check`, `replace` or `delete`"))?;
    let dialect = dialect(options, Some(action))?;
    let mut batch = read(&app, &principal, service.clone(), dialect, body).await?;
    let (delivery, results): (fn(_) -> _, _) = match action {
        EventAction::Check => {
            let check = move || {
                Ok(Json(
                    app.experiments
                        .look_up(&batch.events)
                        .map(|statuses| batch.forecast(&statuses))?,
                ))
            };
            return spawn_blocking(check).await?;
        }
        EventAction::Replace => (
            Delivery::Corrections,
            [EventResult::Accepted, EventResult::Replaced],
        ),
        EventAction::Delete => {
            batch.rejections.clear();
            (
                Delivery::Deletions,
                [EventResult::Ignored, EventResult::Deleted],
            )
        }
    };
    // The change is stored even if the client disconnects, so its audit entry must not depend on the request.
    let audited = tokio::spawn(async move {
        let action = format!("events_{}", <&str>::from(action));
        let found = store(&app, batch, delivery).await.inspect_err(|error| {
            record_unstored(&app, &principal, &action, Some(&service), error)
        })?;
        count(&app, &found, results);
        app.audit.record(AuditEntry {
            principal: Some(principal.name.clone()),
            action,
            service: Some(service),
            detail: json!({ "events": found.new + found.known, "changed": found.known }),
            outcome: AuditOutcome::Done,
        });
        Ok(Json(found))
    });
    audited.await?
}

fn dialect(
    options: Result<Query<Options>, QueryRejection>,
    action: Option<EventAction>,
) -> Result<Dialect, ApiError> {
    let Query(Options {
        timezone,
        time_format,
        time_column,
        decimal,
        ids_only,
    }) = options.map_err(|error| ApiError::bad_request(error.body_text()))?;
    let clock = Clock {
        now_ms: wall().unix_millis(),
        zone: timezone,
        format: time_format,
    };
    let ids_only = matches!(
        (action, ids_only),
        (Some(EventAction::Delete), _) | (Some(EventAction::Check), Some(true))
    );
    Ok(Dialect {
        clock,
        ids_only,
        decimal,
        columns: Vec::from_iter(time_column.map(|name| (Field::At, name))),
        ..Dialect::default()
    })
}

async fn read(
    app: &App,
    principal: &Principal,
    service: String,
    dialect: Dialect,
    body: Result<Bytes, BytesRejection>,
) -> Result<Batch, ApiError> {
    let active = app.active()?;
    if !active
        .compiled
        .plan
        .services()
        .iter()
        .any(|known| known.name == service)
    {
        return Err(unknown_service(&active, principal, &service));
    }
    let (body, mut rows) = (body::bytes(body)?, Vec::new());
    let experiments = Arc::clone(&app.experiments);
    let checked = spawn_blocking(move || {
        let read = event_file::read(&*body, &dialect, |_, row| {
            rows.push(row);
            rows.len() <= MAX_EVENTS
        });
        read.map_err(|error| {
            ApiError::bad_request(format!("the body is not a batch of events: {error}"))
        })?;
        if rows.len() > MAX_EVENTS {
            let detail = format!(
                "a batch has at most {MAX_EVENTS} events; split it, or use `ombre experiment import`"
            );
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, detail));
        }
        let own: Vec<_> = active.compiled.experiments_of(&service).collect();
        Ok(experiments.identify(Batch::check(&rows, &own, &dialect))?)
    });
    checked.await?
}

async fn store(
    app: &App,
    mut batch: Batch,
    delivery: fn(Vec<Event>) -> Delivery,
) -> Result<EventFindings, ApiError> {
    let intake = &app.experiments.intake;
    let known = if batch.events.is_empty() {
        Vec::new()
    } else {
        intake.store(delivery(take(&mut batch.events))).await?
    };
    if !batch.rejections.is_empty() {
        // The sender needs the reasons more than the results need their number.
        let _ = intake
            .store(Delivery::Rejections(take(&mut batch.rejections)))
            .await;
    }
    Ok(batch.findings(&known))
}

fn count(app: &App, found: &EventFindings, [new, known]: [EventResult; 2]) {
    for (result, count) in [
        (new, found.new),
        (known, found.known),
        (EventResult::Rejected, found.rejected.len()),
        (EventResult::Ignored, found.ignored.len()),
    ] {
        app.metrics.events(result).inc_by(count as u64);
    }
}
