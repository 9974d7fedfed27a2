//! The candidate gets far fewer or far more requests than its share should bring: its responses make clients stop, or
//! repeat themselves.

use super::Part;
use crate::finding::{Check, Finding, Level, Measure, Scope};
use crate::table::profile::count;
use crate::tick::{Side, Sides};
use crate::wilson;

/// The other version gets this many times the requests for its share: when the candidate has too few, and too many.
const FEWER: f64 = 2.0;
const MORE: f64 = 3.0;
/// The evidence, in nats, with each user as one observation. The same users are looked at each time, so repeated looks
/// add no false alarms. Less is needed if each user's rate differs too, but not much less: a visit with
/// all its assets has many times the requests of a feed reader's.
const BY_USERS: f64 = 9.0;
const BY_RATES: f64 = 7.0;
/// Users' rates differ so widely that the mean of fewer says little.
const TYPICAL: f64 = 20.0;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    let requests = part.volume.filter(|_| *part.scope == Scope::All)?;
    let finding = differs(part, requests, MORE)?;

    // New endpoints and files add requests, and so do clients that wait less for each.
    let comparable = Sides::of(|side| requests[side] * part.table.comparable_fraction(side));
    let speedup = part.table.speedup().unwrap_or(1.0).max(1.0);
    differs(part, comparable, MORE * speedup).and(Some(finding))
}

fn differs(part: &Part<'_>, requests: Sides<f64>, more: f64) -> Option<Finding> {
    let share = part.release.share.fraction();
    let all = requests.candidate + requests.stable;
    let users = (part.users.candidate + part.users.stable).min(all);
    let lacks = |side: Side, expected: f64, times: f64| {
        let other = side.other();
        let evidence = |trials: f64| {
            wilson::evidence(
                count(requests[other] / all * trials, trials).pair(),
                1.0 - expected,
            )
        };
        let per_user = |side: Side| requests[side] / part.users[side].max(1.0);
        let needed = if per_user(other) > 1.5 * per_user(side) && part.users[side] >= TYPICAL {
            BY_RATES
        } else {
            BY_USERS
        };
        requests[other] / (1.0 - expected) > times * requests[side] / expected
            && evidence(all) > part.budget.requests
            && evidence(users) > needed
    };
    (lacks(Side::Candidate, share, FEWER) || lacks(Side::Stable, 1.0 - share, more)).then(|| {
        let finding = Finding::new(Check::Volume, Level::Hold, Measure::Share);
        finding.counting(count(requests.candidate, all), count(share * all, all))
    })
}
