//! The evidence in favour of a candidate: its counts since its step began, and whether even their upper
//! bounds stay below the limits.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Confidence;
use crate::duration::{Millis, Moment};
use crate::samples::Sum;
use crate::wilson;

/// More missing requests than this are not counted.
const MOST: u64 = 1 << 40;

/// Which evidence counts in favour of the candidate: nothing before `since`, and at first only `base`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrialSpan {
    /// When the candidate's current step began.
    pub since: Moment,
    /// The first span to evaluate. It grows in whole multiples until it proves the candidate clear.
    pub base: Millis,
    /// Whether the candidate may still be slow.
    pub is_warmup: bool,
}

/// The evidence in favour of the candidate.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct TrialCheck {
    /// The counts.
    pub sum: Sum,
    /// The upper Wilson bound of the error ratio. Requests at Envoys that did not report count as failed.
    pub errors_upper: f64,
    /// The upper Wilson bound of the slow ratio, counted the same way.
    pub slow_upper: f64,
    /// What `errors_upper` must stay below: the limit, or what the stable version surely exceeds.
    pub errors_allowed: f64,
    /// What `slow_upper` must stay below.
    pub slow_allowed: f64,
    /// How many more requests would prove the candidate clear, if all of them are good.
    pub missing: u64,
    /// What follows from both bounds.
    pub confidence: Confidence,
}

/// The candidate's counts since its step began, in a form that survives a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StepEvidence {
    /// When the step began.
    pub since: Moment,
    /// When this was counted.
    pub at: Moment,
    /// The counts.
    pub sum: Sum,
}

/// What the evidence of a step must show.
#[derive(Debug, Clone, Copy)]
pub(super) struct Allowed {
    /// The ratios that the candidate must stay below.
    pub(super) errors: f64,
    pub(super) slow: f64,
    /// Whether the stable version has latencies. Where neither has, errors decide.
    pub(super) needs_latencies: bool,
    /// The requests of a verification.
    pub(super) least: u64,
}

/// The candidate's counts since its step began: per judgement, newest last, and those of long ago as one sum.
#[derive(Debug, Clone, Default)]
pub(super) struct StepCounts {
    keep: Millis,
    open: Sum,
    closed: VecDeque<(Moment, Sum)>,
    /// The counts since `since` that are older than `keep`.
    older: Sum,
    /// The counts since `since` from times at which the stable version had a fault.
    disturbed: Sum,
    since: Moment,
}

impl StepCounts {
    pub(super) fn new(keep: Millis) -> Self {
        Self {
            keep,
            ..Self::default()
        }
    }

    /// Goes on with the counts of an earlier run.
    pub(super) const fn resume(&mut self, step: &StepEvidence) {
        (self.since, self.older) = (step.since, step.sum);
    }

    /// Everything since the step began.
    pub(super) fn step(&self) -> Option<StepEvidence> {
        let (at, _) = self.closed.back()?;
        let mut sum = self.older;
        let of_step = self.closed.iter().filter(|(ended, _)| *ended > self.since);
        of_step.for_each(|(_, part)| sum.merge(part));
        Some(StepEvidence {
            since: self.since,
            at: *at,
            sum,
        })
    }

    /// Adds one known tick.
    pub(super) fn add(&mut self, tick: &Sum) {
        self.open.merge(tick);
    }

    /// The counts that include the tick which ended at `at`.
    pub(super) fn sum_with(&mut self, at: Moment) -> &mut Sum {
        let later = self.closed.iter_mut().rev();
        let later = later.take_while(|(ended, _)| *ended >= at);
        later.last().map_or(&mut self.open, |(_, sum)| sum)
    }

    /// Closes the counts since the last judgement.
    pub(super) fn close(&mut self, at: Moment, is_disturbed: bool) {
        if is_disturbed {
            self.disturbed.merge(&self.open);
        }
        self.closed.push_back((at, std::mem::take(&mut self.open)));
        let oldest = at.before(self.keep);
        let is_old = |(ended, _): &mut (Moment, Sum)| *ended <= oldest;
        while let Some((ended, sum)) = self.closed.pop_front_if(is_old) {
            if ended > self.since {
                self.older.merge(&sum);
            }
        }
    }

    /// Uses the shortest multiple of the base span that proves the candidate clear, else everything since
    /// its step began. Only whole multiples are evaluated: checking every span would find one that looks
    /// clear by chance.
    pub(super) fn account(
        &mut self,
        now: Moment,
        span: TrialSpan,
        allowed: &Allowed,
    ) -> TrialCheck {
        if span.since > self.since {
            self.since = span.since;
            (self.older, self.disturbed) = Default::default();
        }
        let mut sum = Sum::default();
        let mut reach = span.base;
        for (at, part) in self.closed.iter().rev() {
            if *at <= span.since {
                return self.check_step(&sum, allowed);
            }
            if now.since(*at) >= reach {
                let account = check(&sum, allowed);
                if account.confidence == Confidence::Clear {
                    return account;
                }
                reach = reach.saturating_add(span.base);
            }
            sum.merge(part);
        }
        sum.merge(&self.older);
        self.check_step(&sum, allowed)
    }

    /// A step may be proved by its undisturbed time alone. At low traffic, faults of both versions would otherwise come
    /// faster than good requests make up for them.
    fn check_step(&self, sum: &Sum, allowed: &Allowed) -> TrialCheck {
        let mut undisturbed = *sum;
        undisturbed.shrink(&self.disturbed, &Sum::default());
        Some(check(&undisturbed, allowed))
            .filter(|account| account.confidence == Confidence::Clear)
            .unwrap_or_else(|| check(sum, allowed))
    }
}

fn check(sum: &Sum, allowed: &Allowed) -> TrialCheck {
    // Requests at Envoys that did not report count as failed.
    let counted = |hits: u64, trials: u64| {
        let absent = sum.absent;
        (hits.saturating_add(absent), trials.saturating_add(absent))
    };
    let errors = counted(sum.errors, sum.requests);
    let slow = counted(sum.slow, sum.timed);
    let errors_upper = wilson::upper(errors.0, errors.1);
    let slow_upper = wilson::upper(slow.0, slow.1);
    let below =
        |hits, trials, limit| wilson::ratio(hits, trials).is_none_or(|ratio| ratio <= limit);
    let is_moot = !allowed.needs_latencies
        && sum.lacks_latencies()
        && below(sum.slow, sum.timed, allowed.slow);
    let missing_timed = match (is_moot, allowed.slow >= 1.0) {
        (true, _) => 0,
        // All may be slow. It takes some latencies to see whether they are slower.
        (false, true) => allowed.least.saturating_sub(sum.timed),
        (false, false) => missing(slow, allowed.slow),
    };
    let confidence = if errors_upper < allowed.errors && missing_timed == 0 {
        Confidence::Clear
    } else if sum.requests >= allowed.least
        && below(sum.errors, sum.requests, allowed.errors)
        && below(sum.slow, sum.timed, allowed.slow)
    {
        Confidence::Passing
    } else {
        Confidence::Open
    };
    TrialCheck {
        sum: *sum,
        errors_upper,
        slow_upper,
        errors_allowed: allowed.errors,
        slow_allowed: allowed.slow,
        missing: missing(errors, allowed.errors).max(missing_timed),
        confidence,
    }
}

/// How many more trials without a hit bring the upper bound below `limit`.
pub(crate) fn missing((hits, trials): (u64, u64), limit: f64) -> u64 {
    let is_enough = |more: u64| wilson::upper(hits, trials.saturating_add(more)) < limit;
    if is_enough(0) {
        return 0;
    }
    let (mut few, mut many) = (0, 1);
    while !is_enough(many) && many < MOST {
        (few, many) = (many, many * 2);
    }
    while many - few > 1 {
        let middle = few + (many - few) / 2;
        if is_enough(middle) {
            many = middle;
        } else {
            few = middle;
        }
    }
    many
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_beside_a_faulty_stable_version_are_left_out() {
        let allowed = Allowed {
            errors: 0.005,
            slow: 0.01,
            needs_latencies: true,
            least: 20,
        };
        let span = TrialSpan {
            since: Moment::default(),
            base: Millis::from_secs(300),
            is_warmup: false,
        };
        for (is_disturbed, expected) in [(true, Confidence::Clear), (false, Confidence::Open)] {
            let (mut trial, mut now) = (StepCounts::new(span.base), span.since);
            for minute in 0..200 {
                let errors = if minute % 50 == 0 { 10 } else { 0 };
                trial.add(&Sum {
                    requests: 10,
                    errors,
                    timed: 10 - errors,
                    ..Sum::default()
                });
                now = now.after(Millis::from_secs(60));
                trial.close(now, is_disturbed && errors > 0);
            }
            assert_eq!(trial.account(now, span, &allowed).confidence, expected);
        }
    }
}
