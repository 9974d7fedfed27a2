//! What the responses of a build have shown.

use ombre_release::evidence::{ContractChange, Sides};
use ombre_release::finding::{Count, Finding};
use ombre_release::fleet::Member;

const MAX_NAMED: usize = 3;

/// ``GET /orders/*: `total` is missing for 7 of 7 users on build r2, and for 0 of 61 on stable``.
pub(super) fn changed(finding: &Finding, member: &Member, build: &str) -> Option<String> {
    let changes = member.contract_changes(finding);
    let ContractChange {
        endpoint,
        description,
        users: Sides { candidate, stable },
        ..
    } = changes.first()?;
    let mut text = format!(
        "{endpoint}: {description} for {} of {} users on {build}, and for {} of {} on stable",
        candidate.hits, candidate.trials, stable.hits, stable.trials
    );
    for (before, other) in changes.iter().zip(changes.iter().take(MAX_NAMED).skip(1)) {
        text += "; ";
        if other.endpoint != before.endpoint {
            text += &format!("{}: ", other.endpoint);
        }
        text += &other.description;
    }
    if changes.len() > MAX_NAMED {
        text += &format!("; {} more fields differ", changes.len() - MAX_NAMED);
    }
    Some(text)
}

/// What a verdict can say about its JSON. `None` if that is not compared, or it has served none.
pub(super) fn compared(member: &Member) -> Option<String> {
    let Count { hits, trials } = member.unreadable_json()?;
    Some(match (hits, trials) {
        (_, 0) => "None of its JSON was compared".to_owned(),
        (0, _) => format!("The JSON of {trials} responses was compared"),
        _ => format!(
            "The JSON of {hits} of {trials} sampled responses was unreadable: invalid, too large, beyond the budget for decoding, or in an encoding that the filter does not know"
        ),
    })
}
