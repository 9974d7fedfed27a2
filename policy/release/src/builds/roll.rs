//! The roll: a build that has passed at its cap is deployed to home while home serves. An undo rolls an earlier build.
//!
//! ```text
//! (passed) -> Deploying -> Watched -> (over)
//!               ^   |         `-> Failed -> (home has recovered)
//!               `---' interrupted: only a rerun, an undo or a hotfix goes on
//! ```
//!
//! The canary keeps its users until home is ready, unless it fails or its build is undone. Meanwhile home has no known build, so that no pin, tag or note claims
//! one.

use serde::{Deserialize, Serialize};

use super::{
    Build, BuildRequest, BuildState, ChangeKind, RESERVATION, Reservation, Slot, Slots, Usage,
};
use crate::duration::{Millis, Moment};
use crate::finding::Count;
use crate::health::Monitor;
use crate::machine::Release;
use crate::roll_state::RollState;
use crate::tick::Sides;
use crate::triggers::relative::is_lower;

/// A home that is failing at the end of its watch gets this long to show that it was only restarting.
const RECOVERY_TIMEOUT: Millis = Millis::from_secs(15);
/// A failed watch is shown for at least this long, so that its job sees it.
const FAILURE_SHOWN: Millis = Millis::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Roll {
    Deploying(Deployment),
    /// A hotfix has taken the canary from this interrupted deployment. Home runs two builds until the next one.
    Preempted(Deployment),
    /// Home has had all users with its new build since then.
    Watched(Moment),
    Failed(Moment),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deployment {
    build: String,
    /// What all of home ran before the first attempt.
    from: Option<String>,
    is_undo: bool,
    /// `None` while it is interrupted.
    pub(super) reservation: Option<Reservation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failure: Option<RollFailure>,
}

/// The first sign during a roll that its build fails, with the failed and all recent requests of that slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RollFailure {
    /// The canary fails, and home would serve its users no better.
    Canary(Count),
    /// The canary has failed, and its users have moved to home.
    CanaryVacated(Count),
    /// Home has begun to fail.
    Home(Count),
}

impl Slots {
    /// The newest roll and its build. `release` is that of the service.
    #[must_use]
    pub fn roll_state(&self, release: Option<&Release>) -> Option<(RollState, &str)> {
        let (state, build) = match &self.roll {
            Some(Roll::Deploying(deployment)) => {
                let state = match deployment.reservation {
                    Some(_) => RollState::Deploying,
                    None => RollState::Interrupted,
                };
                return Some((state, &deployment.build));
            }
            _ if self.own(release).is_some_and(Release::is_roll_due) => {
                (RollState::Due, &self.spare.build)
            }
            Some(Roll::Preempted(deployment)) => {
                let has_hotfix_ended =
                    self.usage == Usage::Free || self.last.kind == ChangeKind::Failed;
                return has_hotfix_ended.then_some((RollState::Interrupted, &deployment.build));
            }
            Some(Roll::Watched(_)) => (RollState::Watching, &self.stable.build),
            Some(Roll::Failed(_)) => (RollState::Failed, &self.stable.build),
            None => return None,
        };
        Some((state, build.as_deref()?))
    }

    /// What has failed since the running roll began.
    #[must_use]
    pub fn roll_failure(&self) -> Option<RollFailure> {
        self.deployment()?.failure
    }

    /// Whether a deployment to home has begun, and neither ended nor made way for a hotfix.
    #[must_use]
    pub const fn is_rolling(&self) -> bool {
        self.deployment().is_some()
    }

    /// Whether their last change was the end of a roll's deployment.
    #[must_use]
    pub fn has_just_rolled(&self) -> bool {
        self.last.kind == ChangeKind::Rolled
    }

    /// The right to deploy to [`Self::deployed`].
    #[must_use]
    pub fn reservation(&self) -> Option<&Reservation> {
        match (self.deployment(), &self.usage) {
            (Some(deployment), _) => deployment.reservation.as_ref(),
            (None, Usage::Reserved(reservation)) => Some(reservation),
            (None, _) => None,
        }
    }

    /// The slots with home reserved for a build: one that has passed, one whose roll was interrupted, or an earlier one
    /// for an undo. A candidate that still runs must have passed.
    #[must_use]
    pub fn rolling(
        &self,
        request: &BuildRequest,
        release: Option<&Release>,
        now: Moment,
    ) -> Option<Self> {
        let build = request.command.build()?.to_owned();
        let mut next = self.next(ChangeKind::Other, now);
        let is_running = self.own(release).is_some_and(|it| !it.is_out());
        let is_candidate = is_running && self.spare.build.as_ref() == Some(&build);
        if !is_candidate {
            next.withdraw(release);
            next.usage = Usage::Free;
        }
        if is_running && !is_candidate {
            next.end(&self.spare, BuildState::Undone, now);
        }
        let before = self.unfinished();
        let resumed = before.filter(|it| it.build == build);
        next.roll = Some(Roll::Deploying(Deployment {
            from: before.map_or_else(|| self.stable.build.clone(), |it| it.from.clone()),
            is_undo: resumed.map_or(!is_candidate, |it| it.is_undo),
            reservation: Some(Reservation {
                owner: request.owner.clone(),
                build: Some(build.clone()),
                until: now.after(RESERVATION),
            }),
            build,
            failure: None,
        }));
        next.stable.build = None;
        Some(next)
    }

    /// The slots with the canary free for a hotfix. `None` unless a roll is interrupted.
    #[must_use]
    pub fn preempting_roll(&self, now: Moment) -> Option<Self> {
        let interrupted = self.deployment().filter(|it| it.reservation.is_none())?;
        let mut next = self.vacated(now);
        next.roll = Some(Roll::Preempted(interrupted.clone()));
        Some(next)
    }

    /// The slots after a slot has begun to fail during the roll. The canary's users leave it if home does better.
    #[must_use]
    pub fn following_roll(&self, monitors: Sides<&Monitor>, now: Moment) -> Option<Self> {
        let deployment = self.deployment().filter(|it| !it.is_undo)?;
        let canary = monitors.candidate.health().failing();
        let canary = canary.filter(|_| self.serial().is_some());
        let home = monitors.stable.present(now).unwrap_or_default();
        // A fix is rolled to a home that fails already.
        let before = self.stable_at_deployment.unwrap_or_default();
        let is_new = |it: &Count| it.ratio() > 2.0 * Count::from(before.error_counts()).ratio();
        let failure = match (canary, deployment.failure) {
            (Some(count), _) if is_lower(home.error_counts(), count.pair()) => {
                RollFailure::CanaryVacated(count)
            }
            (Some(count), None) => RollFailure::Canary(count),
            (None, None) => RollFailure::Home(monitors.stable.lasting_failure().filter(is_new)?),
            (_, Some(_)) => return None,
        };
        let mut next = match failure {
            RollFailure::CanaryVacated(_) => self.vacated(now),
            RollFailure::Canary(_) | RollFailure::Home(_) => self.clone(),
        };
        next.deployment_mut()?.failure = Some(failure);
        Some(next)
    }

    /// The slots once home has the rolled build. The canary's users return, and the watch begins.
    #[must_use]
    pub fn rolled(&self, now: Moment) -> Option<Self> {
        let Deployment { build, from, .. } = self.deployment()?;
        let mut next = self.next(ChangeKind::Rolled, now);
        for slot in self.undone_by_roll() {
            next.end(&slot, BuildState::Undone, now);
        }
        if from.as_ref() != Some(build) {
            next.previous.clone_from(from);
        }
        next.stable.build = Some(build.clone());
        next.end(&next.stable.clone(), BuildState::Promoted, now);
        next.usage = Usage::Free;
        next.roll = Some(Roll::Watched(now));
        next.is_monitored = true;
        next.has_later_attempt = false;
        Some(next)
    }

    /// The builds that the running undo replaces: home's, and the canary's.
    #[must_use]
    pub fn undone_by_roll(&self) -> Vec<Slot> {
        let Some(undo) = self.deployment().filter(|it| it.is_undo) else {
            return Vec::new();
        };
        let mut home = self.stable.clone();
        home.build.clone_from(&undo.from);
        let is_undone = |it: &Build| {
            Some(&it.id) == self.spare.build.as_ref() && it.state == BuildState::Undone
        };
        let has_canary = self.serial().is_some() || self.ended.iter().any(is_undone);
        let slots = [home]
            .into_iter()
            .chain(has_canary.then(|| self.spare.clone()));
        Vec::from_iter(slots.filter(|it| it.build.as_ref().is_some_and(|it| *it != undo.build)))
    }

    /// The slots after the watch has ended, or a failed home has recovered. `home` is `None` without `degrade`, and the
    /// controller has run since `started`.
    #[must_use]
    pub fn following_home(
        &self,
        home: Option<&Monitor>,
        started: Moment,
        now: Moment,
    ) -> Option<Self> {
        let is_failing = home.is_some_and(|it| it.health().failing().is_some());
        let has_lasted = home.is_some_and(|it| it.lasting_failure().is_some());
        let roll = match (self.roll.as_ref()?, self.watch_end(started)) {
            (_, Some(end)) if has_lasted || is_failing && now >= end.after(RECOVERY_TIMEOUT) => {
                Some(Roll::Failed(now))
            }
            (_, Some(end)) if !is_failing && now >= end => None,
            (Roll::Failed(at), _)
                if !is_failing && now.since(started.max(*at)) >= FAILURE_SHOWN =>
            {
                None
            }
            _ => return None,
        };
        Some(Self {
            roll,
            ..self.clone()
        })
    }

    /// Where an undo leads while home may run two builds.
    pub(super) fn way_back_from_roll(&self) -> Option<&str> {
        let deployment = self.unfinished()?;
        match deployment.is_undo {
            true => Some(&deployment.build),
            false => deployment.from.as_deref(),
        }
    }

    pub(super) fn rolled_build(&self) -> Option<&str> {
        Some(&self.deployment()?.build)
    }

    pub(super) const fn deployment_mut(&mut self) -> Option<&mut Deployment> {
        match &mut self.roll {
            Some(Roll::Deploying(deployment)) => Some(deployment),
            _ => None,
        }
    }

    const fn deployment(&self) -> Option<&Deployment> {
        match &self.roll {
            Some(Roll::Deploying(deployment)) => Some(deployment),
            _ => None,
        }
    }

    /// The deployment that has left home with two builds.
    pub(super) const fn unfinished(&self) -> Option<&Deployment> {
        match &self.roll {
            Some(Roll::Deploying(deployment) | Roll::Preempted(deployment)) => Some(deployment),
            _ => None,
        }
    }

    fn vacated(&self, now: Moment) -> Self {
        let mut next = self.next(ChangeKind::Other, now);
        next.withdraw(None);
        next.usage = Usage::Free;
        next
    }

    /// A restarted controller has not seen the watch so far.
    fn watch_end(&self, started: Moment) -> Option<Moment> {
        let Some(Roll::Watched(since)) = self.roll else {
            return None;
        };
        Some(match self.usage {
            // A reservation without a build is for stopping the canary.
            Usage::Free | Usage::Reserved(Reservation { build: None, .. }) => {
                since.max(started).after(self.watch.unwrap_or_default())
            }
            // A hotfix has taken the canary.
            _ => self.last.at,
        })
    }
}
