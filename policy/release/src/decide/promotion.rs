//! The guards around the promotion of a build in a slot, whose release ends when it becomes stable: a check of a build
//! that got all users without a ramp, and the timeout of the return home.

use ombre_plan::share::Share;

use super::inputs::Inputs;
use crate::duration::{Millis, Moment};
use crate::machine::{Phase, PhaseName};
use crate::samples::Sum;
use crate::view::ReleaseView;

/// Even with much traffic, the outage trigger needs a few ticks to fire.
const BUSY_TICKS: u64 = 3;
/// Fewer successes could all have missed a fault, so the build is then watched for [`QUIET_TICKS`].
const MIN_SUCCESSES: u64 = 20;
/// Long enough to outlast a restart, without keeping the operator of a quiet service waiting.
const QUIET_TICKS: u64 = 10;
/// Requests that hang look like no traffic until Envoy's timeout, which is 15 s by default.
const SILENT_TICKS: u64 = 20;
/// The triggers have had their windows by then, so errors that they tolerate no longer hold the build.
const MAX_TICKS: u64 = 60;
/// This many responses without one success are not chance.
const MIN_FAILURES: u64 = 5;
/// The time at one step of a return. It lets a cold home warm up, and still ends the job.
const RETURN_TIMEOUT: Millis = Millis::from_secs(180);

/// Whether a build in a slot has yet to show that it can serve all users.
pub(crate) fn is_unproven(inputs: Inputs<'_>, now: Moment) -> bool {
    let view = inputs.view;
    if !needs_proof(view, now) {
        return false;
    }
    let sum = inputs.observed.judge.since_move(now).candidate;
    let required_ticks = match successes(&sum) {
        _ if view.share() < Share::FULL => return true,
        0 if sum.requests > 0 => return true,
        0 => SILENT_TICKS,
        1..MIN_SUCCESSES => QUIET_TICKS,
        _ => BUSY_TICKS,
    };
    let ticks = ticks_since_raise(view, now);
    let failures = sum.failure_rate().fraction();
    if ticks >= MAX_TICKS {
        return failures > 0.5;
    }
    ticks < required_ticks
        || inputs.open_findings().next().is_some()
        || failures > view.spec.settings.limits.errors
}

/// Whether it is withdrawn although no trigger has fired, because there is nothing to compare it with.
pub(super) fn cannot_succeed(inputs: Inputs<'_>, now: Moment) -> bool {
    let Inputs { view, observed, .. } = inputs;
    let release = view.release;
    if !needs_proof(view, now) || release.stable_failed.is_some() {
        return false;
    }
    let sum = observed.judge.since_move(now).candidate;
    if view.terms.is_return {
        // A healthy return that is only held, such as by a pause, continues later.
        let is_doubtful = release.phase.name() != PhaseName::Ramping
            || sum.errors > 0
            || !view.findings().is_empty();
        let is_moving = view.share() > Share::ZERO
            && !release.is_failing_back()
            && release.phase.name() != PhaseName::Aborted;
        return is_moving
            && is_doubtful
            && view.time_since_raise(now) >= RETURN_TIMEOUT
            && !inputs.trials.faults.did_stable_seem_worse();
    }
    release.phase == Phase::Stable { share: Share::FULL }
        && ticks_since_raise(view, now) >= QUIET_TICKS
        && sum.requests >= MIN_FAILURES
        && successes(&sum) == 0
}

/// Whether requests of the present step could be hanging without having been reported.
pub(super) fn may_hang(view: ReleaseView<'_>, now: Moment) -> bool {
    ticks_since_raise(view, now) < SILENT_TICKS
}

fn ticks_since_raise(view: ReleaseView<'_>, now: Moment) -> u64 {
    view.time_since_raise(now).get() / view.spec.settings.evidence.interval.get().max(1)
}

fn needs_proof(view: ReleaseView<'_>, now: Moment) -> bool {
    let release = view.release;
    let is_slot = release.serial.is_some() && !view.spec.rules.is_scaled;
    is_slot
        && !release.promoted
        && release.record.promoted.is_none()
        && view.is_judged()
        && release.fails_back_by_itself(now)
}

const fn successes(sum: &Sum) -> u64 {
    sum.requests
        .saturating_sub(sum.errors.saturating_add(sum.client_errors))
}
