//! How a release has ended, and what that means for the next one.

use ombre_plan::share::Share;

use super::decision::MovedBy;
use super::phase::{Cause, Phase, PhaseName};
use super::state::{Pause, Release};

impl Release {
    /// A person says that the stable version has the candidate's users, whatever is known of it, and until `resume`.
    pub fn keep_failed_back(&mut self, by: Pause) {
        let now = by.since;
        self.phase = Phase::FailedBack {
            since: now,
            until: now,
            cause: Cause::Command,
            origin: None,
            tried: None,
        };
        self.moved_by = MovedBy::Command;
        self.waits = false;
        self.lowered_from = None;
        self.paused = Some(by);
        self.failed = self.failed.or(self.serial.map(|_| now));
    }

    /// Whether the next release of the service waits for a person.
    #[must_use]
    pub const fn holds_the_next(&self) -> bool {
        self.paused.is_some() || self.locked.is_some()
    }

    /// Whether the candidate has all users, and nothing speaks against it.
    pub fn is_complete(&self) -> bool {
        self.phase == Phase::Stable { share: Share::FULL } && self.promoted
    }

    /// Whether the candidate has no users, and stays out until an operator retries it.
    #[must_use]
    pub fn is_out(&self) -> bool {
        self.failed.is_some() && self.phase.name() == PhaseName::FailedBack
    }

    /// Whether the other releases of its group have to wait for it.
    #[must_use]
    pub const fn holds_group(&self) -> bool {
        !(self.approval.awaits_group || self.promoted || self.has_ended())
    }

    /// Whether its group moves without it. A build in a slot takes part until it is the stable one.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.failed.is_some() || self.promoted && self.serial.is_none()
    }
}
