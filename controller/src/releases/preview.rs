//! What a command would do: the fleet proposes it, and the proposal is dropped.

use ombre_release::machine::{CommandRequest, Event};
use tokio::sync::oneshot;

use super::carry_out::refusal_of;
use super::sentences::surroundings::Surroundings;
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
        let (reply, answer) = oneshot::channel();
        self.send(Message::Preview {
            service,
            request,
            reply,
        })
        .await?;
        answer.await.unwrap_or(Err(CommandError::Stopped))
    }
}

impl Engine {
    pub(super) fn preview(
        &self,
        service: &str,
        request: CommandRequest,
    ) -> Result<ServiceView, CommandError> {
        let circumstances = self.circumstances(Some(service));
        let proposal = self
            .fleet
            .step(service, Event::Command(request), &circumstances);
        let (Some(proposal), Some(member), Some(runtime)) = (
            proposal,
            self.fleet.member(service),
            self.runtimes.get(service),
        ) else {
            return Err(CommandError::NoRelease(service.to_owned()));
        };
        if let Some(refusal) = refusal_of(&proposal) {
            return Err(CommandError::Refused(refusal));
        }
        let mut after = member.clone();
        after.release = proposal.after;
        let blackout = self.blackout();
        let around = Surroundings {
            blackout: blackout.as_ref(),
            outside: circumstances.outside,
            ..Surroundings::default()
        };
        Ok(self.view(service, &after, runtime, around))
    }
}
