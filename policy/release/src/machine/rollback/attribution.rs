//! Holds a rollback at its first step until the fault is known to be the candidate's. That is open if the stable version
//! had no users, or if the difference may be chance. The release stores the open question as its [`Probe`].

use ombre_plan::share::Share;

use super::guard::{Guard, GuardAction, RevertReason};
use super::measures::{MIN_REQUESTS, NEARLY_ALL, PROBE_TIMEOUT};
use crate::detect::attribution::{Conclusion, MIN_RESPONSES, MoveCounts, STRONG_EVIDENCE};
use crate::duration::Millis;
use crate::finding::{Check, Level, Measure, MeasureKind, deciding};
use crate::machine::{Phase, Probe};
use crate::triggers::relative::is_lower;
use crate::wilson;

/// A fault that ends with the first step, and is back within this time, comes with the candidate's load.
const RELAPSE_WINDOW: Millis = Millis::from_secs(180);
/// A rollback must not stay half done, so after this time weaker evidence decides.
const TIMEOUT: Millis = Millis::from_secs(300);

/// Whether errors of both versions may have hit the candidate first by chance.
pub(super) fn may_be_chance(guard: Guard<'_>) -> bool {
    deciding(guard.evidence.findings).is_some_and(|finding| {
        finding.measure == Measure::Failed
            && finding.reference.trials >= guard.context.policy.guards.min_requests
            && wilson::contrast(finding.candidate.pair(), finding.reference.pair())
                < STRONG_EVIDENCE
    })
}

/// `None` if the totals cannot show the fault, or if it has come back.
pub(super) fn begin(guard: Guard<'_>) -> Option<Probe> {
    let finding = deciding(guard.evidence.findings)?;
    let measure = finding.measure.kind();
    let is_in_totals = matches!(
        finding.check,
        Check::Outage | Check::Sustained | Check::Drift | Check::Latency | Check::Score
    );
    let last_ended = guard
        .release
        .probe
        .filter(|probe| probe.measure == measure)
        .and_then(|probe| probe.ended);
    let is_relapse =
        last_ended.is_some_and(|ended| guard.context.now.since(ended) < RELAPSE_WINDOW);
    (is_in_totals && guard.evidence.trial.is_enabled && !is_relapse).then_some(Probe {
        measure,
        before: finding.candidate,
        ended: None,
    })
}

pub(super) fn check(guard: Guard<'_>) -> Option<GuardAction> {
    let Probe {
        measure, before, ..
    } = guard.release.probe.filter(|probe| probe.ended.is_none())?;
    let (cause, share, resume_to) = match guard.release.phase {
        Phase::Probing {
            cause,
            before,
            resume_to,
            ..
        } => (cause, before, resume_to),
        Phase::Lowering { cause, origin, .. } => (cause, origin.first_share(), origin.resume_to),
        _ => return Some(GuardAction::EndAttribution),
    };
    let counts = MoveCounts {
        before,
        usual: guard
            .context
            .recent
            .stable_before
            .map(|sum| measure.count(&sum))
            .unwrap_or_default(),
        max_ratio: None,
        moved: measure.count(&guard.evidence.since_move.stable),
        kept: measure.count(&guard.evidence.since_move.candidate),
    };
    let reason = match conclude(guard, counts, measure, share) {
        Conclusion::Inconclusive => return None,
        Conclusion::CandidateFault => return Some(GuardAction::EndAttribution),
        Conclusion::FaultEnded => RevertReason::FaultEnded,
        Conclusion::SharedFault | Conclusion::StableWorse => RevertReason::SharedFault {
            cause,
            measure,
            ratio: counts.reference().ratio(),
        },
    };
    Some(GuardAction::Revert(share, resume_to, reason))
}

/// What the move away from `share` has shown so far.
fn conclude(
    guard: Guard<'_>,
    counts: MoveCounts,
    measure: MeasureKind,
    share: Share,
) -> Conclusion {
    let MoveCounts { moved, kept, .. } = counts;
    // A few good responses are no reason to wait longer than for none.
    let is_unreached = moved.hits == 0
        && moved.trials < MIN_RESPONSES
        && kept.trials >= MIN_REQUESTS
        && guard.elapsed() >= PROBE_TIMEOUT;
    // Where the trigger has compared both versions, it is enough that the stable one stays healthy.
    let is_confirmed = share < NEARLY_ALL && moved.hits == 0 && moved.trials >= MIN_REQUESTS;
    let has_timed_out = guard.elapsed() >= TIMEOUT;
    let persists = guard
        .evidence
        .findings
        .iter()
        .any(|it| it.level >= Level::Suspect);
    if measure == MeasureKind::Above && guard.evidence.is_slower
        || is_unreached
        || is_confirmed
        || has_timed_out && persists && (moved.hits == 0 || is_lower(moved.pair(), kept.pair()))
    {
        return Conclusion::CandidateFault;
    }
    // The candidate's first requests may still arrive.
    let is_early = kept.trials == 0 && moved.trials < MIN_REQUESTS;
    match counts.conclude(&guard.context.policy.guards) {
        Some(conclusion) if !is_early => conclusion,
        _ if has_timed_out => Conclusion::SharedFault,
        _ => Conclusion::Inconclusive,
    }
}
