//! What a command would do: the fleet proposes it, and the proposal is dropped.

use ombre_release::machine::{CommandRequest, Event};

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
}

impl Engine {
    pub(super) fn preview(
        &self,
        service: &str,
        request: CommandRequest,
    ) -> Result<ServiceView, CommandError> {
        let circumstances = self.circumstances(Some(service));
        let proposals =
            self.fleet
                .step_with_group(service, &Event::Command(request), &circumstances);
        let proposal = proposals
            .into_iter()
            .rfind(|proposal| proposal.service == service || proposal.refusal().is_some());
        let (Some(proposal), Some(member), Some(runtime)) = (
            proposal,
            self.fleet.member(service),
            self.runtimes.get(service),
        ) else {
            return Err(CommandError::NoRelease(service.to_owned()));
        };
        if let Some(refusal) = proposal.refusal() {
            return Err(CommandError::Refused(refusal));
        }
        let mut after = member.clone();
        after.release = proposal.after;
        Ok(self.view(service, &after, runtime, self.blackout().as_ref(), None))
    }
}
