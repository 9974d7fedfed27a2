//! Whether a dominant unit's requests take much more or less time than those of the crowd. Its version would look
//! slower or faster for that alone.

use super::hits::{Hits, Symptom};
use super::outlier::{Examination, Finding, Precedent};

/// So many latencies have a meaningful mean.
const FEWEST: f64 = 8.0;
/// Its latency differs from the crowd's by this factor, and by these many milliseconds.
const APART: (f64, f64) = (2.0, 10.0);
/// Its own latencies at both versions differ from this factor on.
const CHANGED: f64 = 1.5;
/// A person is told after so many of its requests.
const CERTAIN: f64 = 50.0;

pub(super) fn finding(examination: &Examination<'_>) -> Option<Finding> {
    let Examination { ledger, record, .. } = *examination;
    let own = record.window().typical(FEWEST)?;
    // The crowd is never set aside, so some evidence remains.
    let crowd = (ledger.crowd[1].typical(FEWEST)).or_else(|| ledger.crowd[2].typical(FEWEST))?;
    let newest = |hits: &Hits, otherwise: f64| hits.typical(0.5).unwrap_or(otherwise);
    let exceeds = |one: f64, other: f64, times: f64| one > times * other && one - other > APART.1;
    // When everybody's latency changes, the busiest unit shows it first.
    let pairs = [
        (own, crowd),
        (
            newest(&record.seen[0].hits, own),
            newest(&ledger.crowd[0], crowd),
        ),
    ];
    let symptom = match record.is_dominant(&ledger.all) {
        true if pairs.iter().all(|it| exceeds(it.0, it.1, APART.0)) => Symptom::Slower,
        true if pairs.iter().all(|it| exceeds(it.1, it.0, APART.0)) => Symptom::Faster,
        _ => return None,
    };
    let there = examination.unit.elsewhere.as_ref();
    let precedent = match there.and_then(|it| it.window().typical(FEWEST)) {
        Some(there) if exceeds(own, there, CHANGED) => Precedent::Well,
        Some(there) if !exceeds(there, own, CHANGED) => Precedent::Alike,
        _ => Precedent::Unknown,
    };
    Some(Finding {
        symptom,
        hits: *record.window(),
        precedent,
        is_certain: symptom == Symptom::Slower && record.long().requests >= CERTAIN,
    })
}
