//! How many more units an undecided experiment needs, if the observed effects and current weights hold.

use crate::comparison::Comparison;
use crate::design::Design;
use crate::verdict::decide;

/// No experiment reaches this many units.
const HORIZON: f64 = 1e12;
/// Bisections of the logarithm. They leave an error below 1 %, far less than that of the observed effect.
const STEPS: usize = 12;

/// Takes each group's comparison on the first goal.
pub(crate) fn more_units(design: &Design, comparisons: &[Comparison]) -> Option<u64> {
    let shares = design.shares(design.strata.len().checked_sub(1)?);
    let decides = |units: f64| {
        let part = |group: usize| units * shares.get(group).unwrap_or(&0.0);
        let project = |group: usize| {
            let now = comparisons.get(group).copied().unwrap_or_default();
            now.projected(part(0), part(group))
        };
        decide(design, project).is_some()
    };
    if !decides(HORIZON) {
        return None;
    }
    let (mut too_few, mut enough) = (1.0, HORIZON);
    for _ in 0..STEPS {
        let middle = f64::sqrt(too_few * enough);
        if decides(middle) {
            enough = middle;
        } else {
            too_few = middle;
        }
    }
    Some(enough.ceil() as u64)
}
