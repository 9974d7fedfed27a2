//! Sentences about services that call each other.

use ombre_language::policy::ChainMember;
use ombre_plan::outcomes::ContextCounts;

use super::numbers::fraction;
use crate::evidence::split::SkewedSplit;

/// Fewer requests without a context may be an operator's.
const MIN_UNUSABLE: u32 = 10;
/// Cron jobs and other direct clients have no context either, so a minority without one is no fault.
const MAX_MISSING: f64 = 1.0 / 3.0;

/// Takes the place of the advice for a service whose failures begin behind it.
pub(in crate::releases) fn blame(failed: &str, callee: &str) -> String {
    format!("{failed}, and it depends on {callee}, which is failing too: fix {callee} first")
}

/// Why many requests reach a service without their user.
pub(in crate::releases) fn lost_contexts(
    member: ChainMember<'_>,
    counts: ContextCounts,
) -> Option<String> {
    let callers = Vec::from_iter(member.behind().map(String::as_str)).join(" and ");
    let causes = [
        (
            counts.missing,
            "no",
            format!("check that the `baggage` header is forwarded by {callers}"),
        ),
        (
            counts.expired,
            "an expired",
            format!(
                "check the clocks of the Envoys, and that no old baggage is reused by {callers}"
            ),
        ),
        (
            counts.invalid,
            "an invalid",
            format!(
                "list every caller in `behind`, and let the principal of its Envoy cover the whole chain, including {callers}"
            ),
        ),
    ];
    let all = causes
        .iter()
        .map(|(count, ..)| f64::from(*count))
        .sum::<f64>()
        + f64::from(counts.accepted);
    let (count, state, fix) = causes.into_iter().max_by_key(|(count, ..)| *count)?;
    let part = f64::from(count) / all;
    (count >= MIN_UNUSABLE && part > MAX_MISSING).then(|| {
        format!("{} of its recent requests had {state} context, so their users may get mixed versions: {fix}", fraction(part))
    })
}

pub(in crate::releases) fn skewed(split: SkewedSplit) -> String {
    format!(
        "the candidate has {} of the users, but gets {} of the requests, because a few clients send most of them: if they are other services, list those in `behind`",
        split.share,
        fraction(split.received)
    )
}
