//! What the jobs of a service need to know of its slots, its release and their runners.

use ombre_plan::outcomes::SmokeAnswer;

use super::heartbeats::Liveness;
use super::job::{Outcome, Stage, Target};
use crate::duration::Moment;
use crate::roll_state::RollState;

/// The state of a service before a step. [`Slots::job_facts`](crate::builds::Slots::job_facts) collects it.
#[derive(Debug, Clone)]
pub struct Facts<'a> {
    /// The stable build.
    pub(crate) stable: Option<&'a str>,
    /// Whether that has yet to be deployed to home.
    pub(crate) is_away: bool,
    /// The newest roll, and its build.
    pub(crate) roll: Option<(RollState, &'a str)>,
    pub(crate) spare: Spare<'a>,
    pub(crate) liveness: Liveness,
    /// The recent answers to the running smoke test.
    pub(crate) smoke_answers: Vec<SmokeAnswer>,
    /// Whether every Envoy has reported since that test's command ended.
    pub(crate) has_smoke_reports: bool,
    /// Which job may take the canary from the candidate.
    pub takeover: Takeover,
    /// Whether the candidate is in a release group, which it cannot leave without changing its users.
    pub is_in_group: bool,
}

/// What the spare slot is used for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Spare<'a> {
    /// Nothing, since this time.
    Free(Moment),
    /// It has this previous build.
    Previous(Option<&'a str>),
    /// This owner has reserved it.
    Reserved(&'a str),
    /// This build's release is running, which puts its job in this stage.
    Candidate(&'a str, Stage),
    Failed,
}

/// Which job may have the candidate rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Takeover {
    /// None, because it is the stable build, and about to be home.
    Never,
    /// Only a hotfix, because an operator has a say in the release, it needs no job, or its return to home is stuck.
    ByHotfix,
    /// Any job, once the candidate's own has ended.
    IfAbandoned,
}

impl Facts<'_> {
    /// The stage of a job that follows the release of this build, and was in the stage `before`.
    pub(super) fn stage_of(&self, build: Option<&str>, before: &Stage) -> Stage {
        match &self.spare {
            Spare::Candidate(candidate, stage) if Some(*candidate) == build => stage.clone(),
            Spare::Previous(previous) if *previous == build && *before == Stage::Switching => {
                Stage::Switching
            }
            _ if build.is_none() || build != self.stable => Stage::Ended(Outcome::Failed),
            _ if self.is_in(RollState::Watching, build) => Stage::Watching,
            _ if !self.is_away => Stage::Ended(Outcome::Promoted),
            _ if *before == Stage::Returning => Stage::Ended(Outcome::Failed),
            _ => Stage::Draining(Target::Home),
        }
    }

    /// Whether this build goes to home, for which it needs no turn.
    pub(super) fn is_for_home(&self, build: &str) -> bool {
        self.stable == Some(build) || self.is_in(RollState::Due, Some(build))
    }

    fn is_in(&self, state: RollState, build: Option<&str>) -> bool {
        build.is_some_and(|build| self.roll == Some((state, build)))
    }

    /// The candidate's build, until it is promoted.
    pub(super) const fn ramping(&self) -> Option<&str> {
        match self.spare {
            Spare::Candidate(build, Stage::Ramping) => Some(build),
            _ => None,
        }
    }
}
