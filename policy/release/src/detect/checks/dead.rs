//! The candidate has failed every request that it got. The outage trigger needs them within one window, which a quiet
//! service never fills.

use super::Part;
use crate::finding::{Check, Finding, Level, Measure, Scope};
use crate::settings::IdleStable;
use crate::table::Answer;
use crate::tick::Side;

/// A stable version with a higher error ratio may have the same fault.
const HEALTHY: f64 = 0.1;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    let totals = &part.entry.totals;
    let [own, usual] = Side::BOTH.map(|side| totals.count(side, Answer::is_failure));
    let is_dead = *part.scope == Scope::All
        && own.hits >= own.trials.max(part.release.settings.outage?.all_failed)
        && usual.ratio() < HEALTHY
        && (usual.trials > 0 || part.release.settings.guards.idle_stable == IdleStable::Move)
        && totals.episodes().any(|(_, episode)| {
            episode.outlasts_a_burst()
                && part.release.now.since(episode.last_hit())
                    < part.release.settings.evidence.window
        });
    is_dead
        .then(|| Finding::new(Check::Outage, Level::FailBack, Measure::Failed).counting(own, usual))
}
