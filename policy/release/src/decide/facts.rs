//! States the facts that a [verdict](super::verdict) depends on. It changes nothing.

use super::inputs::Inputs;
use super::promotion;
use super::schedule::Schedule;
use super::standing::standing;
use super::verdict::{COMPARABLE, Facts, Progress, Question, Ramp};
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Finding};
use crate::judge::{Assessment, Confidence, missing};
use crate::machine::{Hold, Phase, Routing};
use crate::observe::outage;
use crate::table::Answer;
use crate::tick::{Side, Sides};
use crate::trial::preemption::{self, WayBack};
use crate::triggers::Trigger;

/// If a share should have brought this many requests, chance does not explain that there were none: it has no caller.
const MIN_EXPECTED_REQUESTS: f64 = 8.0;
/// A workload can wait, and a stray request at night should not give it all of the morning's users.
const MIN_WORKLOAD_REQUESTS: u64 = 3;

pub(super) fn facts(
    inputs: Inputs<'_>,
    schedule: &Schedule,
    holds: &[Hold],
    is_group_stranded: bool,
    now: Moment,
) -> Option<Facts> {
    let assessment = inputs.view.judgement?.assessment;
    let progress = if inputs.is_home_held() {
        Progress::HomeHeld
    } else if schedule.time_left(inputs.view).is_some() {
        let ramp = ramp(inputs, schedule, holds, now);
        match inputs.view.is_at_cap() {
            true => Progress::AtCap {
                ramp,
                is_fix: schedule.has_stable_fault_lasted(),
            },
            false => Progress::Scheduled(ramp),
        }
    } else if inputs.is_unreadable() {
        Progress::Unreadable
    } else if assessment == Assessment::Quiet(Confidence::Passing)
        && missing_requests(inputs, schedule) == Some(0)
    {
        Progress::Proven
    } else {
        Progress::Unproven
    };
    let question = question(inputs, now);
    let is_about_pods =
        question == Some(Question::AboutPods) || inputs.view.release.pods_on_trial().is_some();
    Some(Facts {
        assessment,
        stranded: match assessment {
            _ if is_about_pods => None,
            Assessment::Unknown(_) | Assessment::Fired(Trigger::Guardrail | Trigger::Misrouted) => {
                None
            }
            _ => stranded(inputs, schedule, is_group_stranded, now),
        },
        is_hopeless: promotion::cannot_succeed(inputs, now),
        is_rollback_withheld: holds.iter().any(|it| {
            matches!(
                it,
                Hold::Observing | Hold::StableFailed | Hold::StableBreaker
            )
        }),
        question,
        progress,
    })
}

/// How many more requests a step without a deadline needs. If it passes by itself, all requests of the build count. The
/// policy's limit is proven for a step that adds half of the users, and a proportionally higher one for a smaller step.
pub(super) fn missing_requests(inputs: Inputs<'_>, schedule: &Schedule) -> Option<u64> {
    let Inputs { view, observed, .. } = inputs;
    let Phase::Ramping { share, .. } = view.release.phase else {
        return None;
    };
    if schedule.time_left(view).is_some() || inputs.is_unreadable() || !observed.table().is_sampled
    {
        return None;
    }
    let judgement = view.judgement.filter(|it| it.route.is_none())?;
    let step = judgement
        .trial
        .as_ref()
        .filter(|it| it.sum.absent == 0 && it.sum.timed > 0)?;
    let at_least = view
        .spec
        .settings
        .verify
        .requests
        .saturating_sub(step.sum.requests);
    if step.confidence != Confidence::Passing && at_least == 0 {
        return Some(step.missing);
    }

    let next = view.spec.rules.step_after(share, view.release.target);
    let added = next.map_or(1.0, |next| next.fraction() - share.fraction());
    let allowed = step.errors_allowed * (COMPARABLE.fraction() / added).max(1.0);
    let failures = observed.table().count(Side::Candidate, Answer::is_failure);
    Some(
        step.missing
            .min(missing(failures.pair(), allowed).max(at_least)),
    )
}

/// The version that is out, while the other one would serve its users.
fn stranded(
    inputs: Inputs<'_>,
    schedule: &Schedule,
    is_group_stranded: bool,
    now: Moment,
) -> Option<Side> {
    let Inputs {
        view,
        observed,
        trials,
        ..
    } = inputs;
    if outage::stranded_on_candidate(view, observed, now).is_some() {
        return Some(Side::Candidate);
    }
    let may_rise = schedule.time_left(view).is_some()
        && !trials.has_all_users(view)
        && !view.is_at_cap()
        && view.release.failed.is_none()
        && view.release.reach.routing == Routing::Follows;
    let follows_group = is_group_stranded && !observed.condition(Side::Candidate, now).is_out();
    (may_rise && (follows_group || outage::stranded_on_stable(view, observed, now).is_some()))
        .then_some(Side::Stable)
}

fn question(inputs: Inputs<'_>, now: Moment) -> Option<Question> {
    let Inputs {
        view,
        observed,
        diagnosis,
        trials,
    } = inputs;
    let may_begin =
        view.release.test().is_none() && view.release.may_fail_back(now, Trigger::Outage);
    let is_job_waiting = preemption::is_requested(trials, now)
        && preemption::way_back(view, observed, diagnosis, trials, now) == WayBack::Unknown;
    if trials.status(observed).is_stepping_back || view.release.pods_on_trial().is_some() {
        Some(Question::BeingAsked)
    } else if inputs.starvation(now).is_some() {
        Some(Question::AboutPods)
    } else if may_begin && is_job_waiting {
        Some(Question::ForTakeover)
    } else if may_begin
        && !(view.terms.is_candidate_excused || view.has_stranded_peer)
        && trials.faults.is_step_back_due(view, observed, now)
    {
        Some(Question::AboutFault)
    } else if may_begin && inputs.is_home_held() && trials.is_recovery_check_due(view, now) {
        Some(Question::AboutRecovery)
    } else {
        trials
            .faults
            .unexcused(view, observed)
            .map(|_| Question::Unanswered)
    }
}

fn ramp(inputs: Inputs<'_>, schedule: &Schedule, holds: &[Hold], now: Moment) -> Ramp {
    let Inputs {
        view,
        observed,
        diagnosis,
        ..
    } = inputs;
    let raised = view.release.raised.unwrap_or_default();
    let stable_fault = inputs.stable_fault().map(|fault| fault.extent);
    Ramp {
        standing: standing(inputs, schedule, holds, now),
        stable_fault,
        next: view
            .spec
            .rules
            .step_after(view.share(), view.release.target),
        is_due: schedule.time_to_step(view) == Some(Millis::ZERO)
            && !observed.contract.awaits_streams(view),
        is_overdue: schedule.is_overdue(inputs)
            && !view.terms.is_return
            && !inputs.has_only_shared_doubts(),
        is_urgent: view.terms.is_urgent,
        awaits_traffic: view.terms.awaits_traffic,
        stable_has_traffic: inputs.has_traffic().stable,
        expects_callers: expects_callers(inputs, schedule),
        stays_slow: observed.slowness.is_lasting()
            && !schedule.is_stopped()
            && !view.terms.is_return
            && view.findings().iter().any(|it| it.check == Check::Latency),
        has_served: observed.judge.since_move(now).candidate.requests > 0,
        has_lasted: now.since(raised) >= view.spec.settings.evidence.short,
        has_compared_endpoints: stable_fault.is_some() && observed.table().has_compared_endpoints(),
        may_harm_few: may_harm_few(inputs, schedule),
        is_needed: diagnosis.stable.is_worse_overall(view, observed)
            || outage::is_stable_out(observed, now)
            || holds.contains(&Hold::StableBreaker)
            || view.has_stranded_peer,
    }
}

/// Whether the candidate should have had requests by now, or has to get one of the stable version's few users now.
fn expects_callers(inputs: Inputs<'_>, schedule: &Schedule) -> bool {
    let view = inputs.view;
    let requests = inputs.requests(Side::Stable);
    let min_requests = if view.terms.awaits_traffic {
        MIN_WORKLOAD_REQUESTS
    } else {
        1
    };
    requests as f64 * view.share().fraction() >= MIN_EXPECTED_REQUESTS
        || requests >= min_requests && schedule.is_last_chance(view)
}

/// Whether users have met a fault that the stable version has not shown, and a quarter of the deadline is still left for
/// the last steps.
fn may_harm_few(inputs: Inputs<'_>, schedule: &Schedule) -> bool {
    let Inputs { view, observed, .. } = inputs;
    let has_time = schedule.time_left(view).map(|left| left.saturating_mul(4)) > view.terms.within;
    let is_own = |finding: &Finding| {
        !finding.is_harmless()
            && observed
                .affected_users(view, finding)
                .is_some_and(|it| it.stable.hits == 0)
    };
    // All GraphQL operations share an endpoint, so the successes of the others soon clear the doubt about a rare one.
    let Sides { candidate, stable } = observed.table().traffic;
    let has_own_errors = candidate.graphql_errors > 0 && stable.graphql_errors == 0;
    has_time && !view.terms.is_urgent && (has_own_errors || inputs.open_findings().any(is_own))
}
