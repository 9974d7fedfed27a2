//! Differences that ordinary commits cause, which are no findings.

use ombre_plan::outcomes::Endpoint;

use super::Situation;
use crate::finding::{Check, Finding, Measure};
use crate::table::{Entry, Table};
use crate::tick::Side;

/// Whether a finding shows only that pages make other requests, or a minor change of some endpoints.
pub(super) fn is_ordinary(finding: &Finding, table: &Table, release: Situation<'_>) -> bool {
    let limit = release.settings.limits.latency;
    let is_latency = match finding.measure {
        _ if finding.check == Check::Baseline => return false,
        // The policy's limit binds new endpoints too.
        Measure::Above(_) if !finding.is_acceptable() => return false,
        Measure::Above(_) => true,
        Measure::Failed | Measure::Unfinished => return false,
        _ => false,
    };
    // Without a deadline, an operator decides about any latency.
    let may_be_slower = is_latency && release.terms.within.is_some() && !is_slower_overall(table);
    let is_tolerated = |endpoint: Endpoint<'_>, entry: &Entry| match finding.measure {
        Measure::Above(_) => may_be_slower && entry.is_slightly_slower(limit),
        Measure::Empty => entry.drops_acknowledgement(endpoint),
        _ => false,
    };
    let own = finding
        .scope
        .endpoint()
        .zip(table.entries.get(&finding.scope));
    own.is_some_and(|(endpoint, entry)| is_tolerated(endpoint, entry))
        || table.is_due_to_mix(finding, is_tolerated)
        || table.is_due_to_call_counts(finding)
}

/// Whether most of the candidate's requests go to endpoints that have become slower.
pub(super) fn is_slower_overall(table: &Table) -> bool {
    table.fraction(Side::Candidate, |_, entry| entry.slower_at(0.5).is_some()) > 0.6
}
