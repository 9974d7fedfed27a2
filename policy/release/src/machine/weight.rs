//! What the policy's weight does: the first users of a candidate, and edits of the weight.

use ombre_plan::share::Share;

use super::Step;
use super::decision::MovedBy;
use super::moves::Move;
use super::phase::{Phase, PhaseName};
use super::state::PendingEdit;

impl Step<'_> {
    /// Begins a release that waited. Copies of requests may come before anything that holds the first users.
    pub(super) fn begin(&mut self) {
        let policy = self.context.policy;
        self.release.untried = true;
        if policy.shadow.is_none() && self.release.decision().shadow > Share::ZERO {
            // The policy has no shadow any more.
            self.release.phase = Phase::Stable { share: Share::ZERO };
        }
        let is_held = self.hold_on(Move::Shadow).is_some();
        if is_held || self.release.phase.name() != PhaseName::Stable {
            return;
        }
        if policy.shadow.is_some() {
            self.release.phase = policy.shadowing(self.context.now);
        } else if self.may_move(Move::Begin) {
            self.give_first_users();
        }
    }

    /// Gives a new candidate the policy's weight.
    pub(super) fn give_first_users(&mut self) {
        let policy = self.context.policy;
        self.release.phase = Phase::first(policy, self.context.now);
        self.release.weight = policy.weight;
        self.release.pending_edit = None;
        self.release.waits = false;
    }

    /// Follows the edit only if the last move of the share came from the policy: a person's command and the
    /// evidence outrank a file. Otherwise the edit is pending until a person resolves it.
    pub(super) fn edited(&mut self) {
        let weight = self.context.policy.weight;
        // After a build has failed, the weight is that of the next one.
        if weight == self.release.weight || self.release.serial.is_some() && self.release.is_out() {
            self.release.pending_edit = None;
            return;
        }
        let held = self.release.holds_the_next();
        let by_policy = self.release.moved_by == MovedBy::Policy && !held;
        if self.release.waits && by_policy {
            // It begins with the new weight.
            self.release.weight = weight;
            return;
        }
        let is_stable = self.release.phase.name() == PhaseName::Stable;
        let needs_host = self.lacks_hosts() && self.release.is_unused() && weight > Share::ZERO;
        if by_policy && is_stable && (needs_host || self.release.needs_shadow(self.context.policy))
        {
            // The first users come after the shadow, and when it has a host.
            (self.release.weight, self.release.target) = (weight, Share::FULL);
            self.release.pending_edit = None;
            self.release.waits = true;
            return self.begin();
        }
        let (since, is_held) = (self.context.now, self.hold_on(Move::Weight).is_some());
        let pending = |in_time| PendingEdit {
            weight,
            since,
            in_time,
        };
        match self.release.phase {
            Phase::Stable { share } if by_policy && weight > share && is_held => {
                self.release.pending_edit = Some(pending(true));
            }
            _ if weight == Share::FULL && self.is_unrouted() => {
                self.release.pending_edit = Some(pending(false));
            }
            // A lower share would move writes that are not drained.
            Phase::Stable { share }
                if by_policy && !(self.context.policy.sync_log && weight < share) =>
            {
                let is_raised = weight > share;
                self.keep(weight);
                if is_raised {
                    // An automatic ramp goes on from there.
                    self.release.target = Share::FULL;
                }
                self.release.weight = weight;
                self.release.pending_edit = None;
            }
            _ => self.release.pending_edit = Some(pending(false)),
        }
    }
}
