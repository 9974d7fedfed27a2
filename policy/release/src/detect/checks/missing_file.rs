//! The candidate's pages name a script or a style sheet that it does not serve, and the stable version's pages do not.

use super::Part;
use super::affected::FEWEST_USERS;
use crate::finding::{Check, Finding, Level};
use crate::table::is_code;
use crate::wilson;

/// Fewer users may be scanners, developers who load source maps, or users with an old tab beside the new one.
const MIN_EXCESS: f64 = 0.25;
/// The evidence, in nats, that rolls back, and that which makes a step wait. Each user counts once.
const PROOF: f64 = 8.0;
const DOUBT: f64 = 3.0;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    part.scope.endpoint().filter(|it| is_code(*it))?;
    part.release.settings.drift?;
    let (own, answer) = part.table.pages.candidate.missing(part.scope);
    let (usual, _) = part.table.pages.stable.missing(part.scope);
    if own.hits < 2 || own.ratio() < 2.0 * usual.ratio() + MIN_EXCESS {
        return None;
    }
    let level = match wilson::contrast(own.pair(), usual.pair()) {
        PROOF.. if own.hits >= FEWEST_USERS && part.release.terms.within.is_some() => {
            Level::FailBack
        }
        PROOF.. if own.hits >= FEWEST_USERS => Level::Hold,
        DOUBT.. => Level::Watch,
        _ => return None,
    };
    Some(Finding::new(Check::Route, level, answer?).counting(own, usual))
}
