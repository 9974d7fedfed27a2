//! From the tally of a report to rows.

use std::collections::BTreeMap;

use ombre_plan::outcomes::{Origin, Outcome, Tally};

use super::{Bin, Row};
use crate::duration::Millis;

/// The rows of a trimmed tally. Requests are slow from `limit` on.
#[must_use]
pub fn rows_of(tally: &Tally, limit: Millis) -> Vec<Row> {
    let limit = limit.get().saturating_mul(1000);
    let mut shapes: BTreeMap<Origin<'_>, Vec<_>> = BTreeMap::new();
    for (origin, shape, count) in tally.shapes() {
        shapes.entry(origin).or_default().push((shape, count));
    }
    let outcomes: Vec<_> = tally.origins().collect();
    let alike = outcomes.chunk_by(|(a, ..), (b, ..)| a == b);
    let rows = alike.filter_map(|outcomes| {
        let (origin, ..) = outcomes.first()?;
        let shapes = shapes.remove(origin).unwrap_or_default();
        Some(Row {
            shapes,
            ..row(*origin, outcomes, limit)
        })
    });
    let mut rows: Vec<Row> = rows.collect();
    // A full tally forgets the routes of its endings and of its shapes separately.
    rows.extend(shapes.into_iter().map(|(origin, shapes)| Row {
        shapes,
        ..row(origin, &[], limit)
    }));
    rows
}

fn row(origin: Origin<'_>, outcomes: &[(Origin<'_>, Outcome<'_>, u64)], limit: u64) -> Row {
    let timed = outcomes.iter();
    let timed = timed.filter_map(|(_, outcome, count)| Some((outcome.latency?, *count)));
    let bins = timed.clone().map(|(latency, count)| {
        let range = latency.range(limit);
        let (lower, width) = (range.start, range.end - range.start);
        (Bin { lower, width }, count)
    });
    let slow = timed.filter(|(latency, _)| latency.is_slow);
    let mut row = Row {
        route: origin.route.to_owned(),
        decided: origin.decided,
        unit: origin.unit,
        minted: origin.minted,
        latency: bins.collect(),
        slow: slow.fold(0, |sum, (_, count)| count.saturating_add(sum)),
        ..Row::default()
    };
    for (_, outcome, count) in outcomes {
        let sum = row.endings.entry(outcome.ending).or_default();
        *sum = sum.saturating_add(*count);
    }
    row
}
