//! `/v1/services/{service}/builds`: which build is in which slot, and the commands of `ombre release`.

mod request;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::builds::{BuildCommandRequest, BuildsStatus, SlotsView};
use ombre_api::error::ErrorCode;
use ombre_api::messages::Running;
use ombre_delivery::envoys::{AppliedDecisions, Presence};
use ombre_delivery::policies::compiled::Compiled;
use ombre_engine::{BuildError, Intent, ReleaseSnapshot, Wait, behind, moved_with};
use ombre_status::slots::{builds_status, slots_need, slots_view};

use super::audit::record_unstored;
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::services::{begun, check_known};
use super::{App, body};
use request::{check_ids, expected, signed};

/// `GET /v1/services/{service}/builds`.
#[utoipa::path(get, path = "/v1/services/{service}/builds", operation_id = "builds", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    responses((status = 200, description = "returns the slots of a service, and the outcomes of its recent builds", body = BuildsStatus), NotFound, Unavailable))]
pub(super) async fn get(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Result<Json<BuildsStatus>, ApiError> {
    view(&app, &principal, &name).await.map(Json)
}

/// `POST /v1/services/{service}/builds`: answered when the command is stored and published.
#[utoipa::path(post, path = "/v1/services/{service}/builds", operation_id = "build_command", tag = "releases",
    params(("service" = String, Path, description = "the service"),
        ("expect" = Option<Vec<String>>, Query, description = "with `release`: an intended change, like `GET /legacy/** 404`; repeatable"),
        ("wait" = Option<bool>, Query, description = "with `reserve`: answer 423 while users may still need the slot; implied by `rollout.home` and `rollout.watch`"),
        ("undo" = Option<bool>, Query, description = "with `lease=take`: the deployment is for an undo"),
        ("heartbeat" = Option<bool>, Query, description = "with `release`: another job may preempt it unless `reserve` with `lease=renew&heartbeat=true` follows every 20 seconds"),
        ("urgent" = Option<bool>, Query, description = "the build is a hotfix: it overtakes other jobs, and skips the schedule"),
        ("drain" = Option<String>, Query, description = "with `reserve`: answer 423 while the slot has open requests, for at most this duration"),
        ("ready" = Option<String>, Query, description = "with `lease=renew`: filters probe the slot at this URL, or for any answer if it is empty"),
        ("verify_build" = Option<bool>, Query, description = "with `ready`: the response must contain the build's ID"),
        ("smoke_hash" = Option<String>, Query, description = "with `lease=renew`: requests whose `x-stage-token` has this SHA-256 reach the leased slot; answers 409 until every Envoy has it"),
        ("smoke_timeout" = Option<String>, Query, description = "with `smoke_hash`: the token expires after this duration"),
        ("timeout" = Option<String>, Query, description = "with `lease`: the job is ended a minute after this duration"),
        ("stop" = Option<bool>, Query, description = "refuse the command if the service's idle slot must not be stopped"),
        ("roll" = Option<bool>, Query, description = "the sender can deploy to home while that serves; with a cap, `reserve` then returns home for a build that has passed"),
        ("lease" = Option<String>, Query, description = "with `reserve`: `take` makes the reservation exclusive to its `run` for 20 seconds, `stop` does so only for an unused canary, `renew` extends that, and `end` ends the job")),
    request_body = BuildCommandRequest,
    responses((status = 200, description = "reserves the idle slot, releases a build, or returns to the previous one", body = BuildsStatus), (status = 410, description = "this job was overtaken or cancelled, or has timed out"), (status = 423, description = "the idle slot is kept until the time in the message"), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn post(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
    RawQuery(query): RawQuery,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<BuildsStatus>, ApiError> {
    let sent = body::json(body, "a slot command")?;
    let query = query.unwrap_or_default();
    let declared = check_ids(&sent).and_then(|()| expected(&query));
    let mut signed = signed(&name, &principal, sent, &query)?;
    begun(&app).await?;
    check_known(&app, &principal, &name)?;
    match declared {
        Ok(expected) => signed.declare(expected),
        Err(error) => {
            signed.intent = Intent::Malformed;
            drop(app.releases.build(signed).await);
            return Err(error);
        }
    }
    let action: &str = (&signed.request.command).into();
    let peers = if signed.moves_group() {
        Vec::from_iter(
            moved_with(&app.active()?.compiled, &name)
                .into_iter()
                .map(str::to_owned),
        )
    } else {
        Vec::new()
    };
    let done = app.releases.build(signed).await.map_err(ApiError::from);
    let idle = done.inspect_err(|error| {
        // A delay is no refusal, and its retries would flood the audit log.
        if error.status() != StatusCode::LOCKED {
            record_unstored(&app, &principal, action, Some(&name), error);
        }
    })?;
    let mut status = view(&app, &principal, &name).await?;
    status.view.idle = idle;
    status.peers = peers;
    Ok(Json(status))
}

/// The slots of the principal's services.
pub(super) fn all<'a>(
    compiled: &'a Compiled,
    snapshot: &'a ReleaseSnapshot,
    principal: &'a Principal,
) -> impl Iterator<Item = SlotsView> + 'a {
    let own = compiled
        .policy
        .with_slots()
        .filter(|(service, _)| principal.services.contain(service));
    own.filter_map(|(service, _)| {
        let slots = compiled.policy.slots_of(service, &compiled.slots)?;
        Some(slots_view(service, &slots, snapshot.release(service)))
    })
}

async fn view(app: &App, principal: &Principal, name: &str) -> Result<BuildsStatus, ApiError> {
    let snapshot = begun(app).await?;
    check_known(app, principal, name)?;
    let active = app.active()?;
    let slots = active
        .compiled
        .policy
        .slots_of(name, &active.compiled.slots);
    let (slots, release) = (
        slots.ok_or_else(|| BuildError::NoSlots(name.to_owned()))?,
        snapshot.release(name),
    );
    let envoys = app.envoys.list();
    let (serving, running) =
        AppliedDecisions::of(&envoys).count(slots.swapped.or(Some(active.revision)));
    let mut status = builds_status(name, &slots, release);
    status.view.envoys = Running { serving, running };
    status.view.failed_peers = failed_peers(&snapshot, principal, name);
    app.releases
        .add_progress(name, &slots, release, &mut status);
    let release_time = active.compiled.policy.release_time_of(name);
    status.bypasses = app.configurations.bypasses(&active.compiled.policy, name);
    status.release_seconds = release_time.map(|it| it.get() / 1000);

    let health = &active.compiled.slots.health;
    let has_failed_over = active
        .compiled
        .policy
        .front_failover(name, health)
        .is_some();
    if let Some(roll) = status.roll.as_mut().filter(|_| has_failed_over) {
        roll.text += ". Meanwhile its clients fail over to another version";
    }

    let trial = app.releases.stable_trial(name);
    let blame = app.releases.blame(name);
    let now = app.releases.now();

    status.warnings.extend(slots_need(
        name,
        &slots,
        release,
        trial,
        blame.as_ref(),
        now,
    ));
    status.warnings.extend(behind(&envoys, slots.swapped, &[Presence::Left]).map(|names| format!("these Envoys have disconnected, and may send users to {} if they still run: {names}", slots.spare.name)));
    Ok(status)
}

fn failed_peers(snapshot: &ReleaseSnapshot, principal: &Principal, name: &str) -> Vec<String> {
    let own = snapshot.service(name);
    let group = own.and_then(|view| view.group.as_ref());
    let peers = snapshot
        .services
        .iter()
        .filter(|view| group.is_some() && view.group.as_ref() == group && view.service != name);
    let failed =
        peers.filter(|view| view.state.is_out() && principal.services.contain(&view.service));
    failed.map(|view| view.service.clone()).collect()
}

impl From<BuildError> for ApiError {
    fn from(error: BuildError) -> Self {
        let (status, code) = match (&error, error.wait()) {
            (BuildError::NoSlots(_), _) => return Self::not_found(error.to_string()),
            (BuildError::Foreign(_), _) => return Self::forbidden(error.to_string()),
            (BuildError::Unavailable(_), _) => return Self::unavailable(error.to_string()),
            _ if error.is_dismissal() => (StatusCode::GONE, ErrorCode::Conflict),
            (_, Some(Wait::Busy)) => (StatusCode::CONFLICT, ErrorCode::SlotBusy),
            (_, Some(Wait::NotReady)) => (StatusCode::CONFLICT, ErrorCode::SlotNotReady),
            (_, Some(Wait::Timed)) => (StatusCode::LOCKED, ErrorCode::SlotNotReady),
            (_, None) => (StatusCode::CONFLICT, ErrorCode::Conflict),
        };
        Self::new(status, error.to_string()).with_code(code)
    }
}
