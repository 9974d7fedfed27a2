//! `POST /v1/delivery/outcomes`: filters report how the requests of judged services ended.

use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::StatusCode;
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_listen::Peer;
use ombre_plan::outcomes::{Report, ReportError};
use ombre_runtime::logging::LogLimit;
use ombre_runtime::metrics::ReportResult;
use ombre_runtime::store::Role;
use tracing::warn;

use super::App;
use super::delivery::check_node;
use super::errors::{ApiError, Forbidden, Invalid};

/// Refused reports, which their Envoys repeat.
static REFUSED: LogLimit = LogLimit::new();

/// `POST /v1/delivery/outcomes`. A report that is repeated counts once.
#[utoipa::path(post, path = "/v1/delivery/outcomes", operation_id = "report_outcomes", tag = "delivery",
    request_body(content = inline(schemas::Document), content_type = "application/vnd.ombre.outcomes"),
    responses((status = 204, description = "accepts a filter's report of request outcomes, and renews the leases on its shares"), (status = 202, description = "accepts it while no controller can roll a build back"), Invalid, Forbidden))]
pub(crate) async fn post(
    State(app): State<App>,
    peer: Option<Extension<Peer>>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let kept = keep(&app, peer.as_deref(), &principal, body).await;
    let result = match kept {
        Ok(()) => ReportResult::Accepted,
        Err(_) => ReportResult::Refused,
    };
    app.metrics.reports(result).inc();
    kept.map(|()| match can_roll_back(&app) {
        true => StatusCode::NO_CONTENT,
        false => StatusCode::ACCEPTED,
    })
}

/// Whether a leader reads this report, and can store what it decides.
fn can_roll_back(app: &App) -> bool {
    match app.store.role() {
        Role::Follower => true,
        Role::Isolated => false,
        Role::Standalone | Role::Leader => app.store.error().is_none(),
    }
}

async fn keep(
    app: &App,
    peer: Option<&Peer>,
    principal: &Principal,
    body: Body,
) -> Result<(), ApiError> {
    // A body that broke off has no client to read the answer.
    let bytes = to_bytes(body, Report::LARGEST).await;
    let bytes = bytes.map_err(|_| refusal(ReportError::TooLarge))?;
    let mut report = Report::decode(&bytes).map_err(refusal)?;
    (report.batch).retain_services(|service| principal.services.contain(service));
    check_node(peer, || &report.head.node)?;
    let has_room = app.outcomes.keep(report, bytes.len(), Instant::now());
    let full = || ApiError::unavailable("too many reports are queued; try again");
    has_room.then_some(()).ok_or_else(full)
}

fn refusal(error: ReportError) -> ApiError {
    let status = match error {
        ReportError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        _ => StatusCode::BAD_REQUEST,
    };
    if REFUSED.pass(status.as_str()) {
        warn!(reason = %error, "outcome report rejected");
    }
    ApiError::new(status, error.to_string())
}
