//! What a command would do: the fleet proposes it, and the proposal is dropped.

use ombre_release::machine::{Command, CommandRequest, Expected, PhaseName};

use super::{CommandError, Engine, Handle, Message, ServiceView};

impl Handle {
    /// The release as it would be after a command.
    ///
    /// # Errors
    /// Why the command would not be carried out.
    pub async fn preview(
        &self,
        service: String,
        request: CommandRequest,
    ) -> Result<ServiceView, CommandError> {
        let message = |reply| Message::Preview(service, request, reply);
        self.ask(message).await
    }

    /// The names of the commands that a release would follow now.
    pub async fn applicable(&self, service: String) -> Result<Vec<&'static str>, CommandError> {
        self.ask(|reply| Message::Applicable(service, reply)).await
    }
}

impl Engine {
    pub(super) fn preview(
        &self,
        service: &str,
        request: CommandRequest,
    ) -> Result<ServiceView, CommandError> {
        let proposal = self.propose(service, request)?;
        let known = self.fleet.member(service).zip(self.runtimes.get(service));
        let (member, runtime) = known.ok_or_else(|| CommandError::NoRelease(service.to_owned()))?;
        let mut after = member.clone();
        after.release = proposal.after;
        Ok(self.view(service, &after, runtime, self.blackout().as_ref(), None))
    }

    pub(super) fn applicable(&self, service: &str) -> Vec<&'static str> {
        let Some(member) = self.fleet.member(service) else {
            return Vec::new();
        };
        let release = &member.release;
        let is_running = release.paused.is_none() && !release.has_ended();
        let has_users = release.phase.name() != PhaseName::FailedBack && !release.is_failing_back();
        // Some commands are accepted where they would change nothing.
        let commands = [
            (Command::Approve, true),
            (Command::Accept, has_users),
            (Command::Unlock, true),
            (Command::FollowPolicy, release.pending_edit.is_some()),
            (Command::Resume, true),
            (Command::Promote, true),
            (Command::Pause, is_running),
            (Command::SetWeight(release.phase.share()), true),
            (Command::Rollback { force: false }, has_users),
        ];
        let commands = commands.into_iter().filter(|(command, has_effect)| {
            *has_effect && self.propose(service, trial_request(*command, "")).is_ok()
        });
        commands.map(|(command, _)| command.into()).collect()
    }
}

/// A command that is only tried.
pub fn trial_request(command: Command, actor: &str) -> CommandRequest {
    CommandRequest {
        command,
        actor: actor.to_owned(),
        reason: "your reason".to_owned(),
        expected: Expected {
            is_unfailed: true,
            ..Expected::default()
        },
        gate: None,
        key: None,
    }
}
