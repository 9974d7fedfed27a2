//! The observations of filters about experiments. Every controller stores them itself.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_language::experiments::ExperimentSpec;
use ombre_listen::Peer;
use ombre_plan::experiments::{ObservationReport, Observations, Sighted};
use ombre_runtime::logging::LogLimit;
use tracing::warn;

use super::delivery::check_node;
use super::errors::{ApiError, Forbidden, Invalid, TooLarge, Unavailable};
use super::{App, body};

/// Refused reports, which their Envoys repeat.
static REFUSED: LogLimit = LogLimit::new();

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
            warn!(reason = %error, "observation report rejected");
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
    for spec in &app.active()?.compiled.experiments {
        discard_after_end(spec, &mut report.observed);
    }
    if !report.observed.is_empty() {
        app.experiments.intake.report(report, &app.store).await?;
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

/// Filters keep reporting an ended experiment with conversion windows. Only goals and logins within those are needed.
fn discard_after_end(spec: &ExperimentSpec, all: &mut [Observations]) {
    let (Some(end), Some(closes), Some(measured)) = (
        &spec.interventions.end,
        spec.closes(|_| true),
        &spec.measured,
    ) else {
        return;
    };
    for observed in all
        .iter_mut()
        .filter(|it| it.stratum.run == measured.stratum.run)
    {
        observed.sightings.retain(|it| match it.what {
            Sighted::Withheld | Sighted::Minted | Sighted::Returned => {
                it.at_ms <= end.since.unix_millis()
            }
            _ => it.at_ms <= closes.unix_millis(),
        });
        if observed.since_ms > closes.unix_millis() {
            observed.lost = 0;
        }
    }
}
