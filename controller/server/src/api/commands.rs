//! `POST /v1/services/{service}/commands`: what a person asks of a release, with actor and reason.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::error::ErrorCode;
pub(crate) use ombre_api::messages::CommandRequest;
use ombre_api::services::CommandResponse;
use ombre_delivery::envoys::AppliedDecisions;
use ombre_engine::CommandError;
use ombre_release::machine::{Command, CommandRequest as ReleaseCommand, Expected};
use ombre_runtime::metrics::CommandResult;
use ombre_runtime::terminal::is_invisible;
use ombre_status::given as command_sentence;
use serde::Serialize;
use xxhash_rust::xxh64::xxh64;

use super::audit::record_unstored;
use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::services::{find, no_release, shown};
use super::{App, body};

const LONGEST_ACTOR: usize = 200;
const LONGEST_REASON: usize = 2000;

/// `POST /v1/services/{service}/commands`: answered when the command is stored and carried out.
#[utoipa::path(post, path = "/v1/services/{service}/commands", operation_id = "command", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    request_body = CommandRequest,
    responses((status = 200, description = "runs a command on a release, and returns its effect and the updated release", body = CommandResponse), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(crate) async fn post(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<CommandResponse>, ApiError> {
    let CommandRequest {
        command,
        actor,
        reason,
        if_phase,
        if_weight,
        force,
        gate,
        id,
    } = body::json(body, "a command")?;
    if gate.is_some() && command != Command::Approve {
        return Err(ApiError::bad_request(
            "`gate` is only valid with the command `approve`",
        ));
    }
    let actor = signature(&principal, actor.as_deref(), &reason)?;
    let key = request_key(&principal, id.as_deref(), &(&name, command, &gate))?;
    let request = ReleaseCommand {
        command,
        actor,
        reason,
        expected: Expected {
            phase: if_phase,
            share: if_weight,
            is_unfailed: !force,
        },
        gate,
        key,
    };
    let before = find(&app, &principal, &name).await.ok();
    let given = request.clone();
    let mut peers = Vec::new();
    let scope = principal.services.clone();
    let done = match app
        .releases
        .command_within(name.clone(), request, scope)
        .await
    {
        Ok(Ok(moved)) => {
            peers = moved;
            Ok(())
        }
        Ok(Err(foreign)) => {
            let error = ApiError::forbidden(foreign.to_string());
            record_unstored(&app, &principal, command.into(), Some(&name), &error);
            return Err(error);
        }
        Err(error) => Err(error),
    };
    app.metrics.commands(command.into(), result(&done)).inc();
    let repeated = match done {
        Ok(()) => None,
        Err(repeated @ CommandError::Repeated(_)) => Some(repeated.to_string()),
        Err(error) => {
            // The store has the refusals of a release.
            let is_recorded = matches!(error, CommandError::Refused(_));
            let error = match error {
                CommandError::NoRelease(_) => no_release(&app, &principal, &name),
                CommandError::Refused(refusal) if command.refusal_when_done() == Some(refusal) => {
                    ApiError::from(error).with_code(ErrorCode::AlreadyDone)
                }
                other => other.into(),
            };
            if !is_recorded {
                record_unstored(&app, &principal, command.into(), Some(&name), &error);
            }
            return Err(error);
        }
    };
    let release = find(&app, &principal, &name).await?;
    let moved = repeated.is_none() && before.is_none_or(|before| before.since != release.since);
    let names = app
        .active()
        .ok()
        .and_then(|it| Some(it.compiled.slots.builds.get(&name)?.names()));
    let mut done = repeated.unwrap_or_else(|| match moved {
        true => release.why.clone(),
        false => command_sentence(
            &given,
            &names.unwrap_or_else(|| release.attempt()).candidate,
        ),
    });
    if !peers.is_empty() {
        done = format!("{done}; also applied to {}", peers.join(", "));
    }
    Ok(Json(CommandResponse {
        done,
        moved,
        release: shown(release, &AppliedDecisions::of(&app.envoys.list()))?,
    }))
}

/// Equal for a request and its repetitions. Another principal or another `content` may use the same id.
pub(super) fn request_key(
    principal: &Principal,
    id: Option<&str>,
    content: &impl Serialize,
) -> Result<Option<String>, ApiError> {
    let Some(id) = id else { return Ok(None) };
    // An unset variable of a shell would make all commands repetitions of the first.
    if id.trim().is_empty() {
        return Err(ApiError::bad_request(
            "`id` is empty: give it a value, or leave it out",
        ));
    }
    let all = serde_json::to_vec(&(&principal.name, id, content));
    let all = all.map_err(|error| ApiError::internal(&error))?;
    Ok(Some(format!("{:016x}", xxh64(&all, 0))))
}

/// The actor in the history. Both texts are shown in terminals and logs, where a control character could forge a line.
pub(super) fn signature(
    principal: &Principal,
    actor: Option<&str>,
    reason: &str,
) -> Result<String, ApiError> {
    let texts = [
        ("actor", actor, LONGEST_ACTOR),
        ("reason", Some(reason), LONGEST_REASON),
    ];
    for (field, text, longest) in texts {
        let Some(text) = text else { continue };
        if text.trim().is_empty() || text.len() > longest {
            let detail = format!("`{field}` must have 1 to {longest} bytes");
            return Err(ApiError::bad_request(detail));
        }
        if text.chars().any(is_invisible) {
            let detail = format!("`{field}` must be one line without control characters");
            return Err(ApiError::bad_request(detail));
        }
    }
    Ok(principal.actor(actor))
}

const fn result(done: &Result<(), CommandError>) -> CommandResult {
    match done {
        Ok(()) => CommandResult::Followed,
        Err(
            CommandError::NoRelease(_)
            | CommandError::Refused(_)
            | CommandError::PeerRefused(..)
            | CommandError::Unrouted(_)
            | CommandError::Returning(_)
            | CommandError::Repeated(_),
        ) => CommandResult::Refused,
        Err(CommandError::Store(_) | CommandError::Stopped) => CommandResult::Failed,
    }
}
