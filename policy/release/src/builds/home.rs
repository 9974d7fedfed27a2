//! The home slot: the cluster that everything outside ombre points at. It gets a build only after its promotion.

use serde::{Deserialize, Serialize};

use super::{BuildCommand, BuildState, ChangeKind, Slot, Slots, Usage};
use crate::duration::Moment;
use crate::machine::Release;

/// Whether the home slot serves the stable build.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HomeState {
    /// It does.
    Serving,
    /// The build has yet to be deployed there.
    Outdated,
    /// It has the build, and its users are returning.
    Returning,
    /// It failed when users returned. The build stays promoted.
    Failed,
}

impl Slots {
    /// `None` without a home. `release` is that of the service.
    #[must_use]
    pub fn home_state(&self, release: Option<&Release>) -> Option<HomeState> {
        Some(if *self.home.as_ref()? == self.stable.name {
            HomeState::Serving
        } else if !self.is_return() {
            HomeState::Outdated
        } else if self.own(release).is_some_and(Release::is_out) {
            HomeState::Failed
        } else {
            HomeState::Returning
        })
    }

    /// Whether the spare slot is home.
    #[must_use]
    pub fn is_away(&self) -> bool {
        self.home.as_ref() == Some(&self.spare.name)
    }

    /// Whether the candidate is the stable build, on its way home.
    #[must_use]
    pub fn is_return(&self) -> bool {
        self.serial().is_some() && self.has_one_build()
    }

    /// Whether home could take the users of a canary that dies, because it runs a promoted build.
    #[must_use]
    pub fn may_evacuate(&self) -> bool {
        self.is_away() && (self.is_spare_trusted || self.can_undo())
    }

    /// The slots after that. A deployment that was cut short leaves home's build unknown.
    #[must_use]
    pub fn evacuated(&self, now: Moment) -> Self {
        let mut next = self.next(ChangeKind::Other, now);
        if !self.has_one_build() {
            next.end(&self.spare, BuildState::Promoted, now);
            next.end(&self.stable, BuildState::Undone, now);
        }
        next.swap(Usage::Free);
        next.clear_spare();
        next
    }

    /// Whether users have returned to home before the end of its deployment.
    #[must_use]
    pub const fn is_home_early(&self) -> bool {
        self.is_home_early
    }

    /// The slot that the holder of the reservation deploys to.
    #[must_use]
    pub const fn deployed(&self) -> &Slot {
        if self.is_home_early || self.is_rolling() {
            &self.stable
        } else {
            &self.spare
        }
    }

    /// The slots with all users on the other one, while the stable build is being deployed to home. Its job keeps the
    /// lease, because an interrupted deploy command might leave no slot that serves.
    #[must_use]
    pub fn crossed_over(&self, now: Moment) -> Self {
        let mut next = self.next(self.last.kind, now);
        next.spare.build.clone_from(&self.stable.build);
        next.swap(self.usage.clone());
        next.is_home_early = !self.is_home_early;
        next.spare.build.take_if(|_| self.is_home_early);
        next
    }

    /// Whether a command brings the stable build home. Without a deployment, naming that build only repeats its result.
    pub(super) fn is_for_home(&self, command: &BuildCommand, release: Option<&Release>) -> bool {
        let is_due = matches!(
            self.home_state(release),
            Some(HomeState::Outdated | HomeState::Failed)
        );
        let has_deployment = match (command, &self.usage) {
            (BuildCommand::Reserve { build }, _) => build.is_some(),
            (
                BuildCommand::Release {
                    slot: Some(slot), ..
                },
                _,
            ) => *slot == self.spare.name,
            (BuildCommand::Release { .. }, Usage::Reserved(reserved)) => {
                reserved.build == self.stable.build
            }
            _ => false,
        };
        is_due && has_deployment && command.build() == self.stable.build.as_deref()
    }
}
