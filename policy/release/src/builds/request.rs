//! What pipelines ask of a service's slots, and why that is refused.

/// A command with its sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildRequest {
    /// The command.
    pub command: BuildCommand,
    /// The pipeline that sends it.
    pub owner: String,
    /// Release the build even if an earlier release of it has ended.
    pub retry: bool,
    /// Take the slot from another pipeline.
    pub force: bool,
}

/// What a pipeline can do with the slots.
#[derive(Debug, Clone, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum BuildCommand {
    /// Reserve the idle slot for a deployment.
    Reserve {
        /// The build that will be deployed.
        build: Option<String>,
    },
    /// Make the idle slot the candidate.
    Release {
        /// The build that was deployed.
        build: String,
        /// The slot that it was deployed to.
        slot: Option<String>,
    },
    /// Return to the previous stable build.
    Undo,
}

/// Why the slots stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum BuildRefusal {
    #[error(
        "build {build} is being released on {slot}, and {stable} is its rollback target: wait for its outcome, or end it with `ombre rollback SERVICE --reason WHY`"
    )]
    Running {
        build: String,
        slot: String,
        stable: String,
    },
    #[error(
        "{slot} is reserved by {owner}: wait with `--idle --wait`, or preempt it with `--force` if that pipeline has ended"
    )]
    Reserved { slot: String, owner: String },
    #[error("the idle slot is {0}: reserve it with `--idle`, and deploy the build there")]
    OtherSlot(String),
    #[error(
        "{0} still has another build: reserve it with `--idle` and deploy, or pass `--slot {0}` if the build is there already"
    )]
    NotDeployed(String),
    #[error(
        "{0} does not run the previous stable build: to deploy that again, add the deploy command, as in `--undo --build BUILD -- ./deploy`"
    )]
    NoPrevious(String),
    #[error(
        "build {0} has been released before, and such an ID may name another build by now: pass `--retry` to release it again, or use an ID that changes with each build, such as the commit"
    )]
    MovingTag(String),
}

impl BuildCommand {
    /// The build that it names.
    #[must_use]
    pub fn build(&self) -> Option<&str> {
        match self {
            Self::Reserve { build } => build.as_deref(),
            Self::Release { build, .. } => Some(build),
            Self::Undo => None,
        }
    }
}
