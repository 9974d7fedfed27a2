//! What the release loop is asked to do with a service's slots, and why it refuses.

use ombre_access::ServicePatterns;
use ombre_api::timestamp::short;
use ombre_plan::outcomes::ExpectedChange;
use ombre_plan::probe::ReadyCheck;
use ombre_plan::token::TokenHash;
use ombre_release::builds::{BuildCommand, BuildRefusal, BuildRequest, Slots};
use ombre_release::duration::{Millis, Moment};
use ombre_release::jobs::{self, Applicant, Effect, Event, Job, Offer, Refusal};

use crate::{CommandError, ForeignPeer};

/// A request for a service, with what the history needs.
#[derive(Clone, Debug)]
pub struct AuthorizedRequest {
    pub service: String,
    pub request: BuildRequest,
    pub intent: Intent,
    /// Whether the client repeats a command that is delayed.
    pub can_wait: bool,
    pub options: JobOptions,
    pub expected: Vec<ExpectedChange>,
    /// The services that its sender may operate.
    pub scope: ServicePatterns,
    pub actor: String,
    pub reason: String,
}

/// The flags of `ombre release` that the controller carries out.
#[derive(Clone, Copy, Debug, Default)]
pub struct JobOptions {
    pub is_urgent: bool,
    /// How long a reservation waits for open requests, from when the slot lost its users.
    pub drain: Millis,
    /// Whether the job is going to stop the canary.
    pub stops: bool,
    /// Whether it knows that home serves while it is deployed to.
    pub can_roll: bool,
    /// The rest of its `--timeout`.
    pub timeout: Option<Millis>,
}

impl AuthorizedRequest {
    /// Takes the build's intended changes. They weaken its checks, so the history and the audit log name them.
    pub fn declare(&mut self, changes: Vec<ExpectedChange>) {
        if !changes.is_empty() && matches!(self.request.command, BuildCommand::Release { .. }) {
            let texts = Vec::from_iter(changes.iter().map(|it| format!("`{it}`")));
            self.reason += &format!("; expects {}", texts.join(", "));
        }
        self.expected = changes;
    }

    /// Whether it is about a build that has never been stable.
    pub(super) fn is_new(&self, slots: &Slots) -> bool {
        self.request
            .command
            .build()
            .is_none_or(|build| match self.intent {
                Intent::UndoLease => !slots.may_return_to(build),
                _ => !slots.is_promoted(build),
            })
    }

    /// Its sender as a job.
    pub(super) fn applicant(&self) -> Applicant<'_> {
        let mut applicant = Applicant::new(&self.request.owner, self.request.command.build());
        if let Intent::UndoTo(build) = &self.intent {
            applicant.build = Some(build);
        }
        applicant.is_urgent = self.options.is_urgent;
        applicant.is_undo = self.intent == Intent::UndoLease;
        applicant.is_retry = self.request.retry;
        applicant.timeout = self.options.timeout;
        applicant
    }

    /// What a command means for the jobs, given what it would do to the slots.
    pub(super) fn event(&self, change: &Result<Option<Slots>, BuildError>) -> Event<'_> {
        let applicant = self.applicant();
        let offer = match change.as_ref().map_err(BuildError::wait) {
            Ok(Some(_)) => Offer::Free,
            Ok(None) => Offer::NotNeeded,
            Err(Some(Wait::Busy)) => Offer::Busy,
            Err(Some(Wait::NotReady | Wait::Timed)) => Offer::Draining,
            Err(None) => Offer::Refused,
        };
        let is_release = matches!(self.request.command, BuildCommand::Release { .. });
        let releases = is_release
            && matches!(change, Ok(Some(after)) if after.serial().is_some() || after.has_just_rolled());
        match self.intent {
            Intent::Lease | Intent::UndoLease => Event::Request(applicant, offer),
            Intent::StopLease if offer == Offer::Free => Event::Stop(applicant),
            Intent::Attended if releases => Event::Release(applicant),
            Intent::Plain if releases => Event::ReleaseUnattended(applicant),
            _ => Event::Tick,
        }
    }

    /// Whether it is an undo that takes the release group along.
    pub fn moves_group(&self) -> bool {
        self.request.command == BuildCommand::Undo
            && !self.request.force
            && !matches!(self.intent, Intent::Stable { .. })
    }
}

/// What a command means beyond its [`BuildRequest`]. It names the query of the route, which jobs turn into an [`Event`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    Plain,
    /// The reservation is a lease.
    Lease,
    /// The lease is for an undo.
    UndoLease,
    /// The lease is for stopping the canary.
    StopLease,
    /// The API has refused the command, which only counts as an attempt.
    Malformed,
    /// The owner of the lease is still deploying.
    Renew,
    /// It waits until the slot passes this check.
    Probe(ReadyCheck),
    /// It starts a smoke test, whose token lasts this long.
    Test(TokenHash, Millis),
    /// The job leaves without a release, or before its end.
    Abandon,
    /// A signal has ended the job, which takes its unpromoted build along.
    Interrupt(Interruption),
    /// The job of this release is going to send heartbeats.
    Attended,
    /// The job still waits for its verdict.
    Heartbeat,
    /// The undo goes to this build, and does nothing if that is stable.
    UndoTo(String),
    /// An operator names the stable slot.
    Stable {
        slot: String,
        build: Option<String>,
    },
}

/// Who has ended a job with a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    /// SIGINT: a person, who may have seen what ombre cannot.
    ByOperator,
    /// SIGTERM, which also comes from the timeout of a CI.
    BySystem,
}

/// Why the slots stay as they are.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error(
        "`{0}` has no slots: write `rollout: {{ slots: [blue, green], weight: 1 }}` with two of its versions, or name the member that has them"
    )]
    NoSlots(String),
    #[error(transparent)]
    Refused(#[from] BuildRefusal),
    #[error("no Envoy is connected to serve the build: start one, or see `ombre doctor`")]
    NoEnvoy,
    #[error("an Envoy has no cluster `{0}`: add it, and run `ombre init` again")]
    NoCluster(String),
    #[error(
        "the cluster `{0}` has no healthy host: deploy the build there, and wait until it is ready"
    )]
    NoHost(String),
    #[error(
        "these Envoys are behind, and may still send users to the idle slot: {0}; see `ombre envoys`, or pass `--force`"
    )]
    Behind(String),
    #[error(
        "the previous build lacks the writes since the promotion, because the service has a sync log: release a fix instead"
    )]
    SyncLog,
    #[error(
        "`{0}` is in the same release group, and its build has failed: release or retry that one first, or pass `--force`"
    )]
    PeerOut(String),
    #[error(
        "an override sends the users of {0} to the idle slot, so the build would get them at once: end it with `ombre override end SERVICE --reason WHY`"
    )]
    Overridden(String),
    #[error(
        "`{0}` is in the same release group, and cannot be reverted: {1}; use `--force` to revert only this service"
    )]
    PeerStays(String, Box<Self>),
    #[error(
        "`{0}` is in the same release group, and its previous build is not deployed: undo it too, or use `--force` to revert only this service"
    )]
    PeerPending(String),
    #[error(
        "`{0}` is in the same release group, and has a later build that may need this one: take that back first, or pass `--force`"
    )]
    PeerAhead(String),
    #[error(transparent)]
    Foreign(#[from] ForeignPeer),
    #[error(
        "the override of {0} would no longer apply to its users: end it with `ombre override end SERVICE --reason WHY`, or pass `--force`"
    )]
    LeavesOverride(String),
    #[error(
        "the store of {0} has yet to apply the sync log: see the controller's log if this lasts, or pass `--force`"
    )]
    Unsynced(String),
    #[error("these Envoys have disconnected, and send users to the idle slot if they still run: {0}; waiting for them until {until}, or pass `--force`", until = short(*.1))]
    Absent(String, Moment),
    #[error("{0} keeps its build until {until}, in case its users have to return; `--force` skips this wait", until = short(*.1))]
    Kept(String, Moment),
    #[error("{0} is draining: waiting for its open requests until {until}", until = short(*.1))]
    Draining(String, Moment),
    #[error(transparent)]
    Job(#[from] Refusal),
    #[error(
        "`--stop` needs `rollout.home` and no sync log, because the idle slot is still in use otherwise: remove the flag"
    )]
    NeverStopped,
    #[error(
        "this service has a cap, so home serves while it is deployed to: confirm that with `roll=true`, as `ombre release` does"
    )]
    CannotRoll,
    #[error("{slot} is being deployed to by {job}: wait, or end that job with `{cancel}`")]
    Leased {
        slot: String,
        job: String,
        cancel: String,
    },
    #[error("place {0} in the queue: {1}")]
    Queued(usize, Box<Self>),
    #[error("{0}; {1}")]
    Held(Box<Self>, String),
    #[error("waiting for the rollback of {0}")]
    RollingBack(String),
    #[error("the job of build {0} goes first")]
    Ahead(String),
    #[error("these Envoys have not confirmed the smoke test's token: {0}; see `ombre envoys`")]
    TokenPending(String),
    #[error("waiting for the Envoys to report the smoke test's requests")]
    SmokeReports,
    #[error("the job is cancelled, but its build was not rolled back: {0}")]
    NotRolledBack(CommandError),
    #[error("{0}, so home keeps the previous build: go back with `{1}`, or pass `--force`")]
    Failing(String, String),
    #[error(
        "a release is running: end it with `ombre rollback SERVICE --reason WHY`, or pass `--force`"
    )]
    Releasing,
    #[error("the pipeline of {0} has yet to bring it home")]
    Homecoming(String),
    #[error("{0}")]
    NeedsOperator(String),
    #[error("the controller has just started, and no Envoy has said yet which slot is stable")]
    Starting,
    #[error("`{0}` is not a slot of this service: see `ombre status`")]
    UnknownSlot(String),
    #[error(
        "the idle slot does not have a promoted build {0}: add the deploy command, as in `--undo --build {0} -- ./deploy`"
    )]
    NotPrevious(String),
    #[error("the command was not applied: {0}")]
    Unavailable(String),
}

/// Why a refusal may pass by itself.
#[derive(Clone, Copy)]
pub enum Wait {
    /// Another job or release has the slot.
    Busy,
    /// Envoys or stores have yet to catch up.
    NotReady,
    /// It ends at a known time, so every command waits for it.
    Timed,
}

impl BuildError {
    /// Whether the job was ended from outside, so that its runner exits as after a rollback.
    pub const fn is_dismissal(&self) -> bool {
        matches!(
            self,
            Self::Job(Refusal::Overtaken { .. } | Refusal::Cancelled { .. } | Refusal::TimedOut)
        )
    }

    /// A job of this service has the lease on `slot`.
    pub(super) fn leased(service: &str, slot: &str, job: &Job) -> Self {
        let of_build = |words| job.build.as_ref().map(|build| format!("{words} {build}"));
        Self::Leased {
            slot: slot.to_owned(),
            job: job.id.clone() + &of_build(" for build").unwrap_or_default(),
            cancel: format!("ombre release {service} --cancel")
                + &of_build(" --build").unwrap_or_default(),
        }
    }

    /// The route answers a wait like a refusal, with a code that clients retry. `cause` is why the slot is not free.
    pub(super) fn of_halt(halt: &Effect, cause: Option<Self>) -> Self {
        match halt {
            Effect::Refuse(refusal) => refusal.clone().into(),
            Effect::Wait(jobs::Wait::Turn { place, behind }) => {
                let ahead = || Self::Ahead(behind.clone().unwrap_or_default());
                Self::Queued(*place, cause.unwrap_or_else(ahead).into())
            }
            _ => Self::SmokeReports,
        }
    }

    /// `None` if asking again is of no use.
    pub fn wait(&self) -> Option<Wait> {
        match self {
            Self::Queued(_, cause) | Self::Held(cause, _) => cause.wait(),
            Self::Refused(BuildRefusal::Running { .. } | BuildRefusal::Reserved { .. })
            | Self::Leased { .. }
            | Self::Ahead(_)
            | Self::RollingBack(_)
            | Self::PeerPending(_)
            | Self::Homecoming(_) => Some(Wait::Busy),
            Self::NoEnvoy
            | Self::NoCluster(_)
            | Self::NoHost(_)
            | Self::Behind(_)
            | Self::Unsynced(_)
            | Self::TokenPending(_)
            | Self::Starting => Some(Wait::NotReady),
            Self::Kept(..) | Self::Absent(..) | Self::Draining(..) | Self::SmokeReports => {
                Some(Wait::Timed)
            }
            _ => None,
        }
    }
}
