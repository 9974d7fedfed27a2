//! The controller as a whole.
#![expect(
    missing_docs,
    reason = "a comment on a field is part of the OpenAPI document"
)]

use ombre_language::policy::ServiceApis;
use ombre_language::problem::Problem;
use ombre_plan::document::Revision;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::envoys::EnvoyView;
use crate::health::ServiceHealth;
use crate::jobs::JobView;
use crate::messages::{Attention, Controller, PolicyStatus};
use crate::schemas;

/// The controller as a whole.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Status {
    pub version: String,
    /// The abbreviated commit that the controller was built from. `null` if the build did not know it.
    pub commit: Option<String>,
    pub started_at: String,
    pub uptime_seconds: u64,
    pub ready: bool,
    /// What needs a person, the most urgent first. Empty while all is well.
    pub needs_person: Vec<Attention>,
    pub policy: Option<PolicyStatus>,
    /// The versions of the services with `degrade`. A failing one needs attention there, and not in `needs_person`, for
    /// which `ombre doctor` fails.
    #[serde(default)]
    pub health: Vec<ServiceHealth>,
    /// The API versions and the slots of the services with `bind`, which `ombre doctor` compares with Envoy's routes.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    pub apis: Vec<ServiceApis>,
    /// The runs of `ombre release` that have not ended.
    #[serde(default)]
    pub jobs: Vec<JobView>,
    /// What the active policy says otherwise than its authors probably expect. No check fails because of a note.
    #[schema(value_type = Vec<schemas::Problem>)]
    pub notes: Vec<Problem>,
    pub decisions: Option<DecisionsStatus>,
    /// Policy files whose newest version is not active.
    pub refused_files: Vec<RefusedFile>,
    /// Why nothing can be stored, or that the disk is full, if that is so.
    pub store_error: Option<String>,
    /// The controllers that share a PostgreSQL database. Empty with SQLite, and while the database is unreachable.
    pub controllers: Vec<Controller>,
    pub envoys: Vec<EnvoyView>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DecisionsStatus {
    #[schema(value_type = u64)]
    pub revision: Revision,
    #[schema(value_type = Vec<schemas::Problem>)]
    pub without_effect: Vec<Problem>,
}

/// A policy file whose newest version is refused.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RefusedFile {
    pub file: String,
    pub since: String,
    /// Whether its last good version is active.
    pub has_last_good: bool,
    #[schema(value_type = Vec<schemas::Problem>)]
    pub problems: Vec<Problem>,
}
