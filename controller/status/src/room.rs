//! Advice for a candidate whose slot may be at fault, and not its build.

use ombre_plan::outcomes::Ending;
use ombre_release::fleet::Member;
use ombre_release::machine::Saturation;

/// What to do if a lack of capacity may be the cause, and not the build.
pub(super) fn too_small(saturation: Saturation, member: &Member) -> String {
    let Saturation {
        healthy_rate,
        failing_rate,
        ..
    } = saturation;
    let rules = &member.spec.rules;
    let may_have_cap = rules.serial.is_some() && !rules.is_scaled && !rules.sync_log;
    let fix = if member.terms.has_cap {
        "Lower its cap, or scale it up and retry"
    } else if may_have_cap && !member.terms.is_return {
        "Give it a cap with `ombre init --cap PERCENT`, or scale it up and retry: see docs/releasing/small-canary.md"
    } else {
        "It must carry all traffic, so scale it up and retry"
    };
    let endings = &member.endings().candidate;
    let is_unexplained = endings.contains_key(&Ending::Rescued) && failures(member, |_| true) == 0;
    let other_cause = match is_unexplained {
        true => " A host that refuses connections looks the same.",
        false => "",
    };
    format!(
        "Its slot may be too small: it was healthy at {healthy_rate} requests/s, and failed at {failing_rate}.{other_cause} {fix}"
    )
}

/// What to try first if a canary may be full at its cap. No earlier step shows the rate that it can carry.
pub(super) fn queueing(member: &Member) -> Option<String> {
    member.is_queueing().then(|| {
        "Its fastest responses are no slower, so its slot may be too small: lower its cap, or add a host, and retry".to_owned()
    })
}

/// What to do if a host of the candidate is down, while others serve.
pub(super) fn unreachable_hosts(member: &Member) -> Option<String> {
    let unreachable = failures(member, |it| it == Ending::Unreachable);
    let has_served = member.endings().candidate.contains_key(&Ending::Ok);
    (has_served && 2 * unreachable > failures(member, |_| true)).then(|| {
        format!(
            "Envoy's connection was refused or timed out for {unreachable} of its requests: check that every host of `{}` is up, or give that cluster health checks",
            member.spec.candidate_cluster
        )
    })
}

/// The candidate's failures of some kinds. A rescue hides the kind.
fn failures(member: &Member, is_counted: impl Fn(Ending) -> bool) -> u64 {
    let endings = member.endings().candidate.iter();
    let counted =
        endings.filter(|(it, _)| it.is_failure() && **it != Ending::Rescued && is_counted(**it));
    counted.map(|(_, count)| count).sum()
}

/// The advice for a candidate that is only held, where `ombre accept` would overload its slot.
pub(super) fn lack_of_room(member: &Member) -> Option<String> {
    let saturation = member.saturation()?;
    Some(unreachable_hosts(member).unwrap_or_else(|| too_small(saturation, member)))
}
