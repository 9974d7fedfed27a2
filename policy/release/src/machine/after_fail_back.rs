//! After an automatic fail-back without a sync log: it is taken back when it made things worse, and the candidate is tried
//! when the stable version fails later.

use ombre_plan::share::Share;

use super::StableNow;
use super::Step;
use super::action::Alert;
use super::phase::{Cause, Origin, Phase};
use super::receiver::{
    PROBE_AGAIN, PROBE_SOON, answers, fails, part_of, probed_part, slow_answers,
};
use super::trial::{ANSWERS, ENOUGH, WORSE};
use crate::duration::Millis;
use crate::judge::Recent;
use crate::samples::Sum;
use crate::triggers::Trigger;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// A fail-back is compared with the time before after this time, or at once when it is much worse.
const SETTLE: Millis = Millis::from_secs(10);
/// For this long a fail-back may be taken back without a try: the candidate is as it was.
const WATCHED: Millis = Millis::from_secs(60);
/// So much is much worse.
const MUCH_WORSE: f64 = 0.1;
/// A slow answer is this much as bad as a failed one.
const SLOW: f64 = 0.1;
/// When the stable version fails more than this, the candidate is tried.
const FAILING: f64 = 0.1;
/// It is tried this often.
const TRY_AGAIN: Millis = Millis::from_secs(5);
/// A person is called again when there was no reason to try it for so long.
const FORGOTTEN: Millis = Millis::from_secs(60);
/// Each time for so long at most, because the stable version may heal meanwhile.
const LONGEST_TRY: Millis = Millis::from_secs(10);
/// A fault that has lasted for this part of the last seconds is no restart.
const MOSTLY: f64 = 0.5;
/// A version that surely fails less still serves somebody.
const OUT_WHOLLY: f64 = 0.95;
/// So long after a switch the newest ticks hold requests from before it.
const LAST_REQUESTS: Millis = Millis::from_secs(2);

/// What a fail-back made worse.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Worse {
    Errors,
    Slow,
}

impl Step<'_> {
    pub(super) fn watch_fail_back(&mut self) {
        let Phase::FailedBack {
            since,
            cause,
            origin: Some(origin),
            until,
            tried,
        } = self.release.phase
        else {
            return;
        };
        if self.context.policy.sync_log {
            return;
        }
        let now = self.context.now;
        let lasted = now.since(tried.unwrap_or(since));
        let worse = match tried {
            None => self.made_worse(cause, &origin, lasted),
            Some(_) => None,
        };
        if let Some(ratio) = worse {
            self.alert_taken_back();
            let pause = self.asked_again(PROBE_AGAIN);
            self.keep_candidate(&origin, pause, ratio == Worse::Errors);
        } else if self.stable_fails(lasted) && lasted >= TRY_AGAIN {
            let is_news = tried.is_none_or(|tried| now.since(tried) >= FORGOTTEN);
            if let (true, Cause::Trigger(trigger)) = (is_news, cause) {
                self.alert(Alert::StableFailed(trigger));
            }
            // A try would give users a build that stays out, or one member of a group without the others.
            if self.release.failed.is_some() || self.context.policy.group.is_some() {
                self.release.phase = Phase::FailedBack {
                    since,
                    cause,
                    origin: Some(origin),
                    until,
                    tried: Some(now),
                };
                return;
            }
            // Nobody gave it more than it had.
            let most = origin.first_share();
            let part = part_of(Share::FULL, probed_part(&self.context.recent.stable));
            self.release.phase = Phase::Returning {
                share: part.min(most),
                since: now,
                failed_back: since,
                cause,
                origin,
                until,
            };
        }
    }

    /// By what clients are surely worse off since the fail-back. A moment in which the stable version fails is too little.
    fn made_worse(&self, cause: Cause, origin: &Origin, lasted: Millis) -> Option<Worse> {
        let Recent {
            stable,
            stable_lately,
            ..
        } = &self.context.recent;
        let warmup = self.context.policy.guards.warmup.saturating_add(SETTLE);
        if stable.requests < ENOUGH || lasted > WATCHED.max(warmup.saturating_add(SETTLE)) {
            return None;
        }
        // A build that was out helps nobody, and so few users have not overloaded the stable version.
        let is_useless =
            cause == Cause::Trigger(Trigger::Outage) && origin.first_share().fraction() <= 0.5;
        if is_useless && self.evidence.has_deadline {
            return None;
        }
        let more = origin.more_failed(stable.error_counts());
        // Users who return to the stable version may have to sign in again, and a login that works redirects.
        let refuses = lasted >= SETTLE
            && origin.more_failed(answers(cause, stable_lately)) > MUCH_WORSE
            && stable_lately.client_errors > stable_lately.statuses.redirects;
        let fails = refuses
            || self.evidence.stable == StableNow::Out && lasted >= SETTLE
            || more > WORSE && (more > MUCH_WORSE || lasted >= SETTLE);
        let slower = origin.more_slow(slow_answers(stable_lately));
        let fewer = origin.failure_rate.fraction() - stable.failure_rate().fraction();
        let is_slow = lasted >= warmup && slower > WORSE && slower * SLOW > fewer;
        match (fails, is_slow) {
            (true, _) => Some(Worse::Errors),
            (false, true) => Some(Worse::Slow),
            (false, false) => None,
        }
    }

    /// How long the stable version is not asked again: twice as long with each trip of the last day.
    fn asked_again(&self, first: Millis) -> Millis {
        let trips = self.release.trips.len() + self.release.reach.fail_backs.len();
        let doubled = first.doubled(trips.saturating_sub(1));
        doubled.min(self.context.policy.guards.max_cooldown)
    }

    /// Calls a person, but not each time while neither version serves for long.
    fn alert_taken_back(&mut self) {
        let now = self.context.now;
        let failed = self.release.stable_failed;
        if failed.is_none_or(|failed| now.since(failed.since) >= PROBE_AGAIN) {
            self.alert(Alert::TakenBack);
        }
    }

    /// Whether the stable version surely fails since it took over, or in the newest ticks.
    fn stable_fails(&self, lasted: Millis) -> bool {
        let Recent {
            stable,
            newest_stable,
            ..
        } = &self.context.recent;
        // At first they hold the last requests of the time before.
        surely_fails(stable, ANSWERS)
            || lasted > LAST_REQUESTS && surely_fails(newest_stable, ANSWERS)
    }

    /// Whether the stable version fails after a fail-back, so that the candidate is tried.
    pub(super) fn is_stable_out(&self) -> bool {
        match self.release.phase {
            Phase::FailedBack {
                since,
                tried,
                origin: Some(_),
                ..
            } if !self.context.policy.sync_log => {
                self.stable_fails(self.context.now.since(tried.unwrap_or(since)))
                    || fails(&self.context.recent.stable)
            }
            _ => false,
        }
    }

    /// Whether the stable version has failed for most of the last seconds, and still does. A restart of it is no reason to
    /// give a candidate more than it has.
    pub(super) fn stable_keeps_failing(&self) -> bool {
        let Recent {
            stable_lately,
            newest_stable,
            ..
        } = &self.context.recent;
        let [lately, newest] =
            [stable_lately, newest_stable].map(|sum| sum.failure_rate().fraction());
        newest > FAILING && lately >= newest * MOSTLY
    }

    /// Whether the stable version fails, and more than the candidate does.
    pub(super) fn is_stable_worse(&self, least: u64) -> bool {
        let (candidate, stable) = (&self.context.recent.candidate, &self.context.recent.stable);
        surely_fails(stable, least) && is_lower(candidate.error_counts(), stable.error_counts())
    }

    /// Gives the candidate its share again when it serves better than the stable version does now.
    pub(super) fn watch_try(&mut self) {
        let Phase::Returning {
            since,
            cause,
            origin,
            ..
        } = self.release.phase
        else {
            return;
        };
        let now = self.context.now;
        let Recent {
            candidate,
            stable,
            newest_stable,
            ..
        } = &self.context.recent;
        let (its, others) = (answers(cause, candidate), answers(cause, stable));
        // It may have healed meanwhile.
        let still_fails =
            newest_stable.errors > 0 && newest_stable.failure_rate().fraction() > FAILING;
        let is_better = self.is_stable_worse(ANSWERS) && is_lower(its, others);
        let is_worse = is_lower(others, its);
        // Neither serves alone, so both share the load again.
        let is_shared =
            candidate.requests >= ENOUGH && !is_worse && wilson::upper(its.0, its.1) < OUT_WHOLLY;
        if still_fails && candidate.requests >= ANSWERS && (is_better || is_shared) {
            self.alert_taken_back();
            self.stable_failed(self.asked_again(PROBE_SOON));
            self.suspect(origin.first_share(), origin.resume_to);
        } else if candidate.requests >= ANSWERS && is_worse || now.since(since) >= LONGEST_TRY {
            self.end_try();
        }
    }

    /// Ends a try of the candidate.
    pub(super) fn end_try(&mut self) {
        let Phase::Returning { cause, .. } = self.release.phase else {
            return;
        };
        // A sync log was added meanwhile: what the candidate wrote is drained first.
        if self.context.policy.sync_log {
            return self.fail_back(cause);
        }
        self.release.phase = self.release.phase.clone().left(self.context.now);
    }

    /// A try ends in time, also when its answers are unknown.
    pub(super) fn end_late_try(&mut self) {
        if let Phase::Returning { since, .. } = self.release.phase
            && self.context.now.since(since) >= LONGEST_TRY
        {
            self.end_try();
        }
    }
}

/// Whether so many requests show that a version is failing.
fn surely_fails(sum: &Sum, least: u64) -> bool {
    sum.requests >= least && wilson::lower(sum.errors, sum.requests) > FAILING
}
