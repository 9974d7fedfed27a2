//! Carries out what people and programs command, one command after the other.

use ombre_plan::share::Share;
use ombre_release::duration::Moment;
use ombre_release::machine::{Command, CommandRefusal, CommandRequest, Event};
use tracing::info;

use super::Engine;
use super::carry_out::StepOutcome;
use crate::store::EntryKind;
use crate::timestamp::short;

/// Why a command was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// There is no such release.
    #[error("`{0}` is not a service with a `rollout` in the active policy")]
    NoRelease(String),
    /// The phase of the release does not allow it.
    #[error("{0}")]
    Refused(CommandRefusal),
    /// Another release of its group does not allow it.
    #[error("`{0}` is in the same release group, and refuses it: {1}")]
    PeerRefused(String, CommandRefusal),
    /// It would raise the share while the mesh does not follow the filter, or beyond the candidate's pods.
    #[error("the share cannot be increased because {0}")]
    Unrouted(String),
    /// The caller has sent it before with the same id.
    #[error("this command was already applied at {}", short(*.0))]
    Repeated(Moment),
    /// A restart would lose it.
    #[error("the command was not applied because it cannot be stored: {0}")]
    Store(String),
    /// The loop is not running.
    #[error("the release loop is not running; see /readyz for the reason")]
    Stopped,
}

impl Engine {
    /// Carries out a command, unless that was done before.
    pub(super) async fn command(
        &mut self,
        service: &str,
        request: CommandRequest,
    ) -> Result<(), CommandError> {
        // The service may belong to a policy that was published a moment ago.
        self.reconcile().await;
        if self.fleet.member(service).is_none() {
            info!(%service, command = ?request.command, actor = %request.actor, "command refused: the service has no release");
            return Err(CommandError::NoRelease(service.to_owned()));
        }
        if let Some(key) = request.key.clone() {
            let earlier = self.read_store(move |store| store.carried_out(EntryKind::Command, &key));
            if let Some(at) = earlier
                .await
                .map_err(|error| CommandError::Store(error.0))?
            {
                return Err(CommandError::Repeated(at));
            }
        }
        self.check_routed(service, request.command)?;
        self.check_capacity(service, request.command)?;
        for (peer, _) in self.fleet.peers(service) {
            self.check_routed(peer, request.command)?;
            self.check_capacity(peer, request.command)?;
        }
        let forced = matches!(request.command, Command::Rollback { force: true });
        let gives_up = forced && self.owns_writes(service);
        let (command, actor, reason) = (
            request.command,
            request.actor.clone(),
            request.reason.clone(),
        );
        let done = match self.step(service, Event::Command(request)).await {
            StepOutcome::Done(None) => Ok(()),
            StepOutcome::Done(Some(refusal)) => Err(CommandError::Refused(refusal)),
            StepOutcome::PeerRefused(peer, refusal) => {
                Err(CommandError::PeerRefused(peer, refusal))
            }
            StepOutcome::NotStored(error) => Err(CommandError::Store(error)),
        };
        match &done {
            Ok(()) => info!(%service, ?command, %actor, %reason, "command applied"),
            Err(error) => info!(%service, ?command, %actor, %reason, %error, "command refused"),
        }
        if done.is_ok() && gives_up {
            self.give_up(service).await;
        }
        done
    }

    /// A share without enough ready pods is refused, and the candidate is scaled for it.
    fn check_capacity(&self, service: &str, command: Command) -> Result<(), CommandError> {
        let Some(member) = self.fleet.member(service) else {
            return Ok(());
        };
        let (rules, share) = (&member.spec.rules, member.release.phase.share());
        let wanted = match command {
            Command::SetWeight(wanted) => wanted,
            Command::Promote => rules.step_after(share, Share::FULL).unwrap_or(share),
            Command::FollowPolicy => rules.weight,
            _ => share,
        };
        let Some(capacity) = self
            .fleet
            .capacity(service, member)
            .filter(|capacity| wanted > share.max(*capacity))
        else {
            return Ok(());
        };
        self.publisher.know_hosts(|hosts| {
            hosts.requested.insert(service.to_owned(), wanted);
        });
        Err(CommandError::Unrouted(format!(
            "the candidate of `{service}` has ready pods for only {capacity}; it is being scaled for {wanted}, so repeat the command when its pods are ready"
        )))
    }

    /// An operator may overrule a missing host, but in a mesh with a fault a higher share would not hold for all requests.
    fn check_routed(&self, service: &str, command: Command) -> Result<(), CommandError> {
        let share = self
            .fleet
            .member(service)
            .map(|member| member.release.phase.share());
        let rises = match command {
            Command::SetWeight(wanted) => Some(wanted) > share,
            command => command == Command::Promote,
        };
        match self.publisher.hosts().fault(service).filter(|_| rises) {
            Some(fault) => Err(CommandError::Unrouted(fault.message.clone())),
            None => Ok(()),
        }
    }
}
