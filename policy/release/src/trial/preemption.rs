//! Whether another job may roll a candidate back, to deploy to its slot. Nothing can revert that move, so the stable
//! version first has to serve the candidate's users no worse. The same goes for the new pods of a promoted workload.

use super::Trials;
use super::step_back::is_stable_worse;
use crate::detect::attribution::{Conclusion, MIN_DIFFERENCE};
use crate::diagnose::Diagnosis;
use crate::duration::{Millis, Moment};
use crate::observe::{Observations, outage};
use crate::requests::Requests;
use crate::tick::{Side, Sides};
use crate::timing::{HANG, MOVE_SHOWN, ROUND_TRIP};
use crate::view::ReleaseView;

/// A waiting job repeats its request more often than this, so an older one is that of a job that has ended.
const REQUEST_TIMEOUT: Millis = Millis::from_secs(10);
/// Older requests do not show how the stable version does now.
const WINDOW: Millis = Millis::from_secs(20);
/// A fault in a tenth of the requests almost always shows among this many.
const MIN_REQUESTS: u64 = 40;
/// After this time, any number of requests decides: hanging ones have been reported, and the trial is about to end.
const DECISION_TIME: Millis = HANG.saturating_add(MOVE_SHOWN);

/// What a preemption would mean for the candidate's users, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WayBack {
    /// The stable version does no worse, or nobody sends requests.
    Safe,
    /// Some users step back to find out.
    Unknown,
    /// They would be worse off.
    Worse,
}

pub(crate) fn way_back(
    view: ReleaseView<'_>,
    observed: &Observations,
    diagnosis: &Diagnosis,
    trials: &Trials,
    now: Moment,
) -> WayBack {
    let recent = observed.availability.after(now.before(WINDOW));
    // A job gives up, but pods keep asking.
    let lifetime = match trials.is_stable_replaced() {
        true => trials.faults.backoff(),
        false => WINDOW,
    };
    if outage::is_stable_out(observed, now)
        || is_stable_worse(recent)
        || trials.faults.concluded_within(lifetime, now) == Some(Conclusion::StableWorse)
    {
        return WayBack::Worse;
    }
    // A stable version that has been silent for two ticks may have begun to hang.
    let is_responding = observed
        .availability
        .after(now.before(ROUND_TRIP))
        .stable
        .all
        > 0;
    let has_enough =
        recent.stable.all >= MIN_REQUESTS || observed.condition(Side::Candidate, now).is_out();
    // A stable version that was worse before may be too small, which a few users do not show.
    let may_be_too_small = trials.faults.was_stable_worse()
        && trials.step_back().is_some_and(|it| !it.has_tried_half(now));
    if is_responding && has_enough && !may_be_too_small && is_within(recent, MIN_DIFFERENCE) {
        return WayBack::Safe;
    }

    let release = view.release;
    let has_restarted = release.observe_until.is_some() && now.since(view.started) < WINDOW;
    let is_no_worse = match trials.step_back() {
        Some(step_back) if now.since(step_back.since) >= DECISION_TIME => {
            let overall = step_back.overall(observed);
            let margin = MIN_DIFFERENCE + overall.candidate.harmed().ratio() / 2.0;
            !may_be_too_small && is_within(overall, margin)
        }
        // Nothing new can be learned.
        None if observed.availability.is_idle() && !has_restarted
            || !trials.may_step_back(view, now) =>
        {
            diagnosis.stable.fault(observed).is_none() && release.stable_failed.is_none()
                || release.shared_fault.is_some()
                || trials.is_stable_replaced()
        }
        _ => return WayBack::Unknown,
    };
    if is_no_worse {
        WayBack::Safe
    } else {
        WayBack::Worse
    }
}

/// The way back to replaced stable pods. Once they have been worse, only another trial clears them.
pub(crate) fn way_home(way_back: WayBack, trials: &Trials) -> Option<WayBack> {
    let is_cleared = way_back == WayBack::Safe && trials.step_back().is_some();
    let is_worse = trials.faults.was_stable_worse() && !is_cleared;
    let way = if is_worse { WayBack::Worse } else { way_back };
    trials.is_stable_replaced().then_some(way)
}

/// Whether a job waits for the candidate's slot.
pub(crate) fn is_requested(trials: &Trials, now: Moment) -> bool {
    trials
        .preemption_requested
        .is_some_and(|at| now.since(at) < REQUEST_TIMEOUT)
}

fn is_within(requests: Sides<Requests>, margin: f64) -> bool {
    requests.stable.harmed().ratio() <= requests.candidate.harmed().ratio() + margin
}
