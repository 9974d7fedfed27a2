//! What happens to the jobs of a service, and what the controller has to do about it.

use ombre_plan::probe::ReadyCheck;
use ombre_plan::smoke::SmokeToken;

use crate::duration::Millis;

/// What a runner or an operator says. A job is named by its ID.
#[derive(Debug, Clone)]
pub enum Event<'a> {
    /// Time has passed, or the facts have changed.
    Tick,
    /// A runner has sent a request. It precedes the event of that request, which may need the job's claim back.
    Heard(&'a str),
    /// A job asks for the spare slot.
    Request(Applicant<'a>, Offer),
    /// Its command still runs.
    Renew(&'a str),
    /// It has deployed its build, and waits until this check passes.
    Deployed(&'a str, ReadyCheck),
    /// It starts its smoke test.
    Test(&'a str, SmokeToken),
    /// A job's build is about to become the candidate.
    Release(Applicant<'a>),
    /// The same for a sender that is not going to send heartbeats.
    ReleaseUnattended(Applicant<'a>),
    /// An undo has deployed its build, which is about to become the previous one.
    Switch(&'a str),
    /// A job waits for its build's verdict. It may be the rerun of one that has gone.
    Follow(Applicant<'a>),
    /// A job gets the unused canary to stop it.
    Stop(Applicant<'a>),
    /// Its runner has no command running, and leaves.
    Leave(&'a str),
    /// An operator ends the jobs of a build. Without one, it is the build that has the service.
    Cancel {
        /// The build.
        build: Option<&'a str>,
        /// The operator.
        by: &'a str,
    },
}

/// A job as its runner describes it.
#[derive(Debug, Clone, Copy)]
pub struct Applicant<'a> {
    /// Its ID.
    pub id: &'a str,
    /// Its build.
    pub build: Option<&'a str>,
    /// Whether it is a hotfix.
    pub is_urgent: bool,
    /// Whether it returns to an earlier build.
    pub is_undo: bool,
    /// Whether it may release a build that was overtaken.
    pub is_retry: bool,
    /// The rest of its `--timeout`. An older runner keeps that to itself.
    pub timeout: Option<Millis>,
}

/// What the slots and the Envoys allow a job that asks for the spare slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Offer {
    /// It can have the slot.
    Free,
    /// Another job or release has it.
    Busy,
    /// It still has open requests, or may be needed as a way back.
    Draining,
    /// The build is released already, and needs no deployment.
    NotNeeded,
    /// Waiting would not help.
    Refused,
}

/// What the controller does after a step. A command goes ahead unless it has to wait or is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// The runner asks again later.
    Wait(Wait),
    /// The runner gives up.
    Refuse(Refusal),
    /// The lease has ended without a release.
    FreeSlot,
    /// A runner that has returned gets its lease back.
    ReserveSlot,
    /// The candidate is rolled back. For another job, that waits until the stable build is seen to do no worse.
    RollBack(RollbackCause),
    /// The history and the audit log get an entry.
    Record(Milestone),
}

/// What a runner waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// Its turn.
    Turn {
        /// Its place in the queue, counted from 1.
        place: usize,
        /// The build of a job that goes first. `None` if only the slot is missing.
        behind: Option<String>,
    },
    /// The last reports of its smoke test.
    Reports,
}

/// Why a runner or an operator is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum Refusal {
    #[error(
        "build {build} is not released, because it would overwrite the later build {by}: pass `--retry` to release it anyway"
    )]
    Overtaken { build: String, by: String },
    #[error("{by} has cancelled this job")]
    Cancelled { by: String },
    #[error("this job has exceeded its `--timeout`")]
    TimedOut,
    #[error("this pipeline no longer has the slot: run the command again")]
    LeaseLost,
    #[error("{0} jobs are waiting already: cancel some, or run this one again later")]
    QueueFull(usize),
    #[error(
        "the smoke test exited with 0, but the canary has answered none of its requests: send them through Envoy, with the header in `$OMBRE_SMOKE_HEADER`"
    )]
    Untested,
    #[error("the smoke test exited with 0, but the canary has failed all of its requests")]
    OnlyFailures,
    #[error("there is no such job to cancel: see `ombre status`")]
    NoJob,
}

/// Why a job has the candidate rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RollbackCause {
    /// The next job is a hotfix or an undo.
    Hotfix,
    /// No job would bring the candidate home, and another one waits.
    Abandoned,
    /// Its job is cancelled.
    Cancelled,
}

/// What a job has done that the slots do not show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Milestone {
    /// Envoys probe the slot at this URL.
    Probed(String),
    /// A smoke test has got its token.
    Tested,
    /// A running release has become a hotfix.
    Hurried,
    /// An operator has cancelled a job.
    Cancelled {
        /// Its build.
        build: Option<String>,
        /// The name of the stage that it was in.
        stage: &'static str,
    },
}

impl<'a> Applicant<'a> {
    /// A normal job without a timeout.
    #[must_use]
    pub const fn new(id: &'a str, build: Option<&'a str>) -> Self {
        Self {
            id,
            build,
            is_urgent: false,
            is_undo: false,
            is_retry: false,
            timeout: None,
        }
    }
}

impl From<Refusal> for Effect {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}
