//! Decides in each phase of a rollback whether clients are better off. It changes nothing.

use ombre_plan::share::Share;

use super::measures::{
    FAILING_RATIO, MIN_REQUESTS, PROBE_TIMEOUT, excess_failures, excess_slowness, fails_most,
    failures, slow_of_both, slow_requests, surely_fails,
};
use crate::detect::attribution::{MIN_DIFFERENCE, MIN_RESPONSES};
use crate::duration::Millis;
use crate::finding::MeasureKind;
use crate::judge::Recent;
use crate::machine::{Cause, Context, Evidence, Origin, Phase, Release, ResumeTo, StableNow};
use crate::samples::Sum;
use crate::timing::MOVE_SHOWN;
use crate::triggers::Trigger;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// A probe without responses needs reports for this long, so that missing evidence does not pass for an idle version.
const MIN_OBSERVED: Millis = Millis::from_secs(10);
/// A mild harm counts only after this time, in which connections open and users sign in again.
const SETTLE_TIME: Millis = Millis::from_secs(10);
/// For this long, the candidate is presumably as it was, so users may return to it without a try.
const REVERT_WINDOW: Millis = Millis::from_secs(60);
/// An excess of failures that is too costly to wait out.
const SEVERE_DIFFERENCE: f64 = 0.1;
/// A slow response still serves its client, so it weighs only this much of a failed one.
const SLOW_WEIGHT: f64 = 0.1;
/// Between two tries of the candidate, the stable version gets a few ticks to show a recovery.
const TRY_INTERVAL: Millis = Millis::from_secs(5);
/// A try is short, because the stable version may recover meanwhile.
const TRY_TIMEOUT: Millis = Millis::from_secs(10);
/// A candidate that fails less than this still serves somebody, and so relieves the stable version.
const TOTAL_OUTAGE_RATIO: f64 = 0.95;

/// What the guard reads.
#[derive(Clone, Copy)]
pub(in crate::machine) struct Guard<'a> {
    pub(super) release: &'a Release,
    pub(super) context: &'a Context<'a>,
    pub(super) evidence: &'a Evidence<'a>,
}

pub(super) enum GuardAction {
    /// The rollback no longer waits to learn whose fault it is.
    EndAttribution,
    /// It takes its next step.
    Proceed(Cause),
    /// The candidate gets this share again.
    Revert(Share, ResumeTo, RevertReason),
    /// The stable version fails after the rollback, so a few users try the candidate.
    TryCandidate,
    EndTry,
    /// The stable version fails, so the candidate gets what an earlier rollback has taken from it.
    RestoreShare,
}

pub(super) enum RevertReason {
    /// The fault has ended at the candidate too.
    FaultEnded,
    /// Both versions have the fault, the candidate in this ratio of its requests.
    SharedFault {
        cause: Cause,
        measure: MeasureKind,
        ratio: f64,
    },
    /// The idle stable version has failed its first requests.
    ProbeFailed(Cause),
    /// Clients are worse off than before the last step.
    HarmfulStep(Cause, Origin, Harm),
    /// They are worse off since the rollback was completed.
    HarmfulRollback(Origin, Harm),
    /// In a try, the candidate has done no worse than the failing stable version.
    CandidateBetter,
}

#[derive(Clone, Copy)]
pub(super) enum Harm {
    Errors,
    Latency,
}

impl Guard<'_> {
    pub(super) fn check(self) -> Option<GuardAction> {
        match self.release.phase {
            Phase::Probing {
                before,
                resume_to,
                cause,
                ..
            } => self.check_probe(before, resume_to, cause),
            Phase::Lowering { cause, origin, .. } => self.check_step(cause, origin),
            Phase::FailedBack {
                cause,
                origin: Some(origin),
                tried,
                ..
            } if !self.context.policy.sync_log => {
                if let Some(harm) = self
                    .harm_of_rollback(cause, origin)
                    .filter(|_| tried.is_none())
                {
                    return Some(GuardAction::Revert(
                        origin.share,
                        origin.resume_to,
                        RevertReason::HarmfulRollback(origin, harm),
                    ));
                }
                (self.stable_fails() && self.elapsed() >= TRY_INTERVAL)
                    .then_some(GuardAction::TryCandidate)
            }
            Phase::Returning { cause, origin, .. } => self.check_try(cause, origin),
            Phase::Suspect { .. }
            | Phase::Stable { .. }
            | Phase::Ramping { .. }
            | Phase::Verifying { .. } => (self.is_stable_worse(MIN_REQUESTS)
                && self.stable_keeps_failing())
            .then_some(GuardAction::RestoreShare),
            _ => None,
        }
    }

    /// Whether the rollback may go beyond its first step.
    pub(in crate::machine) fn is_attributed(self) -> bool {
        self.release.probe.is_none_or(|probe| probe.ended.is_some())
    }

    /// Whether the stable version fails after a guarded rollback, so that the candidate is tried.
    pub(in crate::machine) fn is_stable_out(self) -> bool {
        matches!(
            self.release.phase,
            Phase::FailedBack {
                origin: Some(_),
                ..
            }
        ) && !self.context.policy.sync_log
            && (self.stable_fails() || fails_most(&self.context.recent.stable))
    }

    /// The next step below a share. A candidate that fails most users has none, and neither has an operator's command.
    pub(super) fn next_share(self, cause: Cause, share: Share) -> Option<Share> {
        match cause {
            Cause::Trigger(Trigger::Outage | Trigger::Drift | Trigger::Misrouted)
            | Cause::Command => None,
            Cause::Trigger(_) => self.context.policy.fail_back.below(share),
        }
    }

    pub(super) fn has_try_timed_out(self) -> bool {
        matches!(self.release.phase, Phase::Returning { .. }) && self.elapsed() >= TRY_TIMEOUT
    }

    /// The time since the rollback last moved users.
    pub(super) fn elapsed(self) -> Millis {
        self.release
            .watched_since()
            .map_or(Millis::ZERO, |since| self.context.now.since(since))
    }

    fn check_probe(self, before: Share, resume_to: ResumeTo, cause: Cause) -> Option<GuardAction> {
        let stable = &self.context.recent.stable;
        // A short window never holds all of that time.
        let min_observed = self.evidence.window.map_or(MIN_OBSERVED, |window| {
            MIN_OBSERVED.min(Millis::new(window.get() / 2))
        });
        let has_timed_out = stable.observed >= min_observed && self.elapsed() >= PROBE_TIMEOUT;
        if stable.requests < MIN_RESPONSES && !has_timed_out {
            return None;
        }
        if fails_most(stable) || self.evidence.stable == StableNow::Out {
            return Some(GuardAction::Revert(
                before,
                resume_to,
                RevertReason::ProbeFailed(cause),
            ));
        }
        // The attribution needs users on both versions.
        (self.is_attributed() || self.next_share(cause, before).is_some())
            .then_some(GuardAction::Proceed(cause))
    }

    fn check_step(self, cause: Cause, origin: Origin) -> Option<GuardAction> {
        let (recent, policy) = (&self.context.recent, self.context.policy);
        let both = recent.both();
        // What only the candidate does worse is no reason to give it users.
        let is_shared = |count: fn(&Sum) -> (u64, u64)| {
            !is_lower(count(&recent.stable), count(&recent.candidate))
        };
        let errors = is_shared(Sum::error_counts).then(|| both.error_counts());
        let slow = is_shared(slow_requests).then(|| slow_of_both(recent));

        let revert = |harm| {
            Some(GuardAction::Revert(
                origin.share,
                origin.resume_to,
                RevertReason::HarmfulStep(cause, origin, harm),
            ))
        };
        let has_enough = both.requests >= MIN_REQUESTS;
        if has_enough && errors.is_some_and(|it| excess_failures(origin, it) > MIN_DIFFERENCE)
            || self.is_stable_worse(MIN_REQUESTS)
            || self.evidence.stable == StableNow::Out
        {
            return revert(Harm::Errors);
        }
        let is_warm = self.elapsed() >= policy.guards.warmup;
        if has_enough
            && is_warm
            && slow.is_some_and(|it| excess_slowness(origin, it) > MIN_DIFFERENCE)
        {
            return revert(Harm::Latency);
        }

        let looks_healthy = [(errors, origin.failure_rate), (slow, origin.slow_rate)]
            .into_iter()
            .all(|(count, before)| {
                let ratio = count.and_then(|(hits, trials)| wilson::ratio(hits, trials));
                ratio.is_none_or(|ratio| ratio <= before.fraction() + MIN_DIFFERENCE)
            });
        let has_passed = recent.stable.requests >= MIN_REQUESTS && looks_healthy
            || self.elapsed() >= PROBE_TIMEOUT;
        let is_due = self.elapsed() >= policy.fail_back.every;
        (is_due && has_passed && self.is_attributed()).then_some(GuardAction::Proceed(cause))
    }

    /// How clients are significantly worse off since the rollback. A blip of the stable version does not count.
    fn harm_of_rollback(self, cause: Cause, origin: Origin) -> Option<Harm> {
        let Recent {
            stable,
            stable_lately,
            ..
        } = &self.context.recent;
        let elapsed = self.elapsed();
        let warmup = self
            .context
            .policy
            .guards
            .warmup
            .saturating_add(SETTLE_TIME);
        if stable.requests < MIN_REQUESTS
            || elapsed > REVERT_WINDOW.max(warmup.saturating_add(SETTLE_TIME))
        {
            return None;
        }
        // A build that was out helps nobody, and so few users have not overloaded the stable version.
        if cause == Cause::Trigger(Trigger::Outage)
            && origin.first_share().fraction() <= 0.5
            && self.evidence.has_deadline
        {
            return None;
        }

        let more_errors = excess_failures(origin, stable.error_counts());
        // Users who return to the stable version may have to sign in again, and a login that works redirects.
        let refuses = excess_failures(origin, failures(cause, stable_lately)) > SEVERE_DIFFERENCE
            && stable_lately.client_errors > stable_lately.statuses.redirects;
        let fails =
            more_errors > MIN_DIFFERENCE || refuses || self.evidence.stable == StableNow::Out;
        if more_errors > SEVERE_DIFFERENCE || fails && elapsed >= SETTLE_TIME {
            return Some(Harm::Errors);
        }
        let more_slow = excess_slowness(origin, slow_requests(stable_lately));
        let fewer_errors = origin.failure_rate.fraction() - stable.failure_rate().fraction();
        (elapsed >= warmup && more_slow > MIN_DIFFERENCE && more_slow * SLOW_WEIGHT > fewer_errors)
            .then_some(Harm::Latency)
    }

    fn check_try(self, cause: Cause, origin: Origin) -> Option<GuardAction> {
        let Recent {
            candidate,
            stable,
            newest_stable,
            ..
        } = &self.context.recent;
        let (own, others) = (failures(cause, candidate), failures(cause, stable));
        let is_better = self.is_stable_worse(MIN_RESPONSES) && is_lower(own, others);
        let is_worse = is_lower(others, own);
        // Neither version can serve alone, so both share the load again.
        let relieves = candidate.requests >= MIN_REQUESTS
            && !is_worse
            && wilson::upper(own.0, own.1) < TOTAL_OUTAGE_RATIO;
        let still_fails =
            newest_stable.errors > 0 && newest_stable.failure_rate().fraction() > FAILING_RATIO;
        let has_enough = candidate.requests >= MIN_RESPONSES;
        if has_enough && still_fails && (is_better || relieves) {
            return Some(GuardAction::Revert(
                origin.first_share(),
                origin.resume_to,
                RevertReason::CandidateBetter,
            ));
        }
        (has_enough && is_worse || self.has_try_timed_out()).then_some(GuardAction::EndTry)
    }

    /// Whether the stable version has been failing since it took over, or in the newest ticks.
    fn stable_fails(self) -> bool {
        let recent = &self.context.recent;
        surely_fails(&recent.stable, MIN_RESPONSES)
            || self.elapsed() > MOVE_SHOWN && surely_fails(&recent.newest_stable, MIN_RESPONSES)
    }

    /// Whether the stable version has failed for half of the last seconds, and still does. Its restart is no reason to
    /// give the candidate more users.
    fn stable_keeps_failing(self) -> bool {
        let recent = &self.context.recent;
        let newest = recent.newest_stable.failure_rate().fraction();
        newest > FAILING_RATIO && recent.stable_lately.failure_rate().fraction() >= newest / 2.0
    }

    /// Whether the stable version fails, and more than the candidate does.
    fn is_stable_worse(self, min_requests: u64) -> bool {
        let Recent {
            candidate, stable, ..
        } = &self.context.recent;
        surely_fails(stable, min_requests)
            && is_lower(candidate.error_counts(), stable.error_counts())
    }
}
