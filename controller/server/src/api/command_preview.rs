//! `POST /v1/services/{service}/commands/preview`: what a command would do. The release computes it as it would for the
//! command itself, and nothing is stored.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_api::schemas;
use ombre_engine::trial_request;
use ombre_release::machine::Command;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::errors::{ApiError, Conflict, Invalid, NotFound, TooLarge, Unavailable};
use super::fleet::ReleaseSummary;
use super::services::check_known;
use super::{App, body};

/// A command that is not given yet.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct CommandPreviewRequest {
    #[schema(value_type = schemas::Command)]
    command: Command,
}

/// `POST /v1/services/{service}/commands/preview`.
#[utoipa::path(post, path = "/v1/services/{service}/commands/preview", operation_id = "preview_command", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    request_body = CommandPreviewRequest,
    responses((status = 200, description = "returns the release as it would be after a command, without running the command", body = ReleaseSummary), Invalid, NotFound, Conflict, TooLarge, Unavailable))]
pub(super) async fn post(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<ReleaseSummary>, ApiError> {
    let CommandPreviewRequest { command } = body::json(body, "a command")?;
    let request = trial_request(command, &principal.name);
    let after = app.releases.preview(name, request).await?;
    Ok(Json(ReleaseSummary::from(&after)))
}

/// The commands that a release would follow now.
#[derive(Serialize, ToSchema)]
pub(super) struct CommandList {
    #[schema(value_type = Vec<String>)]
    commands: Vec<&'static str>,
}

/// `GET /v1/services/{service}/commands`.
#[utoipa::path(get, path = "/v1/services/{service}/commands", operation_id = "commands", tag = "releases",
    params(("service" = String, Path, description = "the service")),
    responses((status = 200, description = "lists the commands that apply to a release now", body = CommandList), NotFound, Unavailable))]
pub(super) async fn list(
    State(app): State<App>,
    Path(name): Path<String>,
    Extension(principal): Extension<Arc<Principal>>,
) -> Result<Json<CommandList>, ApiError> {
    check_known(&app, &principal, &name)?;
    let commands = app.releases.applicable(name).await?;
    Ok(Json(CommandList { commands }))
}
