//! A fault that follows its users to the stable version may not be the candidate's. The candidate may also have
//! damaged their data, so each build is excused once.

use super::phase::{Cause, Phase};
use super::state::Release;
use crate::duration::Moment;
use crate::triggers::Trigger;

impl Release {
    /// Takes back the trip of this fail-back, and the lock that it caused. Returns whether there was one.
    pub(crate) fn acquit(&mut self, now: Moment) -> bool {
        let Phase::FailedBack {
            cause: Cause::Trigger(trigger),
            ..
        } = self.phase
        else {
            return false;
        };
        // A trip from before the share last rose belongs to an earlier attempt.
        let is_its = |trip: &mut Moment| Some(*trip) >= self.raised;
        if trigger == Trigger::Guardrail || self.acquitted.is_some() {
            return false;
        }
        let Some(trip) = self.trips.pop_if(is_its) else {
            return false;
        };
        self.locked.take_if(|since| *since == trip);
        self.acquitted = Some(now);
        true
    }

    /// Whether it has failed back for a fault that then followed its users.
    #[must_use]
    pub fn is_acquitted(&self) -> bool {
        matches!(self.phase, Phase::FailedBack { since, .. } if self.acquitted >= Some(since))
    }
}
