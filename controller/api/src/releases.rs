//! One record for each release. Chat messages, `ombre releases` and the console all show these.

use serde::{Deserialize, Serialize};
use strum::Display;
use utoipa::ToSchema;

/// Releases, the newest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ReleaseRecords {
    /// The records.
    pub releases: Vec<ReleaseRecord>,
}

/// One attempt to ship a build, from its deployment to its return home.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseRecord {
    /// The service.
    pub service: String,
    /// The build's ID, or else the name of the candidate.
    pub build: String,
    /// How it has ended, or where it stands.
    pub result: ReleaseResult,
    /// Why it was not promoted, or did not stay so.
    pub cause: Option<String>,
    /// When it began, in Unix milliseconds.
    pub started: u64,
    /// When it ended, in Unix milliseconds.
    pub ended: Option<u64>,
    /// Who released it, unless an edit did.
    pub actor: Option<String>,
    /// The reason that they gave.
    pub reason: Option<String>,
    /// After a rollback, the sampled users who met the fault at its worst endpoint.
    pub users_affected: Option<u64>,
}

/// The result of a release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ReleaseResult {
    /// It has no verdict yet, or is being watched.
    #[default]
    Running,
    /// It is promoted, and has yet to return home.
    OnCanary,
    /// It has all users for good.
    Promoted,
    /// It is promoted, but its deployment to home or the return has failed.
    HomeFailed,
    /// Its job has failed before it got users.
    Failed,
    /// A fault or an operator has ended it.
    RolledBack,
    /// It was rolled back without proof of a fault.
    Withdrawn,
    /// An operator has cancelled its job.
    Cancelled,
    /// It was promoted, and later undone.
    Undone,
    /// Another release began before it had a result, or the history no longer has that result.
    Superseded,
    /// A result that a later version of ombre has added.
    #[serde(other)]
    Unknown,
}
