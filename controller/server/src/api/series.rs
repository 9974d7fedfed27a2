//! `GET /v1/services/{service}/series`: the evidence of a release over time.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_engine::series::{Point, RECENT, SeriesLimits};
use ombre_release::duration::Millis;
use ombre_store::SERIES_RETENTION;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::App;
use super::errors::{ApiError, Invalid, NotFound, Unavailable};
use super::services::find;
use super::store_queue::QUERIES;

const USUAL_SPAN: Millis = Millis::from_secs(3600);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct SeriesQuery {
    /// How far back: an hour by default, seven days at most. There is a point a minute; for 900 or less, one every 5 s since
    /// the controller's start.
    seconds: Option<u32>,
}

/// The evidence of a release over time.
#[derive(Serialize, ToSchema)]
pub(super) struct Series {
    /// The controller's time, in Unix milliseconds.
    now: u64,
    /// Oldest first. Times without a counted request have none.
    points: Vec<Point>,
    limits: SeriesLimits,
}

/// `GET /v1/services/{service}/series`.
#[utoipa::path(get, path = "/v1/services/{service}/series", operation_id = "series", tag = "releases",
    params(("service" = String, Path, description = "the service"), SeriesQuery),
    responses((status = 200, description = "returns time series of the evidence for a release's candidate and stable version", body = Series), Invalid, NotFound, Unavailable))]
pub(super) async fn get(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    Path(name): Path<String>,
    query: Result<Query<SeriesQuery>, QueryRejection>,
) -> Result<Json<Series>, ApiError> {
    let Query(query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    find(&app, &principal, &name).await?;
    let span = query
        .seconds
        .map_or(USUAL_SPAN, |it| Millis::from_secs(it.into()));
    let now = app.releases.now();
    let after = now.before(span.min(SERIES_RETENTION));
    let (mut recent, limits) = app.releases.series.recent(&name);
    recent.retain(|point| span <= RECENT && point.at > after.unix_millis());
    let stored = QUERIES
        .run(&app, move |store| {
            store.read(|store| store.series(&name, after))
        })
        .await?;
    let first_recent = recent.first().map_or(u64::MAX, |point| point.at);
    let stored = stored.iter().filter_map(|bytes| Point::decode(bytes));
    let points = stored.filter(|point| point.at < first_recent).chain(recent);
    Ok(Json(Series {
        now: now.unix_millis(),
        points: points.collect(),
        limits,
    }))
}
