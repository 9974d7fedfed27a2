//! Carries out what people and programs command, one command after the other.

use ombre_access::ServicePatterns;
use ombre_api::timestamp::short;
use ombre_plan::share::Share;
use ombre_release::duration::Moment;
use ombre_release::fleet::{Member, Proposal};
use ombre_release::machine::{Command, CommandRefusal, CommandRequest, Event};
use ombre_status::builds::undo_line;
use ombre_store::EntryKind;
use tracing::info;

use super::Engine;
use super::carry_out::StepOutcome;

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
    /// It is a rollback while users return to home. Has the command that does leave the build.
    #[error(
        "both slots run the new build while its users return to home, so a rollback would move none of them off it: {0}"
    )]
    Returning(String),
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

/// A member of the release group that the sender of a command may not operate.
#[derive(Debug, thiserror::Error)]
#[error(
    "the command would also move `{0}` of the same release group: it needs the operator role for `{0}` too"
)]
pub struct ForeignPeer(pub(super) String);

impl Engine {
    /// Carries out a command of an operator of the services in `scope`, and returns the other services that it has moved.
    /// Anybody's pause, rollback or lower share takes the whole group along, because that only protects users.
    pub(super) async fn command_within(
        &mut self,
        service: &str,
        request: CommandRequest,
        scope: &ServicePatterns,
    ) -> Result<Result<Vec<String>, ForeignPeer>, CommandError> {
        self.reconcile().await;
        self.check_rollback(service, request.command)?;
        let event = Event::Command(request.clone());
        let mut moved = Vec::new();
        for proposal in
            self.fleet
                .step_with_group(service, &event, &self.circumstances(Some(service)))
        {
            let Proposal {
                service: peer,
                before: Some(before),
                after,
                event,
                ..
            } = proposal
            else {
                continue;
            };
            if peer == service || before == after || moved.contains(&peer) {
                continue;
            }
            let protects = matches!(request.command, Command::Pause | Command::Rollback { .. })
                || after.phase.share() < before.phase.share() && after.paused == before.paused;
            if matches!(event, Some(Event::Command(_))) && !protects && !scope.contain(&peer) {
                return Ok(Err(ForeignPeer(peer)));
            }
            moved.push(peer);
        }
        self.command(service, request.clone()).await?;
        if let Command::Rollback { .. } = request.command {
            self.stop_roll(service, (&request.actor, &request.reason))
                .await;
        }
        Ok(Ok(moved))
    }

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
            let earlier = self
                .store
                .read_async(move |store| store.carried_out(EntryKind::Command, &key));
            if let Some(at) = earlier
                .await
                .map_err(|error| CommandError::Store(error.0))?
            {
                return Err(CommandError::Repeated(at));
            }
        }
        if let Err(error) = self.check_move(service, request.command) {
            self.request_capacity(service, request.command);
            return Err(error);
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
            self.sync_logs.discard(service).await;
        }
        done
    }

    /// What a command would do, or why it would be refused. Previews and the list of commands ask this.
    pub(super) fn propose(
        &self,
        service: &str,
        request: CommandRequest,
    ) -> Result<Proposal, CommandError> {
        self.check_rollback(service, request.command)?;
        let circumstances = self.circumstances(Some(service));
        let proposals =
            self.fleet
                .step_with_group(service, &Event::Command(request), &circumstances);
        let own = proposals
            .into_iter()
            .rfind(|it| it.service == service || it.refusal().is_some());
        let own = own.ok_or_else(|| CommandError::NoRelease(service.to_owned()))?;
        own.refusal()
            .map_or(Ok(own), |refusal| Err(CommandError::Refused(refusal)))
    }

    /// Refuses an operator's rollback that would leave every user on the build.
    fn check_rollback(&self, service: &str, command: Command) -> Result<(), CommandError> {
        let returning = self.fleet.member(service).filter(|it| it.terms.is_return);
        let compiled = self.compiled();
        let slots = compiled
            .as_ref()
            .and_then(|it| it.slots.builds.get(service));
        match (command, returning, slots) {
            (Command::Rollback { force: false }, Some(member), Some(slots))
                if !member.release.is_out() =>
            {
                Err(CommandError::Returning(match member.spec.rules.sync_log {
                    true => "release a fix with `--urgent`".to_owned(),
                    false => format!(
                        "go back with `{}`, or pass `--force` to keep them on {}",
                        undo_line(service, slots),
                        slots.stable.name
                    ),
                }))
            }
            _ => Ok(()),
        }
    }

    /// An operator may overrule a missing host, but neither missing pods nor a mesh that does not follow the filter.
    fn check_move(&self, service: &str, command: Command) -> Result<(), CommandError> {
        for (name, member, wanted) in self.raised(service, command) {
            if let Some(fault) = self.publisher.hosts().fault(name) {
                return Err(CommandError::Unrouted(fault.message.clone()));
            }
            if let Some(capacity) = self.fleet.capacity(name, member).filter(|it| wanted > *it) {
                return Err(CommandError::Unrouted(format!(
                    "the candidate of `{name}` has ready pods for only {capacity}; it is being scaled for {wanted}, so repeat the command when its pods are ready"
                )));
            }
        }
        Ok(())
    }

    fn request_capacity(&self, service: &str, command: Command) {
        let raised = self
            .raised(service, command)
            .filter(|(_, it, _)| it.spec.rules.is_scaled);
        let wanted = raised.map(|(name, _, wanted)| (name.to_owned(), wanted));
        self.publisher
            .know_hosts(|hosts| hosts.requested.extend(wanted));
    }

    /// The releases of a service and its group whose share a command raises, each with its new share.
    fn raised<'e>(
        &'e self,
        service: &'e str,
        command: Command,
    ) -> impl Iterator<Item = (&'e str, &'e Member, Share)> {
        let own = self.fleet.member(service).map(|member| (service, member));
        own.into_iter()
            .chain(self.fleet.peers(service))
            .filter_map(move |(name, member)| {
                let share = member.release.phase.share();
                let wanted = match command {
                    Command::SetWeight(wanted) => wanted,
                    Command::Promote => member.spec.rules.step_after(share, Share::FULL)?,
                    Command::FollowPolicy => member.spec.rules.weight,
                    _ => share,
                };
                (wanted > share).then_some((name, member, wanted))
            })
    }
}
