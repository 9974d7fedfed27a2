//! Sums up the evidence about a build that no finding rolls back.

use super::inputs::Inputs;
use super::promotion;
use super::schedule::Schedule;
use super::verdict::Standing;
use crate::diagnose::may_be_the_fix;
use crate::duration::{Millis, Moment};
use crate::finding::Level;
use crate::machine::{Hold, Routing};
use crate::table::Answer;
use crate::tick::Side;

/// A single error may be a stale connection.
const MIN_ERRORS: u64 = 2;

pub(super) fn standing(
    inputs: Inputs<'_>,
    schedule: &Schedule,
    holds: &[Hold],
    now: Moment,
) -> Standing {
    let Inputs { view, observed, .. } = inputs;
    if is_held(inputs, holds) || fails_most(inputs, now) {
        return Standing::Held;
    }
    let table = observed.table();
    let traffic = table.traffic.candidate;
    let (successes, requests) = if inputs.needs_results() && traffic.is_hollow() {
        (0, traffic.real)
    } else {
        table.count(Side::Candidate, Answer::is_success).pair()
    };
    let level = view.judgement.map_or(Level::Clear, |it| it.level());
    let are_routes_proven = observed.critical.are_proven();
    let only_differs = inputs
        .open_findings()
        .all(|it| it.is_harmless() || may_be_the_fix(view, observed, it));
    let is_at_deadline = schedule.time_left(view) == Some(Millis::ZERO);

    match (successes, requests) {
        (1.., _) if level >= Level::Hold && only_differs && are_routes_proven => {
            Standing::Different
        }
        _ if level >= Level::Hold => Standing::Held,
        (0, _) if table.count(Side::Candidate, Answer::is_failure).hits > 0 => Standing::Held,
        (0, _) if view.terms.is_return && promotion::may_hang(view, now) => Standing::Held,
        _ if view.terms.is_return && level == Level::Clear => Standing::Sound,
        (_, 0) if view.terms.promotes_unreached => Standing::Sound,
        (_, 0) if inputs.has_only_smoke_test() && is_at_deadline => Standing::Sound,
        (_, 0) => Standing::Unreached,
        (1.., _) if level == Level::Clear && are_routes_proven => Standing::Sound,
        _ => Standing::Doubtful,
    }
}

/// Whether it fails most of its newest requests, and the stable version has no fault of its own. If that fails too, no
/// comparison objects, and a hotfix would have all users before a trial can show who is to blame.
fn fails_most(inputs: Inputs<'_>, now: Moment) -> bool {
    let own = inputs.observed.judge.candidate_lately(now, 2 * MIN_ERRORS);
    own.errors >= MIN_ERRORS
        && own.errors > own.requests / 2
        && inputs.stable_fault().is_none()
        && !inputs.view.terms.is_return
}

fn is_held(inputs: Inputs<'_>, holds: &[Hold]) -> bool {
    holds
        .iter()
        .any(|it| matches!(it, Hold::Guardrail | Hold::NoHost | Hold::CandidateBreaker))
        || inputs.view.release.reach.routing != Routing::Follows
        || inputs.has_unattributed_fault()
        || inputs.is_unreadable()
}
