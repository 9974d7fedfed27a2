//! The runner's side of a [job](ombre_release::jobs): which step comes next, given what the controller has answered.
//! It starts no process and sends no request, so a simulation can drive it as `ombre release` does.
//!
//! Each step is one command. The controller says which slot needs the build, so a
//! job that runs again resumes.

use crate::builds::{BuildsStatus, SlotUsage};
use ombre_release::builds::{BuildState, HomeState, RollState, Slot};
use ombre_release::jobs::Stage;
use ombre_release::machine::BuildRecord;

/// One job.
#[derive(Clone, Debug)]
pub struct Runner {
    /// `None` only for an undo to a build without an ID.
    pub build: Option<String>,
    /// Whether the next command may release a build that has ended before.
    pub retry: bool,
    has_smoke_test: bool,
    goal: Goal,
    step: Step,
}

/// What the job deploys its build for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Release,
    /// To make it the previous build, and switch back to that.
    Undo,
    /// To bring it home.
    Return,
}

/// What the runner does next. It waits within a step for as long as the controller says so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask for the slot that needs the build.
    Reserve,
    /// Run the deploy command for this slot.
    Deploy(String),
    /// Wait until this slot answers its readiness probe.
    AwaitReady(String),
    /// Run the smoke test.
    Test(String),
    /// Make the build the candidate.
    Release,
    /// Wait for its verdict.
    Follow,
    /// Move all users to the previous build.
    Switch,
    /// Wait until requests show whether this slot can serve them.
    ConfirmSwitch(Slot),
    /// Print the outcome of the release.
    Report,
    /// Print the outcome of the switch to this slot.
    ReportSwitch(Slot),
}

/// Why an undo does not start.
#[derive(Debug, thiserror::Error)]
pub enum UndoError {
    /// The slot with a candidate, and its service.
    #[error("{0} is being released: end that with `ombre rollback {1}` first")]
    Releasing(Slot, String),
    /// This stable slot had no predecessor.
    #[error(
        "there is nothing to undo: {0} is stable, and the controller knows no earlier stable build. Name it with `--undo --build BUILD -- DEPLOY`"
    )]
    NoPrevious(Slot),
    /// The controller does not know this build.
    #[error("the controller does not know build {0}: to release it, omit `--undo`")]
    Unknown(String),
}

/// Whether a release has stalled, so that its job stops waiting. An urgent job is about to lift the hold on home.
pub const fn ends_job(record: &BuildRecord, is_urgent: bool) -> bool {
    record.stalled && !(is_urgent && record.is_home_held)
}

impl Runner {
    /// A job that releases a build on the canary, and then on home.
    pub const fn release(build: Option<String>, retry: bool) -> Self {
        Self {
            build,
            retry,
            has_smoke_test: false,
            goal: Goal::Release,
            step: Step::Reserve,
        }
    }

    /// A job that deploys an earlier build again, by default the previous one.
    pub fn undo(
        build: Option<String>,
        is_urgent: bool,
        status: &BuildsStatus,
    ) -> Result<Self, UndoError> {
        let slots = &status.view.slots;
        let newest = status.view.builds.first();
        let is_unfinished = status.home.is_some_and(|home| home != HomeState::Serving)
            && newest.is_some_and(|it| it.state == BuildState::Undone);
        if status.is_rolling() {
            let build = build.or_else(|| status.previous.clone());
            return Self::undo_of_roll(build, status);
        }
        let is_undone = |id: &str| {
            status
                .view
                .build(id)
                .is_some_and(|it| it.state == BuildState::Undone)
        };
        // A second undo repeats the first. Going forward again needs the build.
        let is_repeated = is_unfinished || status.previous.as_deref().is_some_and(is_undone);
        let previous = match is_repeated {
            true => &slots.stable.build,
            false => &status.previous,
        };
        // In a watch, an undo that names no build may be meant for the candidate.
        let may_take_over = build.is_some()
            || status.jobs.iter().any(|job| {
                job.stage == Stage::Ramping.name() || job.stage == Stage::Returning.name()
            });
        let names_stable = build.is_some() && build == slots.stable.build;
        let build = build.or_else(|| previous.clone());
        let takes_over = is_urgent
            || may_take_over && build.is_some() && (names_stable || build != slots.stable.build);
        if slots.usage == SlotUsage::Candidate && slots.spare.build != build && !takes_over {
            return Err(UndoError::Releasing(
                slots.spare.clone(),
                slots.service.clone(),
            ));
        }
        let state = build
            .as_ref()
            .and_then(|id| Some(status.view.build(id)?.state));
        let (goal, step) = match (&build, state) {
            (None, _) if status.can_undo => (Goal::Undo, Step::Switch),
            (None, _) => return Err(UndoError::NoPrevious(slots.stable.clone())),
            (_, Some(BuildState::Promoted))
                if slots.stable.build != build
                    || slots.usage == SlotUsage::Candidate && slots.spare.build != build =>
            {
                (Goal::Undo, Step::Reserve)
            }
            // A build that was undone gets a canary again.
            (_, Some(_)) => (Goal::Release, Step::Reserve),
            // The build from before the first release has no ID yet.
            (_, None) if status.previous.is_none() && slots.stable.build.is_some() => {
                (Goal::Undo, Step::Reserve)
            }
            (Some(build), None) => return Err(UndoError::Unknown(build.clone())),
        };
        Ok(Self {
            goal,
            step,
            ..Self::release(build, state != Some(BuildState::Failed))
        })
    }

    /// Home may run two builds, so the controller decides whether this one may replace them.
    fn undo_of_roll(build: Option<String>, status: &BuildsStatus) -> Result<Self, UndoError> {
        if build.is_none() {
            return Err(UndoError::NoPrevious(status.view.slots.stable.clone()));
        }
        Ok(Self {
            goal: Goal::Undo,
            ..Self::release(build, true)
        })
    }

    /// Runs a smoke test before the release.
    pub const fn with_smoke_test(mut self, has_smoke_test: bool) -> Self {
        self.has_smoke_test = has_smoke_test;
        self
    }

    /// What to do now.
    pub const fn step(&self) -> &Step {
        &self.step
    }

    /// Whether its build is the stable one.
    pub fn is_stable(&self, status: &BuildsStatus) -> bool {
        status.view.slots.stable.build == self.build
    }

    /// How far the roll is that decides where its build's users are.
    pub fn roll(&self, status: &BuildsStatus) -> Option<RollState> {
        Some(status.roll_of(self.build.as_deref())?.state)
    }

    /// Goes on after a step has succeeded. `status` is the controller's last answer.
    pub fn advance(&mut self, status: &BuildsStatus) {
        let stable = &status.view.slots.stable;
        self.step = match (&self.step, self.goal) {
            (Step::Reserve, goal) => match &status.view.idle {
                Some(slot) => Step::Deploy(slot.clone()),
                None if goal == Goal::Undo => Step::ConfirmSwitch(stable.clone()),
                None => Step::Follow,
            },
            (Step::Deploy(slot), _) => Step::AwaitReady(slot.clone()),
            (Step::AwaitReady(_), _) if status.is_rolling() => Step::Release,
            // Home only gets a build that has had users.
            (Step::AwaitReady(slot), _) if self.has_smoke_test && !self.is_stable(status) => {
                Step::Test(slot.clone())
            }
            (Step::AwaitReady(_) | Step::Test(_), Goal::Undo) => Step::Switch,
            (Step::AwaitReady(_) | Step::Test(_), _) => Step::Release,
            (Step::Release, _) => Step::Follow,
            (Step::Follow, Goal::Release)
                if self.is_stable(status) && status.home == Some(HomeState::Outdated) =>
            {
                (self.goal, self.retry) = (Goal::Return, false);
                Step::Reserve
            }
            (Step::Follow, Goal::Release) if self.roll(status) == Some(RollState::Due) => {
                self.retry = false;
                Step::Reserve
            }
            (Step::Follow, _) => Step::Report,
            (Step::Switch, _) => Step::ConfirmSwitch(stable.clone()),
            (Step::ConfirmSwitch(wanted), _) if wanted == stable && wanted.build.is_some() => {
                (self.goal, self.retry) = (Goal::Release, false);
                Step::Reserve
            }
            (Step::ConfirmSwitch(wanted), _) => Step::ReportSwitch(wanted.clone()),
            (Step::Report | Step::ReportSwitch(_), _) => return,
        };
    }
}
