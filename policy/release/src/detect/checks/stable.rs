//! The stable version harms users, and the candidate does not. That makes the candidate a fix only if the fault was
//! there before its deployment: one that has grown since may be the candidate's doing.

use super::affected::FEWEST_USERS;
use super::{Part, Situation, parts};
use crate::finding::{Count, Level, Measure, Scope};
use crate::requests::Requests;
use crate::samples::Sum;
use crate::settings::Terms;
use crate::table::{Answer, Harm, Table};
use crate::tick::Sides;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// The stable version's ratio is at least this many times the candidate's.
pub(crate) const APART: f64 = 3.0;
/// The evidence, in nats, that this is so now.
const CURRENT: f64 = 6.0;
/// A new fault counts as an outage from this ratio on. Whoever has caused it, no test is worth the wait.
const COLLAPSE: f64 = 0.7;

/// An old fault counts as an outage from this ratio on.
const OUTAGE: f64 = 0.5;

/// A fault of the stable version that the candidate does not have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StableFault {
    /// All requests, or those of one endpoint.
    pub scope: Scope,
    /// Whether they fail or are refused.
    pub measure: Measure,
    /// The recent requests of both versions.
    pub requests: Sides<Count>,
    /// The stable version's requests before the release, if the fault has grown since.
    pub grown_from: Option<Count>,
    pub(crate) extent: Extent,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// It is still growing, or may be chance.
    Unsettled,
    Partial,
    /// It hits most requests of the service.
    Outage,
}

impl StableFault {
    /// A fault of the whole service that these recent requests show.
    pub(crate) fn outage(requests: Sides<Requests>, table: &Table, terms: &Terms) -> Self {
        let (measure, harmed) = (
            requests.stable.measure(),
            Sides::of(|side| requests[side].harmed()),
        );
        let first = table.whole().map(|it| it.trend.start.harm.failed);
        let start = match measure {
            Measure::Failed => Some(earlier_failures(first.unwrap_or_default(), terms)),
            // The first requests of a release do not show whether others hang.
            Measure::Unfinished => terms
                .stable_at_deployment
                .map(|it| (it.errors.saturating_add(it.slow), it.requests).into()),
            _ => None,
        };
        let has_grown =
            |start: &Count| start.ratio() < OUTAGE && is_lower(start.pair(), harmed.stable.pair());
        Self {
            scope: Scope::All,
            measure,
            requests: harmed,
            grown_from: start.filter(has_grown),
            extent: Extent::Outage,
        }
    }

    /// Whether it is known to have been there when the candidate's deployment began.
    pub(crate) fn predates_deployment(&self, terms: &Terms) -> bool {
        let was_harmed = |before: Sum| match self.measure {
            Measure::Refused => before.client_errors > 0,
            _ => before.errors > 0 || before.slow > 0,
        };
        self.grown_from.is_none() && terms.stable_at_deployment.is_some_and(was_harmed)
    }

    /// Whether a version with these harmed requests is clearly the better one.
    pub(crate) fn outweighs(&self, harmed: Count) -> bool {
        APART * harmed.ratio() < self.requests.stable.ratio()
    }
}

/// The fault that matters most: an outage, then one that has grown, then the scope that describes it best.
pub(crate) fn stable_fault(table: &Table, situation: Situation<'_>) -> Option<StableFault> {
    let faults = parts(table, situation).filter_map(|part| {
        examine(&part, Measure::Failed, |it| it.failed, Answer::is_failure)
            .or_else(|| examine(&part, Measure::Refused, |it| it.refused, Answer::is_refusal))
    });
    faults.max_by_key(|fault| {
        let weight = if fault.scope == Scope::All {
            2000.0
        } else {
            1000.0
        };
        let sharpness = (weight * fault.requests.stable.ratio()) as u64;
        (
            fault.extent == Extent::Outage,
            fault.grown_from.is_some(),
            sharpness,
        )
    })
}

fn examine(
    part: &Part<'_>,
    measure: Measure,
    count: fn(Harm) -> Count,
    is_harm: fn(Answer) -> bool,
) -> Option<StableFault> {
    let Situation { settings, now, .. } = part.release;
    let trend = &part.entry.trend;
    let [newest, middle, oldest] = trend.thirds(now, settings.evidence.short);
    let harm = Sides::of(|side| newest[side] + middle[side] + oldest[side]);
    let own = count(harm.candidate);
    let stable = count(harm.stable);
    let surely = wilson::lower(stable.hits, stable.trials);
    let is_fault = match measure {
        Measure::Failed => surely > settings.limits.errors && stable.hits >= FEWEST_USERS,
        // Healthy versions refuse some clients too.
        _ => surely > OUTAGE && part.has_crowd,
    };
    if !is_fault
        || is_lower(count(newest.stable).pair(), stable.pair())
        || !hits_many(part, is_harm)
    {
        return None;
    }

    let is_whole = *part.scope == Scope::All;
    let start = match (count(trend.start.harm), measure) {
        (first, Measure::Failed) if is_whole => earlier_failures(first, part.release.terms),
        (first, _) => first,
    };
    let has_grown =
        start.ratio() < OUTAGE && stable.ratio() > settings.guards.relative.times * start.ratio();
    let growth = has_grown
        .then(|| part.budget.level(stable, start))
        .flatten();
    let is_steady = !is_lower(count(oldest.stable).pair(), stable.pair());
    let totals = Sides::of(|side| part.entry.totals.count(side, is_harm));
    let is_outage = is_whole
        && is_steady
        && surely > if growth.is_some() { COLLAPSE } else { OUTAGE }
        && APART * (harm.candidate.failed.ratio() + harm.candidate.refused.ratio())
            < stable.ratio()
        && (totals.candidate.trials == 0 || wilson::contrast(stable.pair(), own.pair()) > CURRENT);
    let is_fixed = is_steady
        && trend.start.is_over()
        && wilson::contrast(totals.stable.pair(), totals.candidate.pair()) > part.budget.users;
    let extent = match growth {
        _ if is_outage => Extent::Outage,
        // The end of some refusals is a new endpoint or a lost check, and no reason to hurry.
        _ if measure != Measure::Failed => return None,
        None if is_fixed && start.hits > 0 => Extent::Partial,
        // A step back is judged by the errors of all requests.
        _ if !is_whole => return None,
        Some(Level::Hold) if is_steady => Extent::Partial,
        Some(_) => Extent::Unsettled,
        None => return None,
    };
    let fault = StableFault {
        scope: part.table.words.shown(part.scope),
        measure,
        requests: Sides {
            candidate: own,
            stable,
        },
        grown_from: growth.map(|_| start),
        extent,
    };
    fault.outweighs(own).then_some(fault)
}

/// The stable version's failures before the candidate could cause any. Those among the `first` requests of the release
/// count too, unless they differ from those at the deployment.
fn earlier_failures(first: Count, terms: &Terms) -> Count {
    let before = terms.stable_at_deployment.unwrap_or_default();
    let before = Count::from(before.error_counts());
    // A fault that began just before the deployment is in only some of its requests.
    let has_grown = is_lower(before.pair(), first.pair()) && APART * before.ratio() < first.ratio();
    if has_grown || is_lower(first.pair(), before.pair()) {
        before
    } else {
        first + before
    }
}

/// Whether more than a few bots are affected, where there are users to count.
fn hits_many(part: &Part<'_>, is_harm: fn(Answer) -> bool) -> bool {
    let mut answers = part.entry.totals.cells.keys().filter(|it| is_harm(**it));
    !part.has_crowd || answers.any(|it| part.entry.users(*it).stable.hits >= FEWEST_USERS)
}
