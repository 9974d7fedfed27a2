//! Finds an outage between two ticks, before the last tick that the trigger needs has ended.

use super::findings::failed;
use super::{Assessment, Judge, Judgement};
use crate::duration::{Millis, Moment};
use crate::evidence::Sides;
use crate::finding::{Check, Level};
use crate::samples::{Sample, Sum};
use crate::triggers::outage::{self, OutageCheck};
use crate::triggers::relative::Comparison;
use crate::wilson;

/// The part of a tick that must have failed, for an outage to have begun in it.
const SUSPICIOUS: f64 = 0.1;

impl Judge {
    /// Whether the outage trigger is one tick short of firing. Then [`Judge::check_outage_early`] may see it sooner.
    #[must_use]
    pub fn suspects_outage(&self) -> bool {
        let Some(settings) = &self.settings.outage else {
            return false;
        };
        let ratio = self.out.and_then(|check| check.ratio);
        match self.runs.outage_tick {
            // It may have begun in the last tick.
            0 => settings.ticks == 2 && ratio >= Some(SUSPICIOUS),
            out => out + 1 == settings.ticks,
        }
    }

    /// Whether a tick and the one after it, of which `part` has passed, together hold as much failure as two ticks that just
    /// meet the limit.
    pub(super) fn fills_two_ticks(
        &self,
        first: Option<OutageCheck>,
        second: Option<OutageCheck>,
        part: f64,
    ) -> bool {
        let ratio = |check: Option<OutageCheck>| check.and_then(|check| check.ratio);
        let settings = self.settings.outage.as_ref();
        // One error of few requests is chance.
        let least = settings.map_or(0, |settings| settings.requests);
        let first = first.filter(|first| first.out || first.requests >= least);
        settings
            .zip(ratio(first))
            .zip(ratio(second))
            .is_some_and(|((settings, first), second)| {
                first >= SUSPICIOUS && first + second * part >= 2.0 * settings.errors
            })
    }

    /// A tick whose failures are related to the requests of one interval: the usual number, or the `present` one if that is
    /// higher. Failures are reported at once and bring the good requests before them, so that their tick spans more time.
    fn undiluted(&self, tick: OutageCheck, at: Moment, present: f64) -> OutageCheck {
        let evidence = &self.settings.evidence;
        let window = self.candidate.last(at, evidence.window).sum();
        let ticks = window.observed.as_secs_f64() / evidence.interval.as_secs_f64();
        let usual = window.requests as f64 / ticks.max(1.0);
        let failed = (tick.errors as f64 / usual.max(present).max(1.0)).min(1.0);
        OutageCheck {
            ratio: tick.ratio.map(|ratio| ratio.max(failed)),
            ..tick
        }
    }

    /// Checks what both versions did since the last tick, which ended `elapsed` ago. Returns a judgement
    /// only when the outage trigger fires. Nothing is kept: the next tick counts the same requests.
    ///
    /// Requests and ratio must meet the limits of a tick, and the stable version must be well. In addition the last tick
    /// and the time since must together hold as much failure as two ticks that just meet the limit. So this finds no
    /// fault that is shorter.
    #[must_use]
    pub fn check_outage_early(
        &self,
        at: Moment,
        candidate: &Sample,
        stable: &Sample,
        elapsed: Millis,
    ) -> Option<Judgement> {
        let unknown = |sample: &Sample| matches!(sample, Sample::Unknown(_));
        if !self.suspects_outage() || unknown(candidate) || unknown(stable) {
            return None;
        }
        let settings = self.settings.outage.as_ref()?;
        let since = Sides {
            candidate: Sum::of(candidate, elapsed),
            stable: Sum::of(stable, elapsed),
        };
        // A fault of both versions may have reached the stable one a moment later: a whole tick shows it.
        let mut newest = since.stable;
        if let Some(last) = self.stable.newest() {
            newest.merge(&last.sum());
        }
        if wilson::ratio(newest.errors, newest.requests) >= Some(SUSPICIOUS) {
            return None;
        }
        let account = outage::in_tick(settings, &since.candidate);
        let interval = self.settings.evidence.interval.as_secs_f64();
        let part = elapsed.as_secs_f64() / interval;
        let first = self
            .out
            .map(|it| self.undiluted(it, at, account.requests as f64 / part));
        if !account.out || !self.fills_two_ticks(first, Some(account), part) {
            return None;
        }
        let judgement = self.outage(at, Some(account), self.outage_since(&since)?)?;
        matches!(judgement.assessment, Assessment::Fired(_)).then_some(judgement)
    }

    /// A judgement by the outage check alone. `None` if the stable version fails even more.
    pub(super) fn outage(
        &self,
        at: Moment,
        tick: Option<OutageCheck>,
        comparison: Comparison,
    ) -> Option<Judgement> {
        let mut judgement = self.account(at, tick);
        judgement.findings = vec![failed(Check::Outage, &judgement).fired(comparison)];
        judgement.assess(self.settings.guards.idle_stable);
        (judgement.level() > Level::Clear).then_some(judgement)
    }
}
