//! The jobs of a service: the runs of `ombre release` with a deploy command.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A job that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobView {
    /// Its service.
    pub service: String,
    /// The principal and the run of its runner.
    pub id: String,
    /// Its build.
    pub build: Option<String>,
    /// `normal`, `urgent` or `undo`.
    pub kind: String,
    /// `queued`, `draining`, `deploying`, `awaiting_ready`, `testing`, `ramping`, `watching`, `switching`, `returning`,
    /// `stopping`, or `ending` while an ended job's command still runs.
    pub stage: String,
    /// When it entered that stage, in Unix milliseconds.
    pub since: u64,
    /// What it does, as a phrase.
    pub text: String,
}

/// Ends the jobs of a build.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelRequest {
    /// The build. By default it is that of the running job, or else of the first one in the queue.
    pub build: Option<String>,
    /// The person who gives the command, if that is not the principal.
    pub actor: Option<String>,
    /// The reason.
    pub reason: String,
}

/// What a cancellation has done.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Cancellation {
    /// As a sentence.
    pub text: String,
    /// The jobs that are left.
    pub jobs: Vec<JobView>,
}
