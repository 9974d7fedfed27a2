//! What people ask of a release by commands, and what it does then.

use ombre_plan::share::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Step;
use super::action::{Action, Alert, CommandRefusal};
use super::decision::MovedBy;
use super::moves::Move;
use super::phase::{Cause, Phase, PhaseName, ResumeTo};
use super::state::Pause;
use crate::duration::Millis;
use crate::schema::Percent;

/// The longest time without automatic fail-backs.
const LONGEST_UNGUARDED: Millis = Millis::from_secs(86_400);

/// A command with its author and reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandRequest {
    /// The command.
    pub command: Command,
    /// The person or program that gave it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// What the release must be like, so that of two persons who do the same only one moves it.
    #[serde(default)]
    pub expected: Expected,
    /// The gate that [`Command::Approve`] opens, if it means one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<String>,
    /// Equal for a command and its repetitions, if the caller gave it an id. It is stored with what the command did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// The state for which a command was given. What is `None` may be anything.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expected {
    /// The phase.
    pub phase: Option<PhaseName>,
    /// The candidate's share.
    pub share: Option<Share>,
    /// Whether a command that sets a share is not meant for a build that has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unfailed: bool,
}

/// What a person can do with a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum Command {
    /// Take the next step.
    Promote,
    /// Let the next step follow when the evidence allows it: the policy wants a person to look at this one. Or open a
    /// gate by hand.
    Approve,
    /// Take no further step by itself. A candidate that fails is still failed back.
    Pause,
    /// Take no step, and for this time do not fail back either.
    Unguard(Millis),
    /// Allow automatic moves again. After an aborted fail-back, return to the phase before it.
    Resume,
    /// Fail back now and stay there until `resume`.
    Rollback {
        /// Skip freeze and drain: the stable version lacks the writes that were not drained.
        force: bool,
    },
    /// Give the candidate this share, and keep it there.
    SetWeight(#[schemars(with = "Percent")] Share),
    /// Give the candidate the policy's weight, and follow edits of it again.
    FollowPolicy,
    /// Unlock automatic moves, and forget the trips that locked them.
    Unlock,
    /// Accept the differences that hold the ramp now, for this build.
    Accept,
}

impl Command {
    /// The refusal of a release that already is where this command would bring it.
    #[must_use]
    pub const fn refusal_when_done(self) -> Option<CommandRefusal> {
        match self {
            Self::Rollback { .. } => Some(CommandRefusal::FailedBack),
            Self::Promote => Some(CommandRefusal::AtTarget),
            Self::Approve => Some(CommandRefusal::Approved),
            Self::Accept => Some(CommandRefusal::NothingToAccept),
            Self::Resume | Self::Unlock => Some(CommandRefusal::Nothing),
            Self::Pause | Self::Unguard(_) | Self::SetWeight(_) | Self::FollowPolicy => None,
        }
    }
}

impl Step<'_> {
    pub(super) fn command(&mut self, request: &CommandRequest) {
        let checked = self.expect(&request.expected);
        if let Err(refusal) = checked.and_then(|()| self.expect_unfailed(request)) {
            return self.actions.push(Action::Refuse(refusal));
        }
        let was_stable = matches!(self.release.phase, Phase::Stable { .. });
        let followed = match request.command {
            Command::Promote => self.if_routed(Self::promote),
            Command::Approve => match &request.gate {
                Some(name) => self.open_gate(name, request),
                None => self.approve(request),
            },
            Command::Pause => self.pause(request),
            Command::Unguard(span) => self.unguard(request, span),
            Command::Resume => self.resume(),
            Command::Rollback { force } => self.rollback(request, force),
            Command::SetWeight(share) => self.if_routed(|step| step.set_weight(share)),
            Command::FollowPolicy => self.if_routed(Self::follow_policy),
            Command::Unlock => self.unlock(),
            Command::Accept => self.accept(),
        };
        if let Err(refusal) = followed {
            return self.actions.push(Action::Refuse(refusal));
        }
        if matches!(
            request.command,
            Command::Promote | Command::SetWeight(_) | Command::FollowPolicy
        ) {
            self.release.failed = None;
        }
        match request.command {
            // A release that waited for this begins now.
            Command::Resume | Command::Unlock if self.release.waits => self.begin(),
            // An edit that waited for the end of the pause is followed now.
            Command::Resume if was_stable => self.edited(),
            Command::Promote
            | Command::Resume
            | Command::Rollback { .. }
            | Command::SetWeight(_) => self.overrule_policy(MovedBy::Command),
            Command::FollowPolicy => self.overrule_policy(MovedBy::Policy),
            Command::Accept
            | Command::Approve
            | Command::Pause
            | Command::Unguard(_)
            | Command::Unlock => {}
        }
    }

    /// Follows a command, unless it gives all users to a candidate that Envoy does not route to.
    fn if_routed(
        &mut self,
        command: impl FnOnce(&mut Self) -> Result<(), CommandRefusal>,
    ) -> Result<(), CommandRefusal> {
        let (before, actions) = (self.release.clone(), self.actions.len());
        command(self)?;
        if self.release.phase.share() == Share::FULL && !before.promoted && self.is_unrouted() {
            self.release = before;
            self.actions.truncate(actions);
            return Err(CommandRefusal::Unrouted);
        }
        Ok(())
    }

    /// A person decided the share: this overrules the policy's weight and ends a pending edit.
    fn overrule_policy(&mut self, moved_by: MovedBy) {
        self.release.end_wait(self.context.policy);
        self.release.weight = self.context.policy.weight;
        self.release.pending_edit = None;
        self.release.stable_failed = None;
        self.release.lowered_from = None;
        self.release.moved_by = moved_by;
    }

    fn expect(&self, expected: &Expected) -> Result<(), CommandRefusal> {
        let (phase, share) = (self.release.phase.name(), self.release.phase.share());
        let fits = expected.phase.is_none_or(|it| it == phase)
            && expected.share.is_none_or(|it| it == share);
        match fits {
            true => Ok(()),
            false => Err(CommandRefusal::Changed { phase, share }),
        }
    }

    /// A share that is set has neither steps nor a deadline. A promotion starts the ramp again.
    fn expect_unfailed(&self, request: &CommandRequest) -> Result<(), CommandRefusal> {
        let share = match request.command {
            Command::SetWeight(share) => share,
            Command::FollowPolicy if self.release.serial.is_some() => self.context.policy.weight,
            _ => Share::ZERO,
        };
        let has_failed = self.release.failed.is_some() && share > self.release.phase.share();
        match request.expected.is_unfailed && has_failed {
            true => Err(CommandRefusal::HasFailed),
            false => Ok(()),
        }
    }

    fn promote(&mut self) -> Result<(), CommandRefusal> {
        self.unless_held(Move::Override)?;
        let share = self.release.phase.share();
        match self.release.phase {
            Phase::Stable { .. } if share == Share::FULL => return Err(CommandRefusal::AtTarget),
            Phase::Stable { .. } if self.ends_at(share) => return Err(CommandRefusal::RampEnd),
            Phase::FailedBack { .. } | Phase::Returning { .. } if self.has_verification() => {
                self.give_users();
                self.verify();
            }
            Phase::Suspect { quiet: None, .. } | Phase::Probing { .. } | Phase::Lowering { .. } => {
                return Err(CommandRefusal::Suspect);
            }
            Phase::Aborted { .. } => return Err(CommandRefusal::Aborted),
            Phase::Freezing { .. } | Phase::Draining { .. } | Phase::Preparing { .. } => {
                return Err(CommandRefusal::FailingBack);
            }
            _ if let Err(refusal) = self.unless_held(Move::Promote) => return Err(refusal),
            Phase::Stable { .. }
            | Phase::Suspect {
                resume_to: ResumeTo::Stable,
                ..
            } => {
                self.release.target = Share::FULL;
                self.ramp_on(share);
            }
            Phase::Suspect { .. } | Phase::Ramping { .. } | Phase::Verifying { .. } => {
                // The ramp ends at the share of before a fail-back. A person who asks for more gets more.
                let target = self.release.target;
                if self.context.policy.step_after(share, target).is_none() {
                    self.release.target = Share::FULL;
                }
                self.ramp_on(share);
            }
            Phase::FailedBack { .. } | Phase::Returning { .. } => {
                self.give_users();
                self.first_step();
            }
        }
        Ok(())
    }

    /// Whether the ramp of the policy has no step after this one.
    fn ends_at(&self, share: Share) -> bool {
        let next = self.context.policy.step_after(share, Share::FULL);
        next.is_none() && !self.release.is_at_cap(self.context.policy)
    }

    /// A candidate whose ramp ends at 0 % gets users when a person promotes it.
    fn give_users(&mut self) {
        if self.release.target == Share::ZERO {
            self.release.target = Share::FULL;
        }
    }

    fn pause(&mut self, request: &CommandRequest) -> Result<(), CommandRefusal> {
        self.release.paused = Some(Pause {
            actor: request.actor.clone(),
            reason: request.reason.clone(),
            since: self.context.now,
        });
        Ok(())
    }

    fn unguard(&mut self, request: &CommandRequest, span: Millis) -> Result<(), CommandRefusal> {
        if span == Millis::ZERO || span > LONGEST_UNGUARDED {
            return Err(CommandRefusal::TooLong);
        }
        self.release.unguarded_until = Some(self.context.now.after(span));
        self.stop_moving();
        self.alert(Alert::Unguarded);
        self.pause(request)
    }

    fn resume(&mut self) -> Result<(), CommandRefusal> {
        self.release.unguarded_until = None;
        if let Phase::Aborted {
            share, resume_to, ..
        } = self.release.phase
        {
            self.unless_held(Move::Override)?;
            self.release.phase = Phase::on(resume_to, share, self.context.now);
            self.release.paused = None;
            return Ok(());
        }
        match self.release.paused.take() {
            Some(_) => Ok(()),
            None => Err(match self.release.locked {
                Some(_) => CommandRefusal::Locked,
                None => CommandRefusal::Nothing,
            }),
        }
    }

    /// Fails back by a person's command, and pauses automatic moves until a person resumes them.
    fn rollback(&mut self, request: &CommandRequest, force: bool) -> Result<(), CommandRefusal> {
        match &mut self.release.phase {
            Phase::FailedBack { origin: None, .. }
                if self.release.paused.is_some() || self.release.serial.is_some() =>
            {
                return Err(CommandRefusal::FailedBack);
            }
            // It stays failed back, whatever clients get there.
            Phase::FailedBack { origin, .. } => *origin = None,
            // The one under way is this person's now.
            Phase::Freezing { fail_back }
            | Phase::Draining { fail_back, .. }
            | Phase::Preparing { fail_back, .. }
                if !force =>
            {
                fail_back.cause = Cause::Command;
            }
            Phase::Verifying { .. } => self.switch(Cause::Command),
            _ if force => {
                self.stop_drain();
                self.switch(Cause::Command);
                if self.context.policy.sync_log {
                    self.alert(Alert::ForcedSwitch);
                }
            }
            _ => self.fail_back(Cause::Command),
        }
        // A build in a slot stays out without a pause, which would also hold its fix.
        if self.release.serial.is_some() {
            return Ok(());
        }
        self.pause(request)
    }

    fn set_weight(&mut self, share: Share) -> Result<(), CommandRefusal> {
        self.unless_held(Move::Override)?;
        match &self.release.phase {
            Phase::Freezing { .. } | Phase::Draining { .. } | Phase::Preparing { .. } => {
                return Err(CommandRefusal::FailingBack);
            }
            phase if self.context.policy.sync_log && share < phase.share() => {
                return Err(CommandRefusal::NeedsDrain);
            }
            // A person knows more than this evidence.
            Phase::Suspect { .. }
            | Phase::Probing { .. }
            | Phase::Lowering { .. }
            | Phase::FailedBack { .. }
            | Phase::Returning { .. }
            | Phase::Verifying { .. } => {
                self.actions.push(Action::ForgetEvidence);
            }
            _ => {}
        }
        self.keep(share);
        Ok(())
    }

    /// Gives the candidate a share that it keeps.
    pub(super) fn keep(&mut self, share: Share) {
        self.release.lowered_from = None;
        self.release.target = share;
        self.release.phase = Phase::Stable { share };
    }

    fn follow_policy(&mut self) -> Result<(), CommandRefusal> {
        let weight = self.context.policy.weight;
        // The policy wants the shadow first, and its weight after that.
        if !self.release.needs_shadow(self.context.policy) {
            if weight > self.release.phase.share() {
                self.unless_held(Move::Weight)?;
            }
            self.set_weight(weight)?;
        }
        self.release.paused = None;
        self.release.unguarded_until = None;
        Ok(())
    }

    fn unlock(&mut self) -> Result<(), CommandRefusal> {
        self.release.locked.take().ok_or(CommandRefusal::Nothing)?;
        self.release.trips.clear();
        Ok(())
    }
}
