//! Which conditions decided whether a request is in an audience.

use crate::targeting::{Admission, Condition, ConditionId, Targeting};

/// The checks that explain the finding for a condition, each with its own finding: the one that settled an `all` or an
/// `any`, or else all of its parts.
pub(super) fn deciding_checks<'t>(
    targeting: &'t Targeting,
    admission: &Admission,
    condition: ConditionId,
) -> Vec<(&'t str, bool)> {
    let (mut checks, mut open) = (Vec::new(), vec![condition]);
    let mut seen = Vec::new();
    while let Some(id) = open.pop() {
        let found = targeting.conditions.get(usize::from(id));
        let Some((found, holds)) = found.zip(admission.finding(id)) else {
            continue;
        };
        if seen.contains(&id) {
            continue;
        }
        seen.push(id);
        match (found, holds) {
            (Condition::Check(check), _) => checks.push((check.text.as_str(), holds)),
            (Condition::Not(inner), _) => open.push(*inner),
            (Condition::All(parts), true) | (Condition::Any(parts), false) => {
                open.extend(parts.iter().rev());
            }
            (Condition::All(parts) | Condition::Any(parts), _) => {
                open.extend(
                    parts
                        .iter()
                        .find(|it| admission.finding(**it) == Some(holds)),
                );
            }
        }
    }
    checks
}
