//! What an episode means for the filters, the alerts and a member's release.

use ombre_plan::monitoring::Kept;
use ombre_plan::share::Share;

use super::{CATCH_UP, COMPARED, Episode, OVERDUE};
use crate::duration::{Millis, Moment};
use crate::health::fault::Cause;
use crate::health::moves::Setback;
use crate::health::recovery::Pace;
use crate::health::stage::Stage;
use crate::health::throttle::rest_of;
use crate::timing::RESTART;

/// The third try after an outage begins no sooner.
const THIRD_TRY: Millis = Millis::from_secs(30);

impl Episode {
    /// The share of the version's clients that the stable version serves.
    #[must_use]
    pub fn moved_share(&self) -> Share {
        match self.stage {
            Stage::Moving(staying) | Stage::Returning(staying) => rest_of(staying),
            Stage::Degraded | Stage::Trying { .. } => Share::FULL,
            Stage::Reverted(_) => Share::ZERO,
        }
    }

    /// Why the stable version does not serve more of them.
    #[must_use]
    pub fn limited_by(&self) -> Option<Setback> {
        match self.stage {
            Stage::Reverted(setback) => Some(setback),
            Stage::Moving(_) => self.throttle.map(|it| it.setback),
            _ => None,
        }
    }

    /// Whether the stable version's own users have suffered again with a larger share.
    #[must_use]
    pub fn is_stable_full(&self) -> bool {
        self.throttle.is_some_and(|it| it.is_full())
    }

    /// Whether the stable version's latest failures may be due to the move.
    #[must_use]
    pub fn may_overload_stable(&self, now: Moment) -> bool {
        let is_recent = now.since(self.since) < CATCH_UP;
        matches!(self.limited_by(), Some(Setback::StableHarmed(_))) && is_recent
    }

    /// The requests that the version keeps. `None` if it keeps them all.
    #[must_use]
    pub fn kept(&self) -> Option<Kept> {
        // Each try asks other clients, so that one bad client cannot fail them all.
        self.stage.kept(self.tried_at.unix_millis() as u32)
    }

    /// Whether the version has an outage that has outlasted a restart, and its newest try has failed.
    #[must_use]
    pub fn is_down(&self) -> bool {
        self.fault.cause == Cause::Outage
            && self.stage == Stage::Degraded
            && self.tried_at.since(self.began) >= RESTART
    }

    /// Whether all its clients have moved for an outage that its first two tries have not confirmed.
    #[must_use]
    pub fn may_be_restart(&self) -> bool {
        self.fault.cause == Cause::Outage
            && self.throttle.is_none()
            && !self.is_down()
            && self.tried_at.since(self.began) < THIRD_TRY
    }

    /// Whether some clients stay, because its release compares a build with it.
    #[must_use]
    pub fn is_compared(&self) -> bool {
        self.stage == Stage::Moving(COMPARED) && self.throttle.is_none()
    }

    /// When the version is tried again, while it waits for that.
    #[must_use]
    pub fn next_try(&self) -> Option<Moment> {
        let wait = Pace::of(self.fault.cause).wait(self.tries);
        (self.stage == Stage::Degraded).then(|| self.since.after(wait))
    }

    /// When its newest try or return began. Earlier requests do not count from then on.
    pub(in crate::health) fn judged_since(&self) -> Option<Moment> {
        Some(self.tried_at.max(self.recovered_at)).filter(|at| *at > self.began)
    }

    /// Whether it is more than a restart of the version.
    pub(in crate::health) fn is_lasting(&self, now: Moment) -> bool {
        let is_outage = self.fault.cause == Cause::Outage;
        match self.stage {
            Stage::Moving(_) | Stage::Returning(_) | Stage::Reverted(_) => false,
            Stage::Degraded if !is_outage || self.tried_at.since(self.began) >= RESTART => true,
            Stage::Degraded | Stage::Trying { .. } => now.since(self.began) >= OVERDUE,
        }
    }

    /// The first setback that is more than a blip, when it has just become known.
    pub(in crate::health) fn first_setback(&self, before: &Self) -> Option<Setback> {
        self.limited_by()
            .filter(|_| before.reverts == 0 && self.reverts > 0)
    }
}
