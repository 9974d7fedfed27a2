//! The stable version harms users, and the candidate does not. That makes the candidate a fix only if the fault was
//! there from the start: one that has grown since may be the candidate's doing.

use super::affected::FEWEST_USERS;
use super::{Part, Situation, parts};
use crate::availability::Requests;
use crate::finding::{Count, Level, Measure, Scope};
use crate::table::{Answer, Harm, Table};
use crate::tick::Sides;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// The stable version's ratio is at least this many times the candidate's.
const APART: f64 = 3.0;
/// The evidence, in nats, that this is so now.
const CURRENT: f64 = 6.0;
/// A new fault counts as an outage from this ratio on. Whoever has caused it, no test is worth the wait.
const COLLAPSE: f64 = 0.7;

/// A fault of the stable version that the candidate does not have.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StableFault {
    /// All requests, or those of one endpoint.
    pub scope: Scope,
    /// Whether they fail or are refused.
    pub measure: Measure,
    /// The recent requests of both versions.
    pub requests: Sides<Count>,
    /// The stable version's requests at the start of the release, if the fault has grown since.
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
    pub(crate) fn outage(requests: Sides<Requests>, table: &Table) -> Self {
        let (measure, harmed) = (
            requests.stable.measure(),
            Sides::of(|side| requests[side].harmed()),
        );
        let start = table.whole().map(|it| it.trend.start.harm.failed);
        let has_grown = |start: &Count| {
            measure == Measure::Failed && is_lower(start.pair(), harmed.stable.pair())
        };
        Self {
            scope: Scope::All,
            measure,
            requests: harmed,
            grown_from: start.filter(has_grown),
            extent: Extent::Outage,
        }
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
        _ => surely > 0.5 && part.has_crowd,
    };
    if !is_fault
        || is_lower(count(newest.stable).pair(), stable.pair())
        || !hits_many(part, is_harm)
    {
        return None;
    }

    let start = count(trend.start.harm);
    let has_grown = stable.ratio() > settings.guards.relative.times * start.ratio();
    let growth = has_grown
        .then(|| part.budget.level(stable, start))
        .flatten();
    let is_steady = !is_lower(count(oldest.stable).pair(), stable.pair());
    let is_whole = *part.scope == Scope::All;
    let totals = Sides::of(|side| part.entry.totals.count(side, is_harm));
    let is_outage = is_whole
        && is_steady
        && surely > if growth.is_some() { COLLAPSE } else { 0.5 }
        && APART * (harm.candidate.failed.ratio() + harm.candidate.refused.ratio())
            < stable.ratio()
        && (totals.candidate.trials == 0 || wilson::contrast(stable.pair(), own.pair()) > CURRENT);
    let is_fixed = is_steady
        && trend.start.is_over()
        && wilson::contrast(totals.stable.pair(), totals.candidate.pair()) > part.budget.users;
    let extent = match growth {
        _ if is_outage => Extent::Outage,
        None if is_fixed && start.hits > 0 => Extent::Partial,
        // A step back is judged by the errors of all requests.
        _ if !is_whole || measure != Measure::Failed => return None,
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

/// Whether more than a few bots are affected, where there are users to count.
fn hits_many(part: &Part<'_>, is_harm: fn(Answer) -> bool) -> bool {
    let mut answers = part.entry.totals.cells.keys().filter(|it| is_harm(**it));
    !part.has_crowd || answers.any(|it| part.entry.users(*it).stable.hits >= FEWEST_USERS)
}
