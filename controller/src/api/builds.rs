//! `/v1/services/{service}/builds`: which build is in which slot, and the commands of `ombre release`.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use ombre_api::builds::{BuildAction, BuildCommandRequest, BuildsStatus, BuildsView, SlotsView};
use ombre_api::error::ErrorCode;
use ombre_plan::outcomes::ExpectedChange;
use ombre_release::builds::{BuildCommand, BuildRefusal, BuildRequest, Slots};

use super::audit::record_unstored;
use super::commands::signature;
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::services::{begun, check_known};
use super::{App, body};
use crate::access::Principal;
use crate::envoys::{AppliedDecisions, Presence};
use crate::policies::compiled::Compiled;
use crate::releases::{
    BuildError, Intent, ReleaseSnapshot, Running, SignedRequest, behind, moved_with, slots_need,
    slots_view,
};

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
        ("heartbeat" = Option<bool>, Query, description = "with `release`: another job may take over unless `reserve` with `lease=renew&heartbeat=true` follows every 20 seconds"),
        ("lease" = Option<String>, Query, description = "with `reserve`: `take` makes the reservation exclusive to its `run` for 20 seconds, `renew` extends that, and `end` frees the slot")),
    request_body = BuildCommandRequest,
    responses((status = 200, description = "reserves the idle slot, releases a build, or returns to the previous one", body = BuildsStatus), (status = 423, description = "the idle slot is kept until the time in the message"), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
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
        Ok(expected) => signed.expected = expected,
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
    let mut status = BuildsStatus::from(BuildsView {
        slots: slots_view(name, &slots, release),
        builds: slots.builds(release).collect(),
        envoys: Running { serving, running },
        idle: None,
        failed_peers: failed_peers(&snapshot, principal, name),
    });
    let watch = app.releases.stable_watch(name);
    let now = app.releases.now();
    status.home = slots.home_state(release);
    status.previous = slots.previous().map(str::to_owned);
    status.can_undo = slots.can_undo();
    status.later_attempt = slots.has_later_attempt();
    status.queue = slots.jobs.queue.iter().map(|it| it.build.clone()).collect();
    status.on_trial = slots.is_on_trial(now) && watch.is_some_and(|it| !it.is_proven());
    status
        .warnings
        .extend(slots_need(name, &slots, release, watch, now));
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

fn signed(
    service: &str,
    principal: &Principal,
    sent: BuildCommandRequest,
    query: &str,
) -> Result<SignedRequest, ApiError> {
    let BuildCommandRequest {
        command,
        build,
        slot,
        run,
        retry,
        force,
        actor,
        reason,
    } = sent;
    let has = |flag: &str| query.split('&').any(|pair| pair == flag);
    let lease = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == "lease");
    let leased = match lease.as_ref().map(|(_, value)| &**value) {
        None => Intent::Plain,
        Some("take") if has("undo=true") => Intent::UndoLease,
        Some("take") => Intent::Lease,
        Some("renew") if has("heartbeat=true") => Intent::Heartbeat,
        Some("renew") => Intent::Renew,
        Some("end") => Intent::Abandon,
        Some(_) => {
            return Err(ApiError::bad_request(
                "`lease` must be `take`, `renew` or `end`",
            ));
        }
    };
    let (command, intent) = match (command, build, slot) {
        (BuildAction::Reserve, build, None) => (BuildCommand::Reserve { build }, leased),
        (BuildAction::Release, Some(build), slot) if has("heartbeat=true") => {
            (BuildCommand::Release { build, slot }, Intent::Attended)
        }
        (BuildAction::Release, Some(build), slot) => {
            (BuildCommand::Release { build, slot }, Intent::Plain)
        }
        (BuildAction::Undo, build, Some(slot)) => {
            (BuildCommand::Undo, Intent::Stable { slot, build })
        }
        (BuildAction::Undo, build, None) => (
            BuildCommand::Undo,
            build.map_or(Intent::Plain, Intent::UndoTo),
        ),
        _ => {
            return Err(ApiError::bad_request(
                "`release` needs `build`, and `reserve` takes no `slot`",
            ));
        }
    };
    let actor = signature(principal, actor.as_deref(), &reason)?;
    let owner = run.map_or_else(
        || actor.clone(),
        |run| format!("{} in run {run}", principal.name),
    );
    Ok(SignedRequest {
        service: service.to_owned(),
        request: BuildRequest {
            command,
            owner,
            retry,
            force,
        },
        intent,
        can_wait: has("wait=true"),
        expected: Vec::new(),
        scope: principal.services.clone(),
        actor,
        reason,
    })
}

fn expected(query: &str) -> Result<Vec<ExpectedChange>, ApiError> {
    let pairs = form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == "expect");
    if pairs.clone().count() > ExpectedChange::MOST {
        return Err(ApiError::bad_request(format!(
            "`expect` may be given at most {} times",
            ExpectedChange::MOST
        )));
    }
    let changes: Result<_, _> = pairs
        .map(|(_, text)| text.parse::<ExpectedChange>())
        .collect();
    changes.map_err(|error| ApiError::bad_request(format!("`expect` is {error}")))
}

fn check_ids(sent: &BuildCommandRequest) -> Result<(), ApiError> {
    let mut ids = [("build", &sent.build), ("run", &sent.run)].into_iter();
    let Some((field, _)) = ids.find(|(_, id)| !id.as_deref().is_none_or(Slots::is_build_id)) else {
        return Ok(());
    };
    Err(ApiError::bad_request(format!(
        "`{field}` must be 1 to 200 letters, digits and `-_.+:/@=%`, such as a commit or a tag"
    )))
}

impl From<BuildError> for ApiError {
    fn from(error: BuildError) -> Self {
        let cause = match &error {
            BuildError::Queued(_, cause) => cause,
            error => error,
        };
        let code = match cause {
            BuildError::NoSlots(_) => return Self::not_found(error.to_string()),
            BuildError::Foreign(_) => return Self::forbidden(error.to_string()),
            BuildError::Unavailable(_) => return Self::unavailable(error.to_string()),
            BuildError::Refused(BuildRefusal::Running { .. } | BuildRefusal::Reserved { .. })
            | BuildError::Leased(..)
            | BuildError::Queued(..)
            | BuildError::Ahead(_)
            | BuildError::PeerPending(_)
            | BuildError::Homecoming(_) => ErrorCode::SlotBusy,
            BuildError::NoEnvoy
            | BuildError::NoCluster(_)
            | BuildError::NoHost(_)
            | BuildError::Behind(_)
            | BuildError::Unsynced(_)
            | BuildError::Starting => ErrorCode::SlotNotReady,
            // These end at a known time, so every command waits for them.
            BuildError::Kept(..) | BuildError::Absent(..) => {
                return Self::new(StatusCode::LOCKED, error.to_string())
                    .with_code(ErrorCode::SlotNotReady);
            }
            BuildError::Refused(_)
            | BuildError::SyncLog
            | BuildError::LeaseLost
            | BuildError::QueueFull
            | BuildError::Failing(..)
            | BuildError::Releasing
            | BuildError::NeedsOperator(_)
            | BuildError::UnknownSlot(_)
            | BuildError::NotPrevious(_)
            | BuildError::PeerOut(_)
            | BuildError::Overridden(_)
            | BuildError::LeavesOverride(_)
            | BuildError::PeerAhead(_)
            | BuildError::PeerStays(..) => ErrorCode::Conflict,
        };
        Self::new(StatusCode::CONFLICT, error.to_string()).with_code(code)
    }
}
