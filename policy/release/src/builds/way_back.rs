//! Going back to the previous build, and how long the spare slot is kept for that.

use super::{Build, BuildState, ChangeKind, Slots, Usage};
use crate::duration::{Millis, Moment};
use crate::machine::{Phase, Release};

/// The spare slot is kept for this long after users have left it, unless `watch` is shorter.
const KEPT: Millis = Millis::from_secs(60);
/// A switch can be reverted for this long, until requests have proven it.
const TRIAL: Millis = Millis::from_secs(300);
/// Following every request costs Envoy CPU, so only a sample is followed from this long after a release.
const MONITORED: Millis = Millis::from_secs(3600);

impl Slots {
    /// Whether the stable build is so new that all its requests are followed, for an undo to wait for.
    #[must_use]
    pub const fn is_monitored(&self) -> bool {
        self.is_monitored
    }

    /// The slots once that time is over.
    #[must_use]
    pub fn settled(&self, now: Moment) -> Option<Self> {
        (now.since(self.last.at) >= MONITORED && !self.may_evacuate()).then(|| Self {
            is_monitored: false,
            ..self.clone()
        })
    }

    /// The build that was stable before the current one, if it has an ID.
    #[must_use]
    pub fn previous(&self) -> Option<&str> {
        if self.unfinished().is_some() {
            self.way_back_from_roll()
        } else if self.can_undo() {
            self.spare.build.as_deref()
        } else {
            self.previous.as_deref()
        }
    }

    /// Whether a build was promoted, and not undone since.
    #[must_use]
    pub fn is_promoted(&self, build: &str) -> bool {
        self.ended
            .iter()
            .any(|it| it.id == build && it.state == BuildState::Promoted)
    }

    /// The builds that were rolled back or undone, each with the time of that.
    pub fn refused(&self) -> impl Iterator<Item = (&str, Moment)> + Clone {
        let candidate = self.spare.build.as_deref().zip(Some(self.last.at));
        let has_failed = self.last.kind == ChangeKind::Failed && !self.is_return();
        let ended = self
            .ended
            .iter()
            .filter(|it| it.state != BuildState::Promoted);
        let ended = ended.map(|it| (it.id.as_str(), it.since));
        candidate.filter(|_| has_failed).into_iter().chain(ended)
    }

    /// Whether an undo may return to a build. If the previous build has no ID, the operator supplies it.
    #[must_use]
    pub fn may_return_to(&self, build: &str) -> bool {
        let is_unnamed = self.previous().is_none()
            && (self.stable.build.is_some() || self.unfinished().is_some());
        self.is_promoted(build)
            || self.way_back_from_roll() == Some(build)
            || is_unnamed && self.builds(None).all(|it| it.id != build)
    }

    /// Whether `ombre rollback` may be meant for a later release that never began, and so must not undo this one.
    #[must_use]
    pub const fn has_later_attempt(&self) -> bool {
        self.has_later_attempt
    }

    /// Notes an attempt to release another build.
    pub fn note_attempt(&mut self) {
        self.has_later_attempt |= self.usage == Usage::Previous;
    }

    /// Whether the policy sets a watch, or a home.
    #[must_use]
    pub const fn has_watch(&self) -> bool {
        self.watch.is_some()
    }

    /// Whether the spare slot still has the previous build.
    #[must_use]
    pub fn can_undo(&self) -> bool {
        self.usage == Usage::Previous || self.has_undone_build()
    }

    /// When the stable build took over from the previous one. It is the same for members of a group that moved together.
    #[must_use]
    pub fn stable_since(&self) -> Option<Moment> {
        if self.has_undone_build() {
            Some(self.last.at)
        } else {
            self.promoted_at()
        }
    }

    /// Whether their last change was an undo that the spare slot can revert.
    #[must_use]
    pub fn has_just_undone(&self) -> bool {
        self.last.kind == ChangeKind::Switched && self.can_undo()
    }

    /// Whether an undo or a return is recent enough to be reverted.
    #[must_use]
    pub fn is_on_trial(&self, now: Moment) -> bool {
        let has_way_back = self.can_undo() || self.has_one_build();
        self.last.kind == ChangeKind::Switched && has_way_back && now.since(self.last.at) < TRIAL
    }

    /// Until when the spare slot is the way back. `is_proven` says whether the stable slot has served well since a switch.
    #[must_use]
    pub fn kept_until(&self, release: Option<&Release>, is_proven: bool) -> Option<Moment> {
        let since = match (self.own(release).map(|it| &it.phase), self.last.kind) {
            (
                Some(Phase::FailedBack {
                    since,
                    origin: Some(_),
                    ..
                }),
                _,
            ) if !self.is_return() => *since,
            (_, ChangeKind::Promoted) if self.watch.is_some() => return None,
            (_, ChangeKind::Switched) if is_proven && self.home.is_some() => return None,
            (_, ChangeKind::Switched) => self.last.at,
            _ if self.can_undo() => self.last.at,
            _ => return None,
        };
        Some(since.after(self.watch.unwrap_or(KEPT).min(KEPT)))
    }

    /// When the spare slot lost its users. `None` if it never had any, or has been handed to a deployment since.
    #[must_use]
    pub fn vacated_at(&self) -> Option<Moment> {
        (self.spare.build.is_some() || self.usage == Usage::Previous).then_some(self.last.at)
    }

    /// Whether the spare slot may have open requests that began before filters counted them.
    #[must_use]
    pub fn has_uncounted_requests(&self) -> bool {
        self.last.kind == ChangeKind::Switched && !self.was_counted
    }

    /// The slots after a pipeline has deployed an earlier promoted build to its reservation, for an undo.
    #[must_use]
    pub fn with_previous(&self, build: &str, now: Moment) -> Option<Self> {
        let is_reserved =
            matches!(&self.usage, Usage::Reserved(it) if it.build.as_deref() == Some(build));
        let mut next = self.next(ChangeKind::Other, now);
        next.spare.build = Some(build.to_owned());
        next.usage = Usage::Previous;
        if !self.is_promoted(build) {
            next.end(&next.spare.clone(), BuildState::Promoted, now);
        }
        (is_reserved && self.may_return_to(build)).then_some(next)
    }

    /// The slots as they were before a switch that has failed.
    #[must_use]
    pub fn reverted(&self, now: Moment) -> Self {
        let mut next = self.switched(now);
        next.last.kind = ChangeKind::Other;
        next.spare_failed = Some(now);
        next
    }

    /// Whether the spare slot has just been seen to serve worse than the stable one.
    #[must_use]
    pub fn is_spare_failing(&self, now: Moment) -> bool {
        self.spare_failed.is_some_and(|at| now.since(at) < TRIAL)
    }

    /// The slots after all users have moved to the spare one without a promotion.
    #[must_use]
    pub fn switched(&self, now: Moment) -> Self {
        let mut next = self.next(ChangeKind::Switched, now);
        if self.has_one_build() {
            next.swap(Usage::Free);
        } else if self.usage == Usage::Previous {
            next.end(&self.stable, BuildState::Undone, now);
            next.swap(Usage::Free);
        } else {
            next.end(&self.spare, BuildState::Promoted, now);
            next.swap(Usage::Previous);
        }
        next
    }

    /// Whether the spare slot has the build that the last undo has left.
    #[must_use]
    pub fn has_undone_build(&self) -> bool {
        let is_undone = |it: &Build| {
            Some(&it.id) == self.spare.build.as_ref() && it.state == BuildState::Undone
        };
        // After a roll, the spare slot is too small for all users.
        let is_small = self.has_just_rolled() || self.is_rolling();
        self.usage == Usage::Free && !is_small && self.ended.iter().any(is_undone)
    }
}
