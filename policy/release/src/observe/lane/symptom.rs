//! The ways in which a broken lane can show at its callers, and how to take them out of a row.

use std::collections::BTreeSet;

use ombre_plan::outcomes::Remark;

use crate::samples::{Ending, Histogram, Row};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaneSymptom {
    /// Any failure. Rescue makes the same fault end differently on the two builds.
    Failed,
    /// A refusal, a redirect or an abandoned request.
    Ended(Ending),
    Remarked(Remark),
    Slow,
    Empty,
}

/// The symptoms in a row, each with its number of requests.
pub(super) fn of(row: &Row) -> impl Iterator<Item = (LaneSymptom, u64)> {
    let endings = row
        .endings
        .iter()
        .filter_map(|(ending, count)| Some((of_ending(*ending)?, *count)));
    let empty = row.shapes.iter().filter(|(shape, _)| shape.size == 0);
    endings
        .chain(empty.map(|(_, count)| (LaneSymptom::Empty, *count)))
        .chain(of_label(row).map(|symptom| (symptom, row.count(|_| true))))
        .chain([(LaneSymptom::Slow, row.slow)])
        .filter(|(_, count)| *count > 0)
}

/// Removes all symptoms but the counted ones. A lane may be slower without being slow, so its other latencies go too,
/// unless `keeps_latencies`.
pub(super) fn retain(row: &mut Row, counted: &BTreeSet<LaneSymptom>, keeps_latencies: bool) {
    let is_counted = |symptom| counted.contains(&symptom);
    if !of_label(row).is_none_or(is_counted) {
        row.endings.clear();
    }
    row.endings
        .retain(|ending, _| of_ending(*ending).is_none_or(is_counted));
    row.shapes
        .retain(|(shape, _)| shape.size > 0 || is_counted(LaneSymptom::Empty));
    if !keeps_latencies && !is_counted(LaneSymptom::Slow) {
        row.latency = Histogram::default();
        row.slow = 0;
    }
}

const fn of_ending(ending: Ending) -> Option<LaneSymptom> {
    match ending {
        // No other service can misroute a request, or open this one's breaker through a lane.
        Ending::Ok | Ending::NotModified | Ending::Misrouted | Ending::ShortCircuited => None,
        _ if ending.is_failure() => Some(LaneSymptom::Failed),
        _ => Some(LaneSymptom::Ended(ending)),
    }
}

fn of_label(row: &Row) -> Option<LaneSymptom> {
    let (_, remark) = Remark::split(&row.route);
    remark
        .filter(|it| matches!(it, Remark::GraphqlErrors | Remark::NoCors))
        .map(LaneSymptom::Remarked)
}
