//! `GET /v1/policy`: the files of the active policy.

use axum::Json;
use axum::extract::State;
use ombre_api::timestamp;
use ombre_language::load::{SourceFile, has_secret};
use ombre_plan::document::Revision;
use ombre_store::PolicyFile;
use serde::Serialize;
use tokio::task::spawn_blocking;
use utoipa::ToSchema;

use super::App;
use super::errors::{ApiError, Conflict};

/// The files of the active policy. Files that they refer to are left out: one may contain a token.
#[derive(Serialize, ToSchema)]
pub(crate) struct PolicyText {
    #[schema(value_type = u64)]
    revision: Revision,
    loaded_at: String,
    files: Vec<File>,
}

#[derive(Serialize, ToSchema)]
struct File {
    name: String,
    /// Absent when the file contains a secret. A policy with `token_file`, or with hashes of tokens, is shown.
    text: Option<String>,
}

/// `GET /v1/policy`.
#[utoipa::path(get, path = "/v1/policy", operation_id = "policy", tag = "policy",
    responses((status = 200, description = "returns the files of the active policy", body = PolicyText), Conflict))]
pub(crate) async fn get(State(app): State<App>) -> Result<Json<PolicyText>, ApiError> {
    let active = app.active()?;
    let (revision, loaded_at) = (active.revision, timestamp::text(active.loaded_at));
    // Reading a large policy takes a second.
    let files = spawn_blocking(move || active.files.iter().map(shown).collect());
    Ok(Json(PolicyText {
        revision,
        loaded_at,
        files: files.await.unwrap_or_default(),
    }))
}

fn shown(file: &PolicyFile) -> File {
    let (name, text) = (file.path.clone(), file.text.clone());
    let source = SourceFile { name, text };
    let is_secret = has_secret(&source);
    File {
        name: source.name,
        text: (!is_secret).then_some(source.text),
    }
}
