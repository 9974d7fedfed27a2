//! Whether a fail-back would help: the candidate must be worse than the stable version is now.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::samples::Sum;
use crate::settings::{Guards, RatioLimits, Relative};
use crate::wilson;

/// The evidence, in nats, that one of two versions above a limit is the worse one.
const SURELY: f64 = 9.0;

/// The result of the comparison, the strongest reason for a fail-back first.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Comparison {
    /// The candidate is significantly worse.
    Worse,
    /// The stable version has too little traffic to compare with, and what it has is good.
    Thin,
    /// The stable version exceeds the same limit and is no better: a fail-back would not help.
    Shared,
    /// The candidate is not significantly worse than the stable version.
    NotWorse,
    /// The candidate is significantly better.
    Better,
}

/// Which ratios to compare: those whose trigger fired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ComparedRatios {
    /// Errors among requests.
    pub errors: bool,
    /// Slow requests among timed ones.
    pub slow: bool,
}

/// The counts of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionSums {
    /// Over the span in which the trigger fired, which is the same for both: a shared fault began at the same time.
    pub same: Sum,
    /// Over all evidence there is. Those of the stable version count while it is good now: at low traffic the same span
    /// alone would prove nothing.
    pub long: Sum,
}

/// Compares the candidate's counts with those of the stable version. When both ratios are compared, the
/// stronger reason for a fail-back counts.
#[must_use]
pub fn compare(
    compared: ComparedRatios,
    (guards, limits): (&Guards, &RatioLimits),
    candidate: &VersionSums,
    stable: &VersionSums,
) -> Comparison {
    let one = |ratio: fn(&Sum) -> (u64, u64), difference: f64, limit: f64| {
        let (candidate, all) = (ratio(&candidate.same), ratio(&candidate.long));
        let (same, long) = (ratio(&stable.same), ratio(&stable.long));
        let Some(bad) = wilson::ratio(candidate.0, candidate.1) else {
            return Comparison::NotWorse;
        };
        let good = wilson::ratio(same.0, same.1).unwrap_or(0.0);
        let known = if good > limit { same } else { long };
        let apart = bad > guards.relative.times * good && bad - good > difference;
        if is_lower(candidate, same) {
            Comparison::Better
        } else if !apart && good > limit {
            Comparison::Shared
        } else if apart && wilson::two_proportion_z(candidate, known) > wilson::Z99 {
            let above = wilson::ratio(long.0, long.1).is_some_and(|ratio| ratio > limit);
            let usual = wilson::upper(long.0, long.1);
            // A young fault shows in the short span, a small one in the long one.
            let evidence = wilson::evidence(candidate, usual).max(wilson::evidence(all, usual));
            // Both exceed the limit, so that this is looked at for as long as they do: by chance, one is sometimes worse.
            // A fault that has just reached both is not in the long span yet.
            let is_young = same.0 >= 2 && good > 2.0 * limit;
            let contrast = wilson::contrast(candidate, same).max(wilson::contrast(all, long));
            if above && evidence < SURELY {
                Comparison::Shared
            } else if is_young && contrast < SURELY {
                Comparison::NotWorse
            } else {
                Comparison::Worse
            }
        } else if apart && long.1 < guards.min_requests {
            Comparison::Thin
        } else {
            Comparison::NotWorse
        }
    };
    let Relative { errors, slow, .. } = guards.relative;
    let errors = || one(Sum::error_counts, errors, limits.errors);
    let slow = || one(Sum::slow_counts, slow, limits.slow);
    let answers = [compared.errors.then(errors), compared.slow.then(slow)];
    let strongest = answers.into_iter().flatten().min();
    strongest.unwrap_or(Comparison::NotWorse)
}

/// Whether the first ratio is significantly lower than the second.
#[must_use]
pub fn is_lower(first: (u64, u64), second: (u64, u64)) -> bool {
    wilson::two_proportion_z(second, first) > wilson::Z99
}
