//! The jobs of a service. A job is one run of `ombre release` with a deploy command. Its *runner* is that process: it
//! asks for the slot, runs the commands, and reports. [`JobTable::step`] is the only place where a job changes its stage.
//!
//! ```text
//! Queued -> Draining -> Deploying -> AwaitingReady -> Testing -> Ramping -> Watching -> Ended -> Stopping
//!              ^                          |                                    |          ^
//!              |                          `-> Returning -----------------------|----------'
//!              `--------------------------- the same for home -----------------'
//! ```
//!
//! The place in the queue, the lease on the spare slot, the readiness probe and the smoke test's token all follow from
//! the stage, so they end with it. The machine knows nothing of Envoys or groups: the controller checks those, and passes
//! the result as an [`Offer`] or as [`Facts`]. It also carries out the [`Effect`]s.
//!
//! The table is stored with the service's slots. [`Heartbeats`] are not stored.

mod event;
mod facts;
mod heartbeats;
mod job;
mod machine;

use ombre_plan::smoke::SmokeToken;
use serde::{Deserialize, Serialize};

use crate::duration::Moment;
pub use event::{Applicant, Effect, Event, Milestone, Offer, Refusal, RollbackCause, Wait};
pub(crate) use facts::Spare;
pub use facts::{Facts, Takeover};
pub use heartbeats::{Heartbeats, LEASE, Liveness};
pub use job::{Claim, Job, Kind, Outcome, SmokeTest, Stage, Target};

/// The jobs of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobTable {
    /// In order of arrival. The newest ended ones stay, so that their runners learn why they have ended.
    pub(crate) jobs: Vec<Job>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) overtaken: Vec<OvertakenBuild>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) released: Option<ReleasedBuild>,
}

/// A build whose job a hotfix or an undo has overtaken. A rerun of that job would overwrite the later build too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OvertakenBuild {
    pub(crate) build: String,
    pub(crate) by: String,
}

/// What the newest release has inherited from its job, which it may outlive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReleasedBuild {
    pub(crate) build: String,
    pub(crate) kind: Kind,
    /// Separate commands and older runners send no heartbeats, so their release is never abandoned.
    pub(crate) has_heartbeats: bool,
    /// Whether the build has served a smoke test without a failure.
    pub(crate) is_smoke_tested: bool,
}

impl JobTable {
    /// The most jobs that wait for one service. As many ended ones are remembered.
    pub const MOST_QUEUED: usize = 32;

    /// The jobs that have not ended, in order of arrival.
    pub fn active(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(|job| !job.stage.has_ended())
    }

    /// The jobs that wait for their turn, in order.
    pub fn queue(&self) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(|job| job.stage.is_in_queue())
    }

    /// The job that has the lease on the spare slot.
    #[must_use]
    pub fn holder(&self) -> Option<&Job> {
        self.jobs.iter().find(|job| job.stage.has_lease())
    }

    /// The job that had the lease until its runner fell silent, at this time or later.
    #[must_use]
    pub fn lapsed_holder(&self, since: Moment) -> Option<&Job> {
        let has_lapsed = |job: &&Job| job.stage == Stage::Ended(Outcome::Silent(Claim::Lease));
        self.jobs
            .iter()
            .filter(has_lapsed)
            .find(|job| job.since >= since)
    }

    /// The token of the smoke test whose command runs.
    #[must_use]
    pub fn smoke_token(&self) -> Option<&SmokeToken> {
        match &self.holder()?.stage {
            Stage::Testing(test) => Some(&test.token),
            Stage::Ending(_, token) => token.as_ref(),
            _ => None,
        }
    }

    /// Whether a job of this build may still come: a script can rerun one that has left within its lease, and after an
    /// upgrade a job that follows its release is unknown until its next heartbeat.
    #[must_use]
    pub fn expects_job(&self, build: &str, liveness: &Liveness) -> bool {
        let may_come = |job: &Job| match job.stage {
            Stage::Ended(Outcome::Left) => liveness.has(&job.id),
            ref stage => !stage.has_ended(),
        };
        *liveness == Liveness::Presumed
            || self
                .jobs
                .iter()
                .any(|job| job.has_build(build) && may_come(job))
    }

    /// Whether a runner has just returned from a silence that it shared with others, which may be about to return too.
    #[must_use]
    pub fn is_regrouping(&self, now: Moment) -> bool {
        self.queue().any(|job| matches!(job.stage, Stage::Queued { returned: Some(at) } if now.since(at) < machine::REGROUP))
    }

    /// Whether this released build has lost the job that would bring it home.
    #[must_use]
    pub fn is_abandoned(&self, build: &str) -> bool {
        self.release_of(build).is_some_and(|it| it.has_heartbeats)
            && !self.active().any(|job| job.has_build(build))
    }

    /// The same, when no rerun is expected either.
    #[must_use]
    pub fn is_orphaned(&self, build: &str, liveness: &Liveness) -> bool {
        self.is_abandoned(build) && !self.expects_job(build, liveness)
    }

    /// Whether this build was released as a hotfix.
    #[must_use]
    pub fn is_hotfix(&self, build: &str) -> bool {
        self.release_of(build)
            .is_some_and(|it| it.kind == Kind::Urgent)
    }

    /// Whether this build has served a smoke test without a failure before its release.
    #[must_use]
    pub fn is_smoke_tested(&self, build: &str) -> bool {
        self.release_of(build).is_some_and(|it| it.is_smoke_tested)
    }

    /// Why a command for a build must not go on, whether its sender is a job or not. `stable` is the stable build.
    #[must_use]
    pub fn refusal(&self, sender: &Applicant<'_>, stable: Option<&str>) -> Option<Refusal> {
        let build = sender.build?;
        let own = self.job(sender.id).filter(|job| job.has_build(build));
        let of_build = || {
            let overtaken = self.overtaken.iter().find(|it| it.build == build)?;
            (!sender.is_retry).then(|| Refusal::Overtaken {
                build: build.to_owned(),
                by: overtaken.by.clone(),
            })
        };
        let refusal = own.and_then(Job::refusal).or_else(of_build);
        // The stable build overwrites nothing.
        refusal.filter(|it| Some(build) != stable || !matches!(it, Refusal::Overtaken { .. }))
    }

    fn job(&self, id: &str) -> Option<&Job> {
        self.jobs.iter().find(|job| job.id == id)
    }

    fn release_of(&self, build: &str) -> Option<&ReleasedBuild> {
        self.released.as_ref().filter(|it| it.build == build)
    }
}

#[cfg(test)]
mod tests;
