//! When a degraded version is tried again, and the steps in which its clients return.

use ombre_plan::share::Share;

use super::background::Symptom;
use super::fault::{Cause, Fault};
use super::moves::Pair;
use crate::duration::{Millis, Moment};

const STEPS: [Share; 3] = [
    Share::whole_percent(25),
    Share::whole_percent(50),
    Share::FULL,
];
/// A version that has all its clients back is watched for the time of this many steps.
const WATCHED_STEPS: u64 = 3;
/// The evidence that ends a return, in nats. A mistake costs only another wait.
const RELAPSE: f64 = 4.5;

/// How fast a version recovers.
pub(super) struct Pace {
    first_wait: Millis,
    longest_wait: Millis,
    step: Millis,
}

impl Pace {
    /// An outage is tried again soon, because the version restarts at each of its deployments.
    pub(super) fn of(cause: Cause) -> Self {
        let seconds = match cause {
            Cause::Outage => [5, 60, 5],
            Cause::Errors | Cause::Slowness | Cause::Score => [30, 600, 10],
        };
        let [first_wait, longest_wait, step] = seconds.map(Millis::from_secs);
        Self {
            first_wait,
            longest_wait,
            step,
        }
    }

    /// The wait after so many failed tries.
    pub(super) fn wait(&self, tries: u32) -> Millis {
        self.first_wait
            .doubled(tries as usize)
            .min(self.longest_wait)
    }

    /// The time at this step of the return.
    pub(super) fn hold(&self, clients: Share) -> Millis {
        if clients == Share::FULL {
            self.step.saturating_mul(WATCHED_STEPS)
        } else {
            self.step
        }
    }
}

/// Returns at least the clients that the version already has.
pub(super) fn first_step(clients: Share) -> Share {
    STEPS
        .into_iter()
        .find(|step| *step >= clients)
        .unwrap_or(Share::FULL)
}

pub(super) fn step_after(clients: Share) -> Option<Share> {
    STEPS.into_iter().find(|step| *step > clients)
}

/// Whether the requests that have returned since a moment show a fault.
pub(super) fn has_relapsed(fault: &Fault, pair: Pair<'_>, since: Moment) -> bool {
    let span = pair.own.users.since(since);
    let is_back = |symptom: Symptom| {
        let bar = pair.own.background.bar(symptom, pair.limits);
        symptom.of(&span.counts()).hits >= 2 && span.exceeds(|it| symptom.of(it), bar, RELAPSE)
    };
    // A version that has just started is slow for a while, so slowness counts only if it was the fault.
    pair.own.fault.is_some() || is_back(Symptom::Errors) || is_back(fault.symptom())
}
