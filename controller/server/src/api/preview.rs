//! `POST /v1/policy/preview`: what policy files would change.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::{Extension, Json};
use ombre_access::Principal;
use ombre_delivery::policies::preview::{InForce, Preview, ServicePreview, preview_with_hosts};
use ombre_language::problem::Problems;
use ombre_runtime::clock::wall;
use ombre_runtime::files::StoredFiles;
use ombre_store::{IncludedFile, PolicyFile};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use utoipa::ToSchema;

use super::auth::scoped::Scoped;
use super::errors::{ApiError, Conflict, Invalid, TooLarge, Unavailable};
use super::{App, body};

/// A preview takes up to some seconds of a core, and the release loop needs the others.
static ONE_AT_A_TIME: Semaphore = Semaphore::const_new(1);

/// Policy files to compare with those in force.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewRequest {
    /// The files. Each stands for the one in force that has its services, or else its name. The others stay.
    pub files: Vec<GivenFile>,
}

/// A policy file.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GivenFile {
    /// Its name in problems.
    pub name: String,
    /// What it says.
    pub text: String,
    /// The files that it refers to. Those of tokens may have hashes instead.
    #[serde(default)]
    pub included: Vec<GivenInclude>,
}

/// A file that a policy file refers to.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GivenInclude {
    /// How the policy file refers to it.
    pub reference: String,
    /// Its name in problems.
    pub name: String,
    /// What it says.
    pub text: String,
}

/// What would change, as text and as JSON.
#[derive(Serialize, ToSchema)]
pub(crate) struct PreviewResponse {
    text: String,
    preview: Preview,
}

/// `POST /v1/policy/preview`.
#[utoipa::path(post, path = "/v1/policy/preview", operation_id = "preview", tag = "policy",
    request_body = PreviewRequest,
    responses((status = 200, description = "returns what the given policy files would change, without applying them", body = PreviewResponse), Invalid, Conflict, TooLarge, Unavailable))]
pub(crate) async fn post(
    State(app): State<App>,
    Extension(principal): Extension<Arc<Principal>>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<PreviewResponse>, ApiError> {
    let PreviewRequest { files } = body::json(body, "a list of policy files")?;
    let files: Vec<PolicyFile> = files.into_iter().map(PolicyFile::from).collect();
    let permit = ONE_AT_A_TIME.acquire().await;
    let active = app.active()?;
    let (store, asker) = (Arc::clone(&app.store), Arc::clone(&principal));
    let hosts = app.publisher.hosts();
    let previewed = spawn_blocking(move || {
        // The work goes on when the client hangs up.
        let _permit = permit;
        for service in StoredFiles(&files).fields().services() {
            asker.check_service(service)?;
        }
        let releases = store.read(|store| store.releases())?;
        let in_force = InForce::of(&active, releases.into_values());
        let found = preview_with_hosts(&in_force, &files, &hosts, wall());
        let found = found.map_err(|problems| refused(&problems, &files, &asker))?;
        Ok::<Preview, ApiError>(found)
    });
    let mut preview = previewed.await??;
    let services = &principal.services;
    if !services.are_all() {
        let may_see = |it: &ServicePreview| services.contain(&it.change.service);
        preview.services.retain(may_see);
        // Clusters and listeners are those of all services.
        preview.other.clear();
        preview.changes = !preview.services.is_empty();
    }
    Ok(Json(PreviewResponse {
        text: preview.to_string(),
        preview,
    }))
}

/// A principal of some services sees the problems of its own files.
fn refused(problems: &Problems, files: &[PolicyFile], asker: &Principal) -> ApiError {
    let message = "the policy would be refused";
    if asker.services.are_all() {
        return ApiError::invalid(message, problems);
    }
    let names = files.iter().flat_map(|file| {
        let included = file.included.iter().map(|included| &included.path);
        included.chain([&file.path])
    });
    let names: BTreeSet<&String> = names.collect();
    let own = problems.iter().filter(|it| names.contains(&it.file));
    match Problems::none_of(own.cloned().collect()) {
        Err(own) => ApiError::invalid(message, &own),
        Ok(()) => {
            ApiError::bad_request("the policy would be refused: it conflicts with another file")
        }
    }
}

impl From<GivenFile> for PolicyFile {
    fn from(file: GivenFile) -> Self {
        let included = file.included.into_iter().map(|file| IncludedFile {
            reference: file.reference,
            path: file.name,
            text: file.text,
        });
        Self {
            path: file.name,
            text: file.text,
            included: included.collect(),
            accepted_at: wall(),
        }
    }
}

impl From<PolicyFile> for GivenFile {
    fn from(file: PolicyFile) -> Self {
        let included = file.included.into_iter().map(|file| GivenInclude {
            reference: file.reference,
            name: file.path,
            text: file.text,
        });
        Self {
            name: file.path,
            text: file.text,
            included: included.collect(),
        }
    }
}
