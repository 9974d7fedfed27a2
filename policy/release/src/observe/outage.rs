//! Whether a version is out, and whether the other one would serve its users.

use ombre_plan::share::Share;

use super::Observations;
use super::condition::Run;
use crate::duration::{Millis, Moment};
use crate::finding::{Check, Count, Finding, Level, Measure};
use crate::machine::Retry;
use crate::tick::Side;
use crate::timing::{RESTART, ROUND_TRIP};
use crate::triggers::relative::Comparison;
use crate::view::ReleaseView;
use crate::wilson;

/// The evidence, in nats, for moving users to the candidate. It is low, because such a step can be reverted.
const STEP_EVIDENCE: f64 = 6.0;
/// The evidence for a rollback. It is higher, because that ends the job.
const ROLLBACK_EVIDENCE: f64 = 10.0;
/// Keeps users from alternating between two failing versions after a rollback was reverted.
const ROLLBACK_RETRY_DELAY: Millis = Millis::from_secs(30);
/// Short, so that a recovery counts within a few ticks.
const HEALTH_WINDOW: Millis = Millis::from_secs(5);

/// Whether the stable version loses most of its requests, and the candidate does not.
pub(crate) fn is_stable_out(observed: &Observations, now: Moment) -> bool {
    observed.condition(Side::Stable, now).is_out()
        && !observed.condition(Side::Candidate, now).is_out()
}

/// A stable version that loses only about half may be overloaded by the candidate, which a trial finds out.
pub(crate) fn is_stable_surely_out(observed: &Observations, now: Moment) -> bool {
    let outage = observed.condition(Side::Stable, now).outage();
    is_stable_out(observed, now) && outage.is_some_and(|it| is_majority(it.requests.lost()))
}

/// Whether the stable version has been out since before the candidate's deployment, and the candidate has served all
/// requests of its present step.
pub(crate) fn is_fix_serving(view: ReleaseView<'_>, observed: &Observations, now: Moment) -> bool {
    let before = view.terms.stable_at_deployment.unwrap_or_default();
    let own = observed.judge.since_move(now).candidate;
    let in_step = view.time_since_raise(now);
    view.has_deadline()
        && view.share() < Share::FULL
        && is_majority(before.error_counts().into())
        && is_stable_out(observed, now)
        && (ROUND_TRIP..view.spec.settings.evidence.judge).contains(&in_step)
        && own.requests > 0
        && own.errors == 0
}

/// Whether the stable version has lost its capacity while it was idle, and queues the users who return.
pub(crate) fn is_stable_overloaded(observed: &Observations, now: Moment) -> bool {
    observed.capacity.has_had_all_users() && observed.capacity.is_queueing(Side::Stable, now)
}

pub(crate) fn is_stable_healthy(observed: &Observations, now: Moment) -> bool {
    let recent = observed
        .availability
        .after(now.before(HEALTH_WINDOW))
        .stable;
    observed.condition(Side::Stable, now).serving().is_some()
        && recent.all > 0
        && recent.lost().ratio() <= observed.judge.error_limit()
}

/// Whether neither version has failed or delayed more than a few of its newest requests.
pub(crate) fn are_both_healthy(
    view: ReleaseView<'_>,
    observed: &Observations,
    now: Moment,
) -> bool {
    let recent = observed.judge.recent(now, None);
    is_stable_healthy(observed, now)
        && [recent.candidate, recent.stable].iter().all(|it| {
            Count::from(it.error_counts()).ratio() <= observed.judge.error_limit()
                && Count::from(it.slow_counts()).ratio() <= view.spec.settings.limits.slow
        })
}

/// Whether open pages should leave the stable version. `None` while its requests do not tell.
pub(crate) fn suspends_pins(
    view: ReleaseView<'_>,
    observed: &Observations,
    has_all_users: bool,
    now: Moment,
) -> Option<bool> {
    let is_out = if has_all_users {
        // Only open pages reach the stable version then. They may send few requests, and count as outliers if those fail.
        let settled = view.release.raised.unwrap_or(now).after(HEALTH_WINDOW);
        let since = settled.max(now.before(HEALTH_WINDOW));
        observed.availability.has_just_failed(Side::Stable, now)
            || observed.evidence.has_set_aside_failure(Side::Stable, since)
    } else {
        lasting(view, observed, Side::Stable, now).is_some()
    };
    if is_out && !observed.condition(Side::Candidate, now).is_out() {
        return Some(true);
    }
    let serving = observed.condition(Side::Stable, now).serving()?;
    (serving.duration() >= RESTART && is_stable_healthy(observed, now)).then_some(false)
}

/// An outage that is as severe and as long as the policy's trigger requires, and longer than a restart.
pub(crate) fn lasting(
    view: ReleaseView<'_>,
    observed: &Observations,
    side: Side,
    now: Moment,
) -> Option<Run> {
    let settings = &view.spec.settings;
    let trigger = settings.outage?;
    let outage = observed.condition(side, now).outage()?;
    let min_duration = settings
        .evidence
        .interval
        .saturating_mul(trigger.ticks.into())
        .max(RESTART);
    // A slow candidate may only be cold, which `sustained` allows for.
    let may_be_cold = side == Side::Candidate && outage.requests.are_late();
    let is_severe = outage.requests.lost().ratio() >= trigger.errors;
    (outage.duration() >= min_duration && is_severe && !may_be_cold).then_some(outage)
}

/// The outage of the stable version, if its users would be better off on the candidate. Up to half of them go to a
/// candidate that has had no request, which is the only way to find out.
pub(crate) fn stranded_on_stable(
    view: ReleaseView<'_>,
    observed: &Observations,
    now: Moment,
) -> Option<Run> {
    if !view.has_deadline() || view.spec.rules.sync_log || view.terms.is_stable_excused {
        return None;
    }
    // The candidate may have caused a milder fault. A trial finds that out, before users begin to leave.
    let outage = lasting(view, observed, Side::Stable, now)
        .filter(|it| is_majority(it.requests.lost()) || view.release.record.stable_alerted)?;
    let availability = &observed.availability;
    let harmed = availability
        .after(outage.first.max(now.before(RESTART)))
        .candidate
        .harmed();
    // One that a trial has lowered has failed its requests too, or is suspected of the outage.
    let is_worth_trying =
        harmed.hits == 0 && view.share() < Share::whole_percent(50) && !view.release.is_lowered();
    let is_better = availability
        .one_sided(Side::Stable, STEP_EVIDENCE, now)
        .is_some()
        && harmed.ratio() <= 0.5;
    (is_better || is_worth_trying).then_some(outage)
}

/// The outage or the overload of the candidate, if the stable version serves meanwhile.
pub(crate) fn stranded_on_candidate(
    view: ReleaseView<'_>,
    observed: &Observations,
    now: Moment,
) -> Option<Finding> {
    let release = view.release;
    let was_reverted = release.failed.is_some()
        && release
            .stable_failed
            .is_some_and(|it| now.since(it.since) < ROLLBACK_RETRY_DELAY);
    let may_move =
        release.has_users() && release.fails_back_by_itself(now) && !view.spec.rules.sync_log;
    if !view.has_deadline() || !may_move || was_reverted {
        return None;
    }
    if observed.capacity.is_queueing(Side::Candidate, now)
        && view.spec.settings.outage.is_some()
        && !view.terms.is_return
        && !was_stable_out(observed, now)
    {
        let finding = Finding::new(
            Check::Outage,
            Level::FailBack,
            Measure::Above(view.spec.settings.limits.latency),
        );
        return Some(
            finding
                .counting(observed.capacity.harmed(), (0, 0))
                .fired(Comparison::Worse),
        );
    }
    if let Some(finding) = failed_start(view, observed, now) {
        return Some(finding);
    }
    let outage = lasting(view, observed, Side::Candidate, now)?;
    let lost = observed
        .availability
        .one_sided(Side::Candidate, ROLLBACK_EVIDENCE, now)?;
    let finding = Finding::new(Check::Outage, Level::FailBack, outage.requests.measure());
    Some(
        finding
            .counting(lost.candidate, lost.stable)
            .fired(Comparison::Worse),
    )
}

/// Whether the stable version failed when it last had users. Even a full candidate serves more of them.
fn was_stable_out(observed: &Observations, now: Moment) -> bool {
    let availability = &observed.availability;
    availability.has_just_failed(Side::Stable, now)
        || is_majority(availability.after(Moment::default()).stable.lost())
}

/// The newest failures of a candidate that has never come up. Pins can leave it too few requests for any other rule.
fn failed_start(view: ReleaseView<'_>, observed: &Observations, now: Moment) -> Option<Finding> {
    let recent = observed.availability.after(now.before(HEALTH_WINDOW));
    let lost = recent.candidate.lost();
    // An automatic retry needs a trigger that has blamed the hosts.
    let is_found = view.spec.rules.retry == Retry::Manual
        && view.spec.settings.outage.is_some()
        && view.release.has_failed_to_start(now.before(HEALTH_WINDOW))
        && lost.hits > 0
        && lost.hits == lost.trials
        && is_stable_healthy(observed, now);
    is_found.then(|| {
        Finding::new(Check::Outage, Level::FailBack, Measure::Failed)
            .counting(lost, recent.stable.lost())
            .fired(Comparison::Worse)
    })
}

/// Whether significantly more than half of the requests are hits.
fn is_majority(count: Count) -> bool {
    wilson::lower(count.hits, count.trials) > 0.5
}
