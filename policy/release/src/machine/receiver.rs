//! Whether the stable version can take over. One without traffic is probed before an automatic fail-back, and a candidate
//! that still works for most goes back step by step. Releases with a sync log have none of it: each would move writes.

use ombre_plan::share::Share;

use super::StableNow;
use super::Step;
use super::action::{Action, Alert};
use super::phase::{Cause, Origin, Phase, ResumeTo};
use super::rules::Ramp;
use super::state::StableFailed;
use super::trial::{ANSWERS, ENOUGH, WORSE};
use crate::duration::Millis;
use crate::judge::Recent;
use crate::ppm::Ppm;
use crate::samples::Sum;
use crate::triggers::Trigger;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// From this share on, the stable version may have had no traffic to be judged by.
pub(super) const NEARLY_ALL: Share = Share::whole_percent(90);

/// A probe takes a part of the traffic that brings these answers in about a second: at least 1 %, at most half.
const PARTS: std::ops::RangeInclusive<f64> = 0.01..=0.5;
/// A probe ends after this time, with as many answers as there are.
pub(super) const LONGEST_PROBE: Millis = Millis::from_secs(30);
/// Another probe may follow a failed one after this time.
pub(super) const PROBE_AGAIN: Millis = Millis::from_secs(300);
/// The same while most requests fail: then a probe costs nothing.
pub(super) const PROBE_SOON: Millis = Millis::from_secs(30);
const OUT: Ppm = Ppm::new(500_000);
/// A probe without any answer ends after so much traffic that was seen.
const SEEN: Millis = Millis::from_secs(10);

impl Step<'_> {
    /// Fails back: at once, in steps, or after a probe.
    pub(super) fn move_to_stable(&mut self, cause: Cause) {
        let share = self.release.phase.share();
        let recent = &self.context.recent;
        let is_idle = match share {
            // Its older requests may be those of a test or a probe.
            Share::FULL => recent.newest_stable.requests < self.context.policy.guards.min_requests,
            _ => recent.stable.requests < ANSWERS,
        };
        if self.context.policy.sync_log {
            return self.lower(cause);
        }
        if !is_idle || share < NEARLY_ALL {
            if self.step_down(cause, share).is_some() && self.may_be_chance() {
                self.begin_probe();
            }
            return self.lower(cause);
        }
        self.begin_probe();
        let part = probed_part(&self.context.recent.candidate);
        self.release.phase = Phase::Probing {
            share: part_of(share, 1.0 - part),
            before: share,
            resume_to: self.release.phase.resume_to(),
            since: self.context.now,
            cause,
        };
    }

    /// Takes the next step of the way back. A candidate that fails most users, by errors or by answers that only it gives,
    /// has none, and neither has a person's command.
    pub(super) fn lower(&mut self, cause: Cause) {
        let next = self.step_down(cause, self.release.phase.share());
        let Some((share, origin)) = next.zip(self.origin(cause)) else {
            return self.trip(cause);
        };
        self.release.phase = Phase::Lowering {
            share,
            since: self.context.now,
            cause,
            origin,
        };
    }

    fn step_down(&self, cause: Cause, share: Share) -> Option<Share> {
        match cause {
            Cause::Trigger(Trigger::Outage | Trigger::Drift | Trigger::Misrouted)
            | Cause::Command => None,
            Cause::Trigger(_) => self.context.policy.fail_back.below(share),
        }
    }

    /// Whether the stable version may get the candidate's traffic, if it failed with it before: when it has had time to
    /// recover, or when clients are worse off now.
    pub(super) fn may_receive(&self) -> bool {
        match self.evidence.stable {
            StableNow::Out => return false,
            // After a second reverted rollback, it is probably the load that the stable version cannot take.
            StableNow::Well
                if self.release.failed.is_some()
                    && self.release.trips.len() + self.release.reach.fail_backs.len() < 2 =>
            {
                return true;
            }
            StableNow::Well | StableNow::Unknown => {}
        }
        self.release.stable_failed.is_none_or(|failed| {
            let rate = self.context.recent.failure_rate();
            let pause = match rate >= OUT {
                true => failed.pause.min(PROBE_SOON),
                false => failed.pause,
            };
            self.context.now.since(failed.since) >= pause || rate > failed.failure_rate
        })
    }

    /// What an automatic fail-back returns to if it makes things worse.
    pub(super) fn origin(&self, cause: Cause) -> Option<Origin> {
        let release = &self.release;
        let is_automatic = matches!(cause, Cause::Trigger(_));
        if !is_automatic || self.context.policy.sync_log {
            return None;
        }
        let share = match release.phase {
            Phase::Probing { before, .. } => before,
            _ => release.phase.share(),
        };
        let both = self.context.recent.both();
        let failure_rate = match cause {
            // The newest ticks may have been before it.
            Cause::Trigger(Trigger::Outage) => {
                let least = Ppm::of(u64::from(share.slots()), 2 * u64::from(Share::FULL.slots()));
                self.context.recent.failure_rate().max(least)
            }
            Cause::Trigger(Trigger::Drift) => {
                // The stable version has answers of this kind too, and will have them for everybody.
                let rate = |(failed, all)| Ppm::of(failed, all);
                rate(answers(cause, &both)).max(rate(answers(cause, &self.context.recent.stable)))
            }
            // A fault that the stable version already has is no harm of the rollback, however few the newest errors.
            _ if self.evidence.has_deadline => {
                self.context.recent.failure_rate().max(both.failure_rate())
            }
            _ => self.context.recent.failure_rate(),
        };
        (share > Share::ZERO).then(|| Origin {
            share,
            first: match release.phase {
                Phase::Lowering { origin, .. } => Some(origin.first_share()),
                _ => release.lowered_from.filter(|first| *first > share),
            },
            resume_to: release.phase.resume_to(),
            failure_rate,
            slow_rate: self.slow_rate(),
        })
    }

    /// How slow answers may be after a move: as they are now, or as those of the stable version have always been.
    fn slow_rate(&self) -> Ppm {
        let recent = &self.context.recent;
        let mut usual = match slow_answers(&recent.stable_before.unwrap_or(recent.stable)) {
            // One that has only lately become slow may be cold or overloaded.
            ever if ever.0 == 0 || is_lower(ever, slow_answers(&recent.stable)) => Ppm::new(0),
            // Chance is no reason to call it slower.
            (slow, timed) => Ppm::new((wilson::upper(slow, timed) * 1e6) as u64),
        };
        if let Phase::Lowering { origin, .. } = self.release.phase {
            // What the steps so far did to it is not usual.
            usual = usual.min(origin.slow_rate);
        }
        let (slow, timed) = slow_answers_of_both(recent);
        Ppm::of(slow, timed).max(usual)
    }

    /// Ends probes and steps of the way back, and takes back what made things worse.
    pub(super) fn watch_stable(&mut self) {
        if self.release.unguarded_until.is_some() {
            return;
        }
        let now = self.context.now;
        self.watch_probe();
        let stable = self.context.recent.stable;
        match self.release.phase {
            Phase::Probing {
                before,
                resume_to,
                since,
                cause,
                ..
            } if self.is_answered(&stable, now.since(since)) => {
                match fails(&stable) || self.evidence.stable == StableNow::Out {
                    true => {
                        self.ask_for_stable(cause);
                        self.stable_failed(PROBE_AGAIN);
                        self.suspect(before, resume_to);
                    }
                    false if !self.is_attributed() && self.step_down(cause, before).is_none() => {}
                    false => {
                        self.release.phase = Phase::on(resume_to, before, now);
                        self.lower(cause);
                    }
                }
            }
            Phase::Lowering {
                since,
                cause,
                origin,
                ..
            } => self.watch_step(now.since(since), cause, &origin),
            Phase::FailedBack { .. } => self.watch_fail_back(),
            Phase::Returning { .. } => self.watch_try(),
            Phase::Suspect { .. }
            | Phase::Stable { .. }
            | Phase::Ramping { .. }
            | Phase::Verifying { .. }
                if self.is_stable_worse(ENOUGH) && self.stable_keeps_failing() =>
            {
                let share = self.release.lowered_from.take();
                if let Some(share) = share.filter(|share| *share > self.release.phase.share()) {
                    self.suspect(share, self.release.phase.resume_to());
                }
            }
            _ => {}
        }
    }

    /// Whether a probe has enough answers, or had enough time.
    fn is_answered(&self, sum: &Sum, lasted: Millis) -> bool {
        // A short window never holds all of that time.
        let seen = self
            .evidence
            .window
            .map_or(SEEN, |window| SEEN.min(Millis::new(window.get() / 2)));
        sum.requests >= ANSWERS || sum.observed >= seen && lasted >= LONGEST_PROBE
    }

    /// Takes the next step when clients are no worse off than at the one before, and goes back there when they are.
    fn watch_step(&mut self, lasted: Millis, cause: Cause, origin: &Origin) {
        let Recent {
            candidate, stable, ..
        } = self.context.recent;
        let both = self.context.recent.both();
        // What only the candidate does worse is no reason to give it users.
        let is_its = |of: fn(&Sum) -> (u64, u64)| is_lower(of(&stable), of(&candidate));
        let its_errors = is_its(Sum::error_counts);
        let its_slow = is_its(slow_answers);
        let before = (origin.failure_rate.fraction(), origin.slow_rate.fraction());
        let errors = both.error_counts();
        let slow = slow_answers_of_both(&self.context.recent);
        let is_above = |ratio: f64, limit: f64| ratio > limit + WORSE;
        let is_warm = lasted >= self.context.policy.guards.warmup;
        let is_enough = both.requests >= ENOUGH;
        let fails = is_enough && !its_errors && origin.more_failed(errors) > WORSE
            || self.is_stable_worse(ENOUGH)
            || self.evidence.stable == StableNow::Out;
        let is_slow = is_enough && is_warm && !its_slow && origin.more_slow(slow) > WORSE;
        if fails || is_slow {
            self.ask_for_stable(cause);
            self.keep_candidate(origin, PROBE_AGAIN, fails);
            return;
        }
        let looks = |(hits, trials), limit| {
            wilson::ratio(hits, trials).is_none_or(|ratio| !is_above(ratio, limit))
        };
        let looks_well =
            (its_errors || looks(errors, before.0)) && (its_slow || looks(slow, before.1));
        let is_known = stable.requests >= ENOUGH && looks_well;
        let is_time = lasted >= self.context.policy.fail_back.every;
        if is_time && self.is_attributed() && (is_known || lasted >= LONGEST_PROBE) {
            self.lower(cause);
        }
    }

    /// Begins the next attempt of a candidate that failed back. The evidence of its fault does not count any more.
    pub(super) fn begin_attempt(&mut self) {
        // What it had before an automatic fail-back, it gets again when the stable version dies.
        if let Phase::FailedBack {
            origin: Some(origin),
            ..
        }
        | Phase::Returning { origin, .. } = self.release.phase
        {
            self.release.lowered_from = Some(origin.first_share());
        }
        self.release.stable_failed = None;
        self.actions.push(Action::ForgetEvidence);
    }

    /// Gives the candidate its last share again: the stable version is no better with the next one.
    /// `by_errors` says whether it fails more, or is only slower.
    pub(super) fn keep_candidate(&mut self, origin: &Origin, pause: Millis, by_errors: bool) {
        self.stable_failed(pause);
        self.release.lowered_from = origin.first;
        if matches!(self.release.phase, Phase::Lowering { .. }) && self.is_attributed() {
            // It will fail again when it has its whole share.
            self.count_trip();
        }
        if !by_errors && let Some(failed) = &mut self.release.stable_failed {
            // Its error rate says nothing about the next attempt.
            failed.failure_rate = failed.failure_rate.max(OUT);
        }
        self.suspect(origin.share, origin.resume_to);
    }

    pub(super) fn stable_failed(&mut self, pause: Millis) {
        let recent = &self.context.recent;
        let failure_rate = match self.release.phase {
            Phase::Returning { .. } => recent.failure_rate(),
            _ => recent.stable.failure_rate(),
        };
        self.release.stable_failed = Some(StableFailed {
            since: self.context.now,
            failure_rate,
            pause,
        });
    }

    /// The stable version cannot take the candidate's traffic, or no more of it. A person is asked once, until it takes
    /// over or the candidate is well.
    pub(super) fn ask_for_stable(&mut self, cause: Cause) {
        if let Cause::Trigger(trigger) = cause
            && self.release.stable_failed.is_none()
        {
            self.alert(Alert::StableFailed(trigger));
        }
    }

    /// A person wants no move by itself: one under way stops where it is.
    pub(super) fn stop_moving(&mut self) {
        match self.release.phase {
            Phase::Probing {
                before, resume_to, ..
            } => self.suspect(before, resume_to),
            Phase::Lowering { share, origin, .. } => self.suspect(share, origin.resume_to),
            Phase::Returning { .. } => self.end_try(),
            _ => {}
        }
    }

    /// Suspects the candidate at this share. A person knows of it already.
    pub(super) fn suspect(&mut self, share: Share, resume_to: ResumeTo) {
        // One that has lost a part of its share gets that by the ramp when it is well again.
        let policy = self.context.policy;
        let ramps = policy.ramp == Ramp::Automatic && share < policy.end(self.release.target);
        self.release.phase = Phase::Suspect {
            share,
            resume_to: if ramps { ResumeTo::Ramping } else { resume_to },
            since: self.context.now,
            quiet: None,
            asked: true,
        };
    }
}

/// The part of a version's traffic that a probe of the other one takes.
pub(super) fn probed_part(sum: &Sum) -> f64 {
    let per_second = sum.requests as f64 / sum.observed.as_secs_f64();
    let part = ANSWERS as f64 / per_second;
    // Without any request it is not a number.
    if part.is_nan() {
        return *PARTS.end();
    }
    part.clamp(*PARTS.start(), *PARTS.end())
}

pub(super) fn part_of(share: Share, part: f64) -> Share {
    let slots = (f64::from(share.slots()) * part) as usize;
    Share::ratio(slots, Share::FULL.slots() as usize).unwrap_or(share)
}

/// The failed answers, and all: what speaks against a candidate that failed back for this cause.
pub(super) fn answers(cause: Cause, sum: &Sum) -> (u64, u64) {
    match cause {
        Cause::Trigger(Trigger::Drift) => {
            let statuses = &sum.statuses;
            let elsewhere = statuses.redirects.saturating_sub(statuses.not_modified);
            let failed = sum.errors.saturating_add(sum.client_errors);
            let failed = failed.saturating_add(elsewhere);
            (failed.min(sum.requests), sum.requests)
        }
        _ => sum.error_counts(),
    }
}

/// The slow answers, and all whose latency counts. An error is no fast answer: the latencies in Envoy's statistics include
/// errors, which are taken out here, and those that filters report do not.
pub(super) fn slow_answers(sum: &Sum) -> (u64, u64) {
    let good = sum.requests.saturating_sub(sum.errors);
    let timed_errors = sum.timed.saturating_sub(good).min(sum.errors);
    (sum.slow, (sum.timed - timed_errors).max(sum.slow))
}

fn slow_answers_of_both(recent: &Recent) -> (u64, u64) {
    let [one, other] = [&recent.candidate, &recent.stable].map(slow_answers);
    (one.0.saturating_add(other.0), one.1.saturating_add(other.1))
}

/// Whether most requests fail.
pub(super) const fn fails(sum: &Sum) -> bool {
    sum.errors.saturating_mul(2) > sum.requests
}
