//! The guards around the promotion of a build in a slot, whose release ends when it becomes stable: a check of a build
//! that got all users without a ramp, the watch, and the time limit of the return home.

use ombre_plan::share::Share;

use super::Member;
use crate::duration::{Millis, Moment};
use crate::finding::Level;
use crate::machine::{Phase, PhaseName};
use crate::samples::Sum;

/// A build that an operator gives all users is judged for at least this many ticks.
const BRIEF: u64 = 3;
/// It needs this many successes, or else [`QUIET`] ticks.
const ENOUGH: u64 = 20;
const QUIET: u64 = 10;
/// Requests that hang look like no traffic until Envoy's timeout, which is 15 s by default.
pub(super) const SILENT: u64 = 20;
/// After this many ticks, errors that no trigger has objected to no longer hold it.
const SETTLED: u64 = 60;
/// So many responses without a success are no chance.
const HOPELESS: u64 = 5;
/// The longest time at one step of a return, in which a home that is in doubt can warm up.
const LONGEST_RETURN: Millis = Millis::from_secs(180);

impl Member {
    /// The rest of the watch, once the build is promoted. It is zero while failed requests, a pause or a blackout prolong
    /// it, and `None` when it is over.
    #[must_use]
    pub fn watch_left(&self, now: Moment, is_blackout: bool) -> Option<Millis> {
        let (release, left) = (&self.release, self.watch_time_left(now)?);
        let last = self.judge.candidate_lately(now, 2);
        let is_failing =
            last.errors > 0 && last.errors >= last.requests / 2 || self.open_fault().is_some();
        let is_blackout = is_blackout && !self.terms.is_urgent;
        (left > Millis::ZERO || is_failing || is_blackout || release.paused.is_some())
            .then_some(left)
    }

    /// The same, without what prolongs it.
    pub(super) fn watch_time_left(&self, now: Moment) -> Option<Millis> {
        let watch = self.terms.watch;
        if watch == Millis::ZERO || !self.release.fails_back_by_itself(now) {
            return None;
        }
        // A restarted controller has not seen the watch so far.
        let since = self.release.record.promoted?.max(self.started);
        Some(since.after(watch).since(now))
    }

    pub(super) fn is_unproven(&self, now: Moment) -> bool {
        if !self.needs_proof(now) {
            return false;
        }
        let (ticks, sum) = self.since_raise(now);
        let allowed = if ticks < SETTLED {
            self.spec.settings.limits.errors
        } else {
            0.5
        };
        let mut findings = self.judgement.iter().flat_map(|it| &it.findings);
        let is_doubtful = ticks < SETTLED && findings.any(|it| it.level > Level::Clear);
        let needed = match successes(&sum) {
            _ if self.release.phase.share() < Share::FULL => return true,
            0 if sum.requests > 0 => return true,
            0 => SILENT,
            1..ENOUGH => QUIET,
            _ => BRIEF,
        };
        ticks < needed || is_doubtful || sum.failure_rate().fraction() > allowed
    }

    /// Whether it is withdrawn although no trigger has fired, because there is nothing to compare it with.
    pub(super) fn is_hopeless(&self, now: Moment) -> bool {
        let release = &self.release;
        if !self.needs_proof(now) || release.stable_failed.is_some() {
            return false;
        }
        let (ticks, sum) = self.since_raise(now);
        if self.terms.is_return {
            // A healthy return that is only held, such as by a pause, goes on later.
            let is_doubtful = release.phase.name() != PhaseName::Ramping
                || sum.errors > 0
                || self
                    .judgement
                    .as_ref()
                    .is_some_and(|it| !it.findings.is_empty());
            let is_moving = release.phase.share() > Share::ZERO
                && !release.is_failing_back()
                && release.phase.name() != PhaseName::Aborted;
            let since = release.raised.unwrap_or_default().max(self.started);
            return is_moving && is_doubtful && now.since(since) >= LONGEST_RETURN;
        }
        release.phase == Phase::Stable { share: Share::FULL }
            && ticks >= QUIET
            && sum.requests >= HOPELESS
            && successes(&sum) == 0
    }

    /// The ticks since its share last rose, and its requests in that time.
    pub(super) fn since_raise(&self, now: Moment) -> (u64, Sum) {
        let since = self.release.raised.unwrap_or_default().max(self.started);
        let ticks = now.since(since).get() / self.spec.settings.evidence.interval.get().max(1);
        (ticks, self.judge.since_move(now).candidate)
    }

    fn needs_proof(&self, now: Moment) -> bool {
        let release = &self.release;
        let is_slot = release.serial.is_some() && !self.spec.rules.is_scaled;
        is_slot
            && !release.promoted
            && release.record.promoted.is_none()
            && self.is_judged()
            && release.fails_back_by_itself(now)
    }
}

const fn successes(sum: &Sum) -> u64 {
    sum.requests
        .saturating_sub(sum.errors.saturating_add(sum.client_errors))
}
