//! What needs a person, and what the person can do. An alert and the status that follows from it say the same.

use ombre_release::evidence::Concern;
use ombre_release::fleet::{Attempt, Member};
use ombre_release::judge::{Assessment, Judgement};
use ombre_release::machine::{AbortReason, Alert, Phase, Routing};

use super::{command, details};

/// An alert as a sentence, for a release in this phase.
pub fn alert(alert: Alert, service: &str, attempt: &Attempt, phase: &Phase) -> String {
    let Attempt {
        candidate, stable, ..
    } = attempt;
    let command = |name: &str| command(name, service);
    let (rollback, promote) = (command("rollback"), command("promote"));
    let (accept, share) = (command("accept"), phase.share());
    match alert {
        Alert::EvidenceUnknown => format!(
            "the statistics of {candidate} and {stable} are missing or incomplete, so automatic steps and rollbacks are suspended: see `ombre envoys`"
        ),
        Alert::SharedFault(_) => format!(
            "{candidate} and {stable} are both failing, so a rollback would not help: look for a shared cause"
        ),
        Alert::StableIdle(_) => format!(
            "{candidate} is failing, and {stable} has no traffic to compare with: run {rollback} if {stable} is healthy"
        ),
        Alert::Withheld(_) => format!(
            "{candidate} is failing but was not rolled back, because automatic rollback is disabled or many services are failing: run {rollback}"
        ),
        // `promote` is refused while something speaks against the candidate.
        Alert::Undecided if matches!(phase, Phase::Suspect { .. }) => format!(
            "{candidate} looks unhealthy, but is below the rollback threshold: run {rollback}, or `ombre set-weight {service} {} --reason WHY` to keep it",
            phase.share()
        ),
        Alert::Undecided => format!(
            "the analysis of {candidate} is still inconclusive: run {promote} or {rollback}, or send {candidate} more requests"
        ),
        Alert::Unconfirmed => {
            "some Envoys have not applied the latest update: see `ombre envoys`".to_owned()
        }
        Alert::Locked => format!(
            "{candidate} is locked after too many rollbacks: fix the cause, then run {}",
            command("unlock")
        ),
        Alert::Aborted(reason) => format!(
            "the rollback of {candidate} was aborted, because {}: run {rollback} to retry, or {} to keep {candidate}",
            aborted(reason),
            command("resume")
        ),
        Alert::StableFailed(_) => format!(
            "{candidate} is failing, and {stable} also fails when it receives traffic: check what both depend on, and run {rollback} once {stable} is healthy"
        ),
        Alert::TakenBack => format!(
            "{candidate} is failing, but its rollback was reverted because {stable} performed worse: check what both depend on, and run {rollback} once {stable} is healthy"
        ),
        // Who reads it late approves no other step.
        Alert::NeedsApproval => format!(
            "{candidate} is healthy at {share} and awaiting approval: run `ombre approve {service} --if-weight {} --reason WHY` to continue, or {rollback} to abort",
            share.to_string().trim_end_matches('%')
        ),
        Alert::Concern(Concern::Users) => format!(
            "a few users have problems with {candidate}, so its ramp is on hold: run {promote} if they are bots, {rollback} if they have hit a bug, or {accept} to resume automatic steps"
        ),
        Alert::Concern(Concern::Route) => format!(
            "a route is significantly worse on {candidate}, so its ramp is on hold: run {rollback}, or {accept} if that is intended"
        ),
        Alert::Concern(Concern::Difference) => format!(
            "{candidate} behaves differently, and its ramp is on hold: run {accept} if that is intended, or {rollback}"
        ),
        Alert::Concern(Concern::Misrouted) => format!(
            "{candidate} does not receive all of its requests, so its ramp is on hold and it cannot be promoted: make Envoy's routes follow the filter's decision"
        ),
        Alert::FaultFollowed => format!(
            "the fault followed its users to {stable}, so {candidate} may not have caused it, and this rollback does not count towards the lock; check that {candidate} has not damaged their data, then run {promote} to retry"
        ),
        Alert::GuardrailHolds => format!(
            "a guardrail of {candidate} is breached or has no value, so its ramp is on hold: see `ombre status {service}`, then run {promote} to continue, or {rollback} to abort"
        ),
        Alert::GatesHold => format!(
            "the gates of {candidate} have been closed for a long time: see `ombre status {service}`, or run `ombre approve {service} --gate NAME --reason WHY` to open one"
        ),
        Alert::Unguarded => format!(
            "automatic rollback of {candidate} is disabled: run {} to enable it",
            command("resume")
        ),
        Alert::ForcedSwitch => {
            format!("{candidate} was forcibly rolled back: {stable} is missing its latest writes")
        }
    }
}

/// The same, after what the judgement says about a concern.
pub(crate) fn alert_in_full(
    raised: Alert,
    service: &str,
    (attempt, phase): (&Attempt, &Phase),
    judgement: Option<&Judgement>,
) -> String {
    let found = match (raised, judgement) {
        (Alert::Concern(concern), Some(judgement)) => details::concern(concern, judgement, attempt),
        _ => None,
    };
    let text = alert(raised, service, attempt, phase);
    match found {
        Some(found) => format!("{found}; {text}"),
        None => text,
    }
}

/// What holds a ramp although the totals are good.
pub fn concerns(service: &str, member: &Member) -> Vec<String> {
    let (release, judgement) = (
        (member.names(), &member.release.phase),
        member.judgement.as_ref(),
    );
    let alerts = member.concerns().map(|concern| {
        super::verdict::concern(concern, member)
            .unwrap_or_else(|| alert_in_full(Alert::Concern(concern), service, release, judgement))
    });
    alerts.chain(unrouted(service, member)).collect()
}

/// Why a candidate cannot be promoted, where no concern says so.
fn unrouted(service: &str, member: &Member) -> Option<String> {
    let (candidate, cluster) = (&member.names().candidate, &member.spec.candidate_cluster);
    let fix = details::missing_route(candidate);
    match (member.release.reach.routing, &member.release.phase) {
        _ if !member.is_judged() => None,
        (Routing::Misrouted, Phase::FailedBack { .. } | Phase::Suspect { .. }) => Some(format!(
            "Envoy does not route the requests for {candidate} to `{cluster}`; {fix}. Then run {} to retry",
            command("promote", service)
        )),
        (Routing::Silent, _) => Some(format!(
            "`{cluster}` has received none of the requests expected for {candidate}, so {candidate} cannot be promoted. Either traffic is too low, or Envoy does not route to it; {fix}"
        )),
        (Routing::Follows | Routing::Misrouted, _) => None,
    }
}

/// Why a fail-back was aborted, after `because`.
pub(super) const fn aborted(reason: AbortReason) -> &'static str {
    match reason {
        AbortReason::FreezeTimeout => "not all Envoys froze writes in time",
        AbortReason::DrainTimeout => "the sync log was not applied in time",
        AbortReason::DrainFailed => "an entry of the sync log cannot be applied",
        AbortReason::PrepareTimeout => "not every Envoy confirmed the switch in time",
    }
}

/// What the phase of a release asks of a person.
pub fn asks(service: &str, member: &Member) -> Option<String> {
    let phase = &member.release.phase;
    // A pause outlasts its build, and is then easily forgotten.
    if member.release.serial.is_some()
        && !member.release.has_users()
        && member.release.paused.is_some()
        && let Some(hold) = super::jobs::hold(service, &member.release)
    {
        return Some(hold);
    }
    let asked = match *phase {
        Phase::Aborted { reason, .. } => Alert::Aborted(reason),
        // The hold says why a suspect does not fail back.
        Phase::Suspect { asked: true, .. }
            if member.release.stable_failed.is_some() || member.release.shared_fault.is_some() =>
        {
            return None;
        }
        Phase::Suspect { asked: true, .. } => {
            match member.judgement.as_ref().map(|it| it.assessment) {
                Some(Assessment::Fired(trigger)) => Alert::Withheld(trigger),
                Some(Assessment::Held(trigger)) => Alert::StableIdle(trigger),
                _ => Alert::Undecided,
            }
        }
        Phase::Verifying { asked: true, .. } => Alert::Undecided,
        // More requests would not help.
        Phase::Ramping { .. } if member.concerns().next().is_some() => return None,
        // That hold says what to do.
        Phase::Ramping { .. }
            if member.release.approval.ready.is_some()
                && member.release.approval.approved.is_none() =>
        {
            return None;
        }
        Phase::Ramping { .. } if member.release.step.is_some_and(|step| step.asked) => {
            Alert::Undecided
        }
        _ => return None,
    };
    // That hold says what to do, and other commands are refused.
    let is_held = asked == Alert::Undecided && member.release.locked.is_some();
    (!is_held).then(|| alert(asked, service, member.names(), phase))
}
