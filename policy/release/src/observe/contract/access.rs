//! Reads from the sample of users whom each build has refused with 401 or 403.

use ombre_plan::outcomes::Remark;

use super::properties::{Form, Symptom};
use crate::checks::FEWEST_USERS;
use crate::duration::{Millis, Moment};
use crate::samples::{Ending, Row};
use crate::table::{Answer, Entry, Table};
use crate::tick::Side;

/// Fewer refused users may be a few clients with an expired token.
pub(super) const FEWEST_REFUSED: u64 = 8;

/// What one user got at an endpoint in a tick. A refusal stands for all of it.
pub(super) fn form_of(row: &Row) -> Option<Form> {
    let has = |ending| row.count(|it| it == ending) > 0;
    Some(match Remark::split(&row.route).1 {
        _ if !row.decided => return None,
        // Any other declared refusal has this remark too.
        Some(Remark::Probe) => Form::Unserved,
        remark if remark == Some(Remark::Unauthorized) || has(Ending::Unauthorized) => refusal(401),
        remark if remark == Some(Remark::Forbidden) || has(Ending::Forbidden) => refusal(403),
        // An API may move a refusal into GraphQL's errors.
        Some(Remark::GraphqlErrors) => Form::Unserved,
        _ if row.count(|it| !it.is_success()) > 0 => Form::Unserved,
        _ => Form::Sound,
    })
}

const fn refusal(status: u16) -> Form {
    Form::Lacking(Symptom::Opened(status))
}

/// Whether the stable build refuses most requests, as when its signing key has expired. The cure is no lost check.
pub(super) fn is_outage(table: &Table) -> bool {
    let is_denial = |it| matches!(it, Answer::Unauthorized | Answer::Forbidden);
    table.count(Side::Stable, is_denial).ratio() > 0.5
}

/// Whether the stable build has stopped serving an endpoint during the release. The candidate then does what it did.
pub(super) fn has_broken(entry: &Entry, now: Moment) -> bool {
    let before = entry.trend.start.harm.refused;
    let present = entry.trend.present(now, Millis::ZERO).stable.refused;
    before.ratio() < 0.5 && present.hits >= FEWEST_USERS && present.ratio() > 0.9
}
