//! A small fraction of the candidate's requests takes much longer. That moves no percentile below P99.

use super::Part;
use crate::finding::{Check, Finding, Level, Measure};
use crate::table::profile::{EDGES, edge};

/// The candidate has this many times as many requests above an edge as the reference has above half of it.
const TIMES: f64 = 2.0;
/// They came in at least this many ticks.
const TICKS: f64 = 4.0;

pub(super) fn check(part: &Part<'_>) -> Option<Finding> {
    let limits = &part.release.settings.limits;
    let findings = (1..EDGES).filter_map(|index| {
        let (own, usual) = (part.candidate.above(index), part.reference.above(index - 1));
        let is_longer = own.ratio() > (TIMES * usual.ratio()).max(usual.ratio() + limits.slow);
        if !is_longer || !part.stands_out(own, part.all.profile.candidate.above(index)) {
            return None;
        }
        let level = part.budget.level(own, usual)?;
        let has_lasted = *part.candidate.counts.ticks_above.get(index)? >= TICKS;
        let measure = Measure::Above(edge(limits.latency, index));
        let finding = Finding::new(
            Check::Tail,
            if has_lasted { level } else { Level::Watch },
            measure,
        );
        Some(finding.counting(own, part.reference.above(index)))
    });
    findings.max_by_key(|finding| finding.level)
}
