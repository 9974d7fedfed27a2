//! The slots of a service, and the commands for them.

use ombre_release::builds::{Build, BuildState, HomeState, Readiness, RollState};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::JobView;
use crate::messages::Running;
use crate::schemas;
pub use crate::slots::{SlotUsage, SlotsView};

/// What a pipeline can do with the slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum BuildAction {
    /// Reserve the idle slot for a deployment.
    Reserve,
    /// Make the idle slot the candidate.
    Release,
    /// Return to the previous stable build.
    Undo,
}

/// A command to the slots of a service. One that names a known build releases nothing.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BuildCommandRequest {
    /// What to do.
    pub command: BuildAction,
    /// The build. Required for `release`. With `undo`: the build to return to, which makes the command repeatable.
    pub build: Option<String>,
    /// With `release`: the slot that the build was deployed to. With `undo`: the slot that becomes stable, unchecked.
    pub slot: Option<String>,
    /// Tells the pipeline runs of one principal apart.
    pub run: Option<String>,
    /// Release the build even if an earlier release of it has ended.
    #[serde(default)]
    pub retry: bool,
    /// Overrule another pipeline's reservation, Envoys that are behind, and the release group.
    #[serde(default)]
    pub force: bool,
    /// The person who gives the command, if that is not the principal.
    pub actor: Option<String>,
    /// The reason.
    pub reason: String,
}

/// The slots of a service, and its recent builds.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct BuildsView {
    /// The slots.
    #[serde(flatten)]
    pub slots: SlotsView,
    /// The candidate and the last 50 builds before it, newest first.
    #[schema(value_type = Vec<schemas::Build>)]
    pub builds: Vec<Build>,
    /// How many Envoys know which slot is stable.
    pub envoys: Running,
    /// After `reserve`: the slot to deploy to. `null` if the build is known, and needs no deployment.
    pub idle: Option<String>,
    /// The other members of its release group whose builds have failed, and so take no part in its release.
    pub failed_peers: Vec<String>,
}

/// The slots and builds of a service, with what is left to do.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct BuildsStatus {
    /// The slots and builds.
    #[serde(flatten)]
    pub view: BuildsView,
    /// Whether home has the stable build: `serving`, `outdated`, `returning` or `failed`. `null` without a home.
    #[schema(value_type = Option<String>)]
    pub home: Option<HomeState>,
    /// With a cap, how far the newest build is on its way to home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roll: Option<RollView>,
    /// The build that was stable before the current one.
    pub previous: Option<String>,
    /// Whether the spare slot still has that build.
    #[serde(default)]
    pub can_undo: bool,
    /// Whether a pipeline has tried to release another build since. `ombre rollback` then undoes nothing.
    #[serde(default)]
    pub later_attempt: bool,
    /// Whether the last undo or return may still be reverted.
    #[serde(default)]
    pub on_trial: bool,
    /// The builds of the waiting jobs, in order.
    #[serde(default)]
    pub queue: Vec<String>,
    /// Whether the Envoys reach the leased slot: `ready`, `unready`, or `unknown` if none probes it.
    #[serde(default)]
    #[schema(value_type = String)]
    pub readiness: Readiness,
    /// While the slot is unready, the status of the last probe that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe_status: Option<u16>,
    /// The `node.id`s of the Envoys at which the slot is unready, while it is ready at others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unready_envoys: Vec<String>,
    /// Whether the slot is unready only because some Envoys or hosts get no answer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partly_ready: bool,
    /// Whether the slot is unready because its response shows another build than the one that was deployed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale_build: bool,
    /// Whether the slot refuses more calls of the default probe than the other slot, so that it is still starting.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starting: bool,
    /// Whether the streams of a build that has just been rolled back are still open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closing_streams: bool,
    /// The jobs that have not ended, in order of arrival.
    #[serde(default)]
    pub jobs: Vec<JobView>,
    /// How long the policy lets a build take until it is stable, without waits.
    #[serde(default)]
    pub release_seconds: Option<u64>,
    /// What an operator should know.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The Envoy routes that lead to a slot without following the filter, as far as the controller knows them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bypasses: Vec<String>,
    /// After an undo, the other members of the release group that went back too.
    #[serde(default)]
    pub peers: Vec<String>,
}

/// A build's deployment to home while that serves.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RollView {
    /// `due`, `deploying`, `interrupted`, `watching` or `failed`.
    #[schema(value_type = String)]
    pub state: RollState,
    /// The build.
    pub build: String,
    /// Where the users are, and what an operator can do.
    pub text: String,
    /// What has failed since the deployment began, and how to stop it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl RollView {
    /// The roll of this build.
    pub const fn new(state: RollState, build: String, text: String) -> Self {
        Self {
            state,
            build,
            text,
            failure: None,
        }
    }

    /// Whether a pipeline that waits for the outcome of `build` keeps waiting.
    pub fn is_running(&self, build: &str) -> bool {
        self.build == build && matches!(self.state, RollState::Deploying | RollState::Watching)
    }
}

impl BuildsStatus {
    /// How far the roll of a build is. Another build's roll that has begun counts too, because it replaces this one.
    pub fn roll_of(&self, build: Option<&str>) -> Option<&RollView> {
        let roll = self.roll.as_ref()?;
        let has_begun = matches!(roll.state, RollState::Deploying | RollState::Interrupted);
        (has_begun || build == Some(&roll.build)).then_some(roll)
    }

    /// Why the pipeline of a build fails, if a roll leaves its users somewhere else than on a healthy home with that build.
    pub fn roll_failure(&self, build: &str) -> Option<&str> {
        let roll = self.roll_of(Some(build))?;
        let has_failed = match self.view.build(build)?.state {
            _ if roll.build == build => {
                matches!(roll.state, RollState::Interrupted | RollState::Failed)
            }
            state => matches!(state, BuildState::Running | BuildState::Promoted),
        };
        has_failed.then_some(&roll.text)
    }

    /// Whether home may run two builds.
    pub fn is_rolling(&self) -> bool {
        self.roll_of(None).is_some()
    }
}

impl From<BuildsView> for BuildsStatus {
    fn from(view: BuildsView) -> Self {
        Self {
            view,
            home: None,
            roll: None,
            previous: None,
            can_undo: false,
            later_attempt: false,
            on_trial: false,
            queue: Vec::new(),
            readiness: Readiness::Unknown,
            probe_status: None,
            unready_envoys: Vec::new(),
            partly_ready: false,
            stale_build: false,
            starting: false,
            closing_streams: false,
            jobs: Vec::new(),
            release_seconds: None,
            warnings: Vec::new(),
            bypasses: Vec::new(),
            peers: Vec::new(),
        }
    }
}

impl BuildsView {
    /// The newest release of a build.
    pub fn build(&self, id: &str) -> Option<&Build> {
        self.builds.iter().find(|build| build.id == id)
    }
}
