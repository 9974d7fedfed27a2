//! The two guards around the promotion of a build in a slot, whose release ends when it becomes stable: a check of a
//! build that got all users without a ramp, and the watch.

use ombre_plan::share::Share;

use super::Member;
use crate::duration::{Millis, Moment};
use crate::finding::Level;

/// A build that an operator gives all users is judged for at least this many ticks.
const BRIEF: u64 = 3;
/// It needs this many requests, or else [`QUIET`] ticks.
const ENOUGH: u64 = 20;
const QUIET: u64 = 10;
/// After this many ticks, errors that no trigger has objected to no longer hold it.
const SETTLED: u64 = 60;

impl Member {
    /// The rest of the watch, once the build is promoted. After a restart it lasts until all triggers work again.
    #[must_use]
    pub fn watch_left(&self, now: Moment) -> Millis {
        let release = &self.release;
        if self.terms.watch == Millis::ZERO || !release.fails_back_by_itself(now) {
            return Millis::ZERO;
        }
        let end = release.record.promoted.map(|at| at.after(self.terms.watch));
        end.max(release.observe_until).unwrap_or(now).since(now)
    }

    pub(super) fn is_unproven(&self, now: Moment) -> bool {
        let release = &self.release;
        let is_slot = release.serial.is_some() && !self.spec.rules.is_scaled;
        if !is_slot || !self.is_judged() || !release.fails_back_by_itself(now) {
            return false;
        }
        if release.phase.share() < Share::FULL {
            return true;
        }
        let settings = &self.spec.settings;
        let since = release.raised.unwrap_or_default().max(self.started);
        let ticks = now.since(since).get() / settings.evidence.interval.get().max(1);
        let sum = self.judge.recent(now, Some(since)).candidate;
        let allowed = if ticks < SETTLED {
            settings.limits.errors
        } else {
            0.5
        };
        let mut findings = self.judgement.iter().flat_map(|it| &it.findings);
        let is_doubtful = ticks < SETTLED && findings.any(|it| it.level > Level::Clear);
        let needed = if sum.requests < ENOUGH { QUIET } else { BRIEF };
        ticks < needed || is_doubtful || sum.failure_rate().fraction() > allowed
    }
}
