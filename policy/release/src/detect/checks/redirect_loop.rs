//! The candidate redirects several users again and again. A loop on a rare page hardly shows in the totals.

use super::{Part, Profile};
use crate::finding::{Check, Finding, Level, Measure};
use crate::table::profile::count;
use crate::wilson;

/// Fewer users in a loop may be broken clients.
const FEWEST: usize = 3;
/// The evidence, in nats, with each user as one observation: 8 users at a share of 50 %, and none on the other side.
const LIKELY: f64 = 5.0;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    if part.scope.route().is_none() || part.candidate.counts.looping.len() < FEWEST {
        return None;
    }
    let users = |profile: &Profile| {
        count(
            profile.counts.looping.len() as f64,
            profile.counts.redirects.1,
        )
        .pair()
    };
    let redirects =
        |profile: &Profile| count(profile.counts.redirects.0, profile.counts.redirects.1);
    let (own, usual) = (redirects(part.candidate), redirects(part.reference));
    let evidence = wilson::contrast(users(part.candidate), users(part.reference));
    (evidence > LIKELY && own.ratio() > 2.0 * usual.ratio())
        .then(|| Finding::new(Check::Loop, Level::Test, Measure::Looping).counting(own, usual))
}
