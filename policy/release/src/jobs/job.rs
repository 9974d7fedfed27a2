//! One job, and its stages.

use ombre_plan::outcomes::SmokeAnswer;
use ombre_plan::probe::ReadyCheck;
use ombre_plan::smoke::SmokeToken;
use serde::{Deserialize, Serialize};

use super::event::Refusal;
use crate::duration::Moment;

/// One run of `ombre release` with a deploy command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The principal and the run of its runner.
    pub id: String,
    /// Its build. An older runner names none when it stops the canary.
    pub build: Option<String>,
    /// Whether it may go before other jobs.
    pub kind: Kind,
    /// Where it stands.
    pub stage: Stage,
    /// When it entered that stage.
    pub since: Moment,
    /// When it times out, if its runner has said so. The runner stops a little earlier by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deadline: Option<Moment>,
}

/// Whether a job may go before others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Kind {
    /// It waits for its turn.
    Normal,
    /// A hotfix. It overtakes the earlier jobs, and takes over from a running release.
    Urgent,
    /// It does the same, to return to an earlier build.
    Undo,
}

/// Where a job stands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Stage {
    /// Another job or release goes first.
    Queued {
        /// When its runner came back after a silence that others shared.
        returned: Option<Moment>,
    },
    /// It is next, and waits until the slot has no users or open requests.
    Draining(Target),
    /// Its deploy command runs.
    Deploying,
    /// Envoys probe the slot.
    AwaitingReady(ReadyCheck),
    /// Its smoke test runs.
    Testing(SmokeTest),
    /// Its build is the candidate.
    Ramping,
    /// Its build is promoted, and can still be rolled back.
    Watching,
    /// An undo has deployed the earlier build, and waits for the rest of its release group.
    Switching,
    /// Users return to home.
    Returning,
    /// Its stop command runs for the canary.
    Stopping(Outcome),
    /// It ends as soon as its command has, because no other job may write to the slot before that. A smoke test keeps its
    /// token until then, so that its last requests do not reach the stable build.
    Ending(Outcome, Option<SmokeToken>),
    /// It holds nothing.
    Ended(Outcome),
}

/// The slot that a job waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The slot for a new build. Jobs get it in turn.
    Canary,
    /// The slot for the stable build, which needs no turn.
    Home,
}

/// Why a job ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Its build is stable, and at home if there is one.
    Promoted,
    /// Its build was rolled back or refused, or it has lost the slot.
    Failed,
    /// Its runner has left.
    Left,
    /// Its runner has been silent for a lease. It gets its claim back if it returns before another job needs that.
    Silent(Claim),
    /// Its deadline has passed.
    TimedOut,
    /// This operator has cancelled it.
    Cancelled(String),
    /// This later build went first.
    Overtaken(String),
}

/// What a job had when its runner fell silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Claim {
    /// A place in the queue.
    Place,
    /// The lease on the spare slot.
    Lease,
    /// That lease, for its stop command.
    StopLease,
    /// A released build.
    Release,
}

/// A smoke test, and what the canary has counted of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SmokeTest {
    pub(crate) token: SmokeToken,
    pub(super) reach: Reach,
    pub(super) has_failure: bool,
    /// When its command succeeded. The last reports are still on their way then.
    pub(crate) ended: Option<Moment>,
}

/// The best answer that a smoke test has got from the canary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reach {
    Unanswered,
    Answered,
    Served,
}

impl Job {
    pub(crate) fn has_build(&self, build: &str) -> bool {
        self.build.as_deref() == Some(build)
    }

    /// Why its runner must not go on, if something other than its own release has ended it.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        let (Stage::Ending(outcome, _) | Stage::Ended(outcome)) = &self.stage else {
            return None;
        };
        match outcome {
            Outcome::Cancelled(by) => Some(Refusal::Cancelled { by: by.clone() }),
            Outcome::TimedOut => Some(Refusal::TimedOut),
            Outcome::Overtaken(by) => Some(Refusal::Overtaken {
                build: self.build.clone()?,
                by: by.clone(),
            }),
            Outcome::Promoted | Outcome::Failed | Outcome::Left | Outcome::Silent(_) => None,
        }
    }
}

impl Stage {
    pub(crate) const QUEUED: Self = Self::Queued { returned: None };

    /// Its name in the API.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.into()
    }

    pub(super) const fn is_in_queue(&self) -> bool {
        matches!(self, Self::Queued { .. } | Self::Draining(Target::Canary))
    }

    pub(super) const fn has_lease(&self) -> bool {
        matches!(
            self,
            Self::Deploying
                | Self::AwaitingReady(_)
                | Self::Testing(_)
                | Self::Stopping(_)
                | Self::Ending(..)
        )
    }

    /// Whether the job has released its build, so that its next stage follows from that release.
    pub(super) const fn follows_release(&self) -> bool {
        !(self.is_in_queue() || self.has_lease() || self.has_ended())
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self, Self::Ended(_))
    }

    pub(super) const fn is_silent(&self) -> bool {
        matches!(self, Self::Ended(Outcome::Silent(_)))
    }

    pub(super) const fn outcome(&self) -> Option<&Outcome> {
        match self {
            Self::Stopping(outcome) | Self::Ending(outcome, _) | Self::Ended(outcome) => {
                Some(outcome)
            }
            _ => None,
        }
    }

    /// The end of a job that no longer runs a command. An earlier outcome stands.
    pub(super) fn ended(&self, outcome: Outcome) -> Self {
        Self::Ended(self.outcome().cloned().unwrap_or(outcome))
    }

    /// The stage of a job that has to end now, but whose command may still run.
    pub(super) fn interrupted(&self, outcome: Outcome) -> Self {
        match self {
            Self::Deploying | Self::Stopping(_) | Self::Ending(Outcome::Overtaken(_), None) => {
                Self::Ending(outcome, None)
            }
            Self::Testing(test) => Self::Ending(outcome, Some(test.token.clone())),
            Self::Ending(..) => self.clone(),
            _ => Self::Ended(outcome),
        }
    }

    /// The stage of a job whose runner has been silent for a lease.
    pub(super) fn silenced(&self) -> Self {
        Self::Ended(match self {
            Self::Stopping(_) => Outcome::Silent(Claim::StopLease),
            Self::Ending(outcome, _) => outcome.clone(),
            Self::Deploying | Self::AwaitingReady(_) => Outcome::Silent(Claim::Lease),
            // Its token ends here, and so the rest of its test would reach the stable build.
            Self::Testing(_) => Outcome::Failed,
            _ if self.is_in_queue() => Outcome::Silent(Claim::Place),
            _ => Outcome::Silent(Claim::Release),
        })
    }
}

impl SmokeTest {
    pub(super) const fn new(token: SmokeToken) -> Self {
        Self {
            token,
            reach: Reach::Unanswered,
            has_failure: false,
            ended: None,
        }
    }

    /// This test after more answers of the canary.
    pub(super) fn with(mut self, answers: &[SmokeAnswer]) -> Self {
        for answer in answers {
            match answer {
                SmokeAnswer::Served => self.reach = Reach::Served,
                SmokeAnswer::Answered => self.reach = self.reach.max(Reach::Answered),
                _ => self.has_failure = true,
            }
        }
        self
    }
}
