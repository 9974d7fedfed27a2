//! The candidate fails more often than the stable version in one part of the traffic, or on top of errors that both have.

use super::Part;
use crate::finding::{Check, Finding, Measure, Scope};
use crate::triggers::relative::is_lower;

/// Over a background of errors, the candidate may have this many times the stable version's.
const OVER_BACKGROUND: f64 = 1.15;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    let (own, usual) = (part.candidate.failed(), part.reference.failed());
    let limit = part.release.settings.limits.errors;
    let times = match part.scope {
        // Without a background, `sustained` judges the whole. Routes have a check of their own.
        Scope::All if usual.ratio() > limit => OVER_BACKGROUND,
        Scope::All | Scope::Route(_) => return None,
        _ => part.release.settings.guards.relative.times,
    };
    let is_worse = own.ratio() > (times * usual.ratio()).max(usual.ratio() + limit);
    let level = part.budget.level(own, usual)?;
    (is_worse && !has_ended(part) && part.stands_out(own, part.all.profile.candidate.failed()))
        .then(|| Finding::new(Check::Errors, level, Measure::Failed).counting(own, usual))
}

/// A profile remembers a fault for minutes after its end, which is longer than a deadline can wait.
fn has_ended(part: &Part<'_>) -> bool {
    let release = part.release;
    let present = part
        .entry
        .trend
        .present(release.now, release.settings.evidence.window);
    let present = present.candidate.failed;
    !is_lower(part.reference.failed().pair(), present.pair())
        && is_lower(present.pair(), part.candidate.failed().pair())
}
