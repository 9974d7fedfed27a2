//! Carries out commands for the slots of a service. [`Jobs`] decides, and the engine stores and publishes the result. Both
//! run in the release loop, so no release moves between a check and the change.

mod change;
mod checks;
mod interruption;
mod jobs;
mod probes;
mod promotion;
mod request;
mod roll;
mod runners;
mod stable;
mod takeover;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_delivery::policies::compiled::Compiled;
use ombre_experiments::commands::announce;
use ombre_plan::smoke::SmokeToken;
use ombre_release::builds::{BuildCommand, BuildRefusal, Slots, Usage};
use ombre_release::duration::{Millis, Moment};
use ombre_release::jobs::{Event, Offer};
use ombre_release::machine::Release;
use ombre_status::builds::{self as sentences, Commanded};
use ombre_status::jobs::hold;
use ombre_status::roll::commanded as roll_entry;
use ombre_store::NewEntry;
use tracing::{debug, info};

use super::{CommandError, Engine, ForeignPeer, Handle, Message};
pub use checks::behind;
pub use jobs::AuthorizedCancel;
pub use request::{AuthorizedRequest, BuildError, Intent, Interruption, JobOptions, Wait};
pub(super) use runners::Runners;
pub(super) use stable::StableSlot;
pub use stable::moved_with;
use view::Jobs;

/// The next slots of a service, and the history entry for them.
type Change = (Slots, Option<NewEntry>);
/// By service.
type Changes = BTreeMap<String, Change>;

impl Handle {
    /// Gives a command, and waits until it is carried out and stored. Returns the slot that it has reserved.
    pub async fn build(&self, request: AuthorizedRequest) -> Result<Option<String>, BuildError> {
        let answer = self.ask(|reply| Message::Build(request, reply)).await;
        answer.map_err(|error: CommandError| BuildError::Unavailable(error.to_string()))?
    }
}

impl Engine {
    pub async fn build(
        &mut self,
        signed: &AuthorizedRequest,
    ) -> Result<Option<String>, BuildError> {
        let (service, applicant) = (&signed.service, signed.applicant());
        self.runners
            .heartbeats
            .hear(service, applicant.id, self.now());
        if signed.intent == Intent::Heartbeat {
            self.report(signed, Event::Heard(applicant.id)).await?;
            self.report(signed, Event::Follow(applicant)).await?;
            return Ok(None);
        }
        if let (Intent::Plain, Some(build)) = (&signed.intent, applicant.build) {
            self.runners.heartbeats.hear(service, build, self.now());
        }
        let answer = self.apply_build(signed).await;
        self.note_attempt(signed, &answer).await?;
        answer
    }

    async fn apply_build(
        &mut self,
        signed: &AuthorizedRequest,
    ) -> Result<Option<String>, BuildError> {
        let (service, id) = (&signed.service, &*signed.request.owner);
        self.reconcile().await;
        self.replicate().await;
        self.finish_builds(Millis::ZERO).await;
        let (_, slots) = self.jobs().slots(service)?;
        if self.jobs().is_starting() || self.publisher.knows_less() {
            return Err(BuildError::Starting);
        }
        if slots.is_recovered() && !matches!(signed.intent, Intent::Stable { .. }) {
            let text = sentences::recovered(service, &slots);
            return Err(BuildError::NeedsOperator(text));
        }
        self.report(signed, Event::Heard(id)).await?;
        match &signed.intent {
            Intent::Malformed => {}
            Intent::Renew => self.report(signed, Event::Renew(id)).await?,
            Intent::Abandon => self.report(signed, Event::Leave(id)).await?,
            Intent::Interrupt(by) => self.interrupt(signed, *by).await?,
            Intent::Probe(check) => {
                let event = Event::Deployed(id, check.clone());
                self.report(signed, event).await?;
            }
            Intent::Test(hash, timeout) => {
                let expires = self.clock.wall().after(*timeout);
                let token = SmokeToken::new(*hash, expires.unix_millis());
                self.report(signed, Event::Test(id, token)).await?;
                let newest = self.publisher.status().active.map(|it| it.revision);
                let revision = self.runners.revision_with_token(service, *hash, newest);
                self.jobs().check_token_is_known(revision)?;
            }
            _ => return self.command_slots(signed).await,
        }
        Ok(None)
    }

    /// Stores that a pipeline has tried to release another build, after which `ombre rollback` undoes nothing.
    async fn note_attempt(
        &mut self,
        signed: &AuthorizedRequest,
        answer: &Result<Option<String>, BuildError>,
    ) -> Result<(), BuildError> {
        let (_, mut slots) = self.jobs().slots(&signed.service)?;
        let is_attempt = match &signed.request.command {
            BuildCommand::Undo => false,
            _ if signed.intent == Intent::StopLease => false,
            BuildCommand::Reserve { build: None } => !matches!(answer, Err(BuildError::Kept(..))),
            command => command.build() != slots.stable.build.as_deref(),
        };
        if is_attempt {
            slots.note_attempt();
        }
        self.store_slots(&signed.service, slots).await
    }

    /// Makes the build that an undo has deployed the previous one. The other members of its group may still be
    /// deploying, so this is stored by itself.
    async fn restore_previous(
        &mut self,
        signed: &AuthorizedRequest,
        build: &str,
    ) -> Result<(), BuildError> {
        let (service, id) = (&signed.service, &signed.request.owner);
        let (_, slots) = self.jobs().slots(service)?;
        let Some(deployed) = slots.with_previous(build, self.now()) else {
            return Ok(());
        };
        let event = match slots.job_table().holder() {
            None => Event::Tick,
            Some(job) if job.id == *id => Event::Switch(id),
            Some(_) => return Ok(()),
        };
        let step = self.step_jobs(service, &slots, event);
        if let Some(halt) = step.halt() {
            self.carry_out_step(signed, &step).await?;
            return Err(BuildError::of_halt(halt, None));
        }
        self.store_slots(service, step.accompany(deployed)).await
    }

    /// The slots of one service after a command that they, the Envoys and the jobs allow. `None` if it changes nothing.
    async fn admit(
        &mut self,
        signed: &AuthorizedRequest,
        now: Moment,
    ) -> Result<Option<Slots>, BuildError> {
        let service = &signed.service;
        let (_, slots) = self.jobs().slots(service)?;
        let change = self.jobs().change(signed, now);
        let mut step = self.step_jobs(service, &slots, signed.event(&change));
        let Some(halt) = step.halt().cloned() else {
            return match change {
                Ok(Some(after)) => Ok(Some(step.accompany(after))),
                unchanged => self.carry_out_step(signed, &step).await.and(unchanged),
            };
        };
        let error = match BuildError::of_halt(&halt, change.err()) {
            // A client that does not ask again gets no place.
            BuildError::Queued(_, cause) if !signed.can_wait => {
                let gives_up = Event::Request(signed.applicant(), Offer::Refused);
                step = self.step_jobs(service, &slots, gives_up);
                *cause
            }
            error @ BuildError::Queued(..)
                if let Some(hold) = self.release(service).and_then(|it| hold(service, it)) =>
            {
                BuildError::Held(error.into(), hold)
            }
            error => error,
        };
        self.carry_out_step(signed, &step).await?;
        Err(error)
    }

    /// Carries out a command that changes the slots, and returns the slot that it has reserved.
    async fn command_slots(
        &mut self,
        signed: &AuthorizedRequest,
    ) -> Result<Option<String>, BuildError> {
        let AuthorizedRequest {
            service,
            request,
            intent,
            actor,
            reason,
            ..
        } = signed;
        let (_, slots) = self.jobs().slots(service)?;
        let stable = slots.stable.build.as_deref();
        if let Some(refusal) = slots.job_table().refusal(&signed.applicant(), stable) {
            return Err(refusal.into());
        }
        self.undo_candidate(signed).await?;
        self.vacate_canary(signed).await?;
        self.end_preempted_job(signed).await?;
        self.preempt_roll(signed).await?;
        self.leave_unready_home(signed).await?;
        if let Intent::UndoTo(build) = intent {
            self.restore_previous(signed, build).await?;
        }
        let (now, (compiled, _)) = (self.now(), self.jobs().slots(service)?);
        let Some(after) = self.admit(signed, now).await? else {
            return Ok(None);
        };
        let reserved = after.reservation().map(|_| after.deployed().name.clone());
        let verdict = self.jobs().final_verdict(service);
        let mut of_roll = roll_entry((&slots, &after), verdict, (actor, reason), now);
        let mut changed = vec![(service.clone(), after)];
        if signed.moves_group() {
            let peers = moved_with(&compiled, service);
            self.jobs().check_later_builds(&compiled, service, &peers)?;
            for peer in peers {
                if !signed.scope.contain(peer) {
                    return Err(ForeignPeer(peer.to_owned()).into());
                }
                let own = AuthorizedRequest {
                    service: peer.to_owned(),
                    intent: Intent::Plain,
                    ..signed.clone()
                };
                let after =
                    self.jobs()
                        .change(&own, now)
                        .map_err(|error| match (error, intent) {
                            // The peer's pipeline may be about to deploy its previous build.
                            (
                                BuildError::Refused(BuildRefusal::NoPrevious(_)),
                                Intent::UndoTo(_),
                            ) => BuildError::PeerPending(peer.to_owned()),
                            (error, _) => BuildError::PeerStays(peer.to_owned(), error.into()),
                        })?;
                changed.extend(after.map(|after| (own.service, after)));
            }
        }
        let changes = changed.into_iter().map(|(service, after)| {
            let name = match (&after.usage, intent) {
                (_, Intent::Stable { .. }) => Commanded::Stable,
                _ if request.command == BuildCommand::Undo => Commanded::Undo,
                (_, Intent::StopLease) => Commanded::Stop,
                (Usage::Reserved(_), _) => Commanded::Reserve,
                (Usage::Candidate { .. }, _) => Commanded::Release,
                _ if slots.is_home_early() => Commanded::Stable,
                _ => Commanded::Free,
            };
            let entry = of_roll
                .take()
                .unwrap_or_else(|| sentences::commanded(name, &after, (actor, reason), now));
            (service, (after, Some(entry)))
        });
        self.publish_builds(compiled, changes.collect()).await?;
        self.finish_builds(Millis::ZERO).await;
        info!(%service, command = ?request.command, %actor, %reason, "command applied");
        Ok(reserved)
    }

    pub fn release(&self, service: &str) -> Option<&Release> {
        Some(&self.fleet.member(service)?.release)
    }

    pub fn compiled(&self) -> Option<Arc<Compiled>> {
        Some(Arc::clone(&self.followed.as_ref()?.compiled))
    }

    /// Stores the slots of one service without a history entry, if they have changed.
    async fn store_slots(&mut self, service: &str, slots: Slots) -> Result<(), BuildError> {
        let (compiled, stored) = self.jobs().slots(service)?;
        let change = (slots != stored).then(|| (service.to_owned(), (slots, None)));
        self.publish_builds(compiled, change.into_iter().collect())
            .await
    }

    /// Publishes changes that the next tick finds again if they cannot be stored.
    async fn update_builds(&mut self, seen: Arc<Compiled>, changes: Changes) {
        if let Err(error) = self.publish_builds(seen, changes).await {
            debug!(%error, "cannot update the slots yet; retrying");
        }
    }

    async fn publish_builds(
        &mut self,
        seen: Arc<Compiled>,
        changes: Changes,
    ) -> Result<(), BuildError> {
        if changes.is_empty() {
            return Ok(());
        }
        let checked = changes.iter().filter_map(|(service, (after, _))| {
            let before = seen.slots.builds.get(service)?;
            (before.is_checked() && !after.is_checked()).then(|| before.deployed().cluster.clone())
        });
        let checked = Vec::from_iter(checked);
        let events = self.handle.events.clone();
        let published = self.publisher.run(move |publisher| {
            let entries = changes
                .iter()
                .filter_map(|(service, (_, entry))| Some((service.clone(), entry.as_ref()?.kind)));
            let entries = Vec::from_iter(entries);
            publisher.publish_builds(&seen, changes).map(|()| {
                for (service, kind) in entries {
                    announce(publisher, &events, &service, kind);
                }
            })
        });
        let published = published
            .await
            .ok_or_else(|| BuildError::Unavailable("see the controller's log".to_owned()))?;
        published.map_err(|error| BuildError::Unavailable(error.to_string()))?;
        self.reconcile().await;
        for cluster in checked {
            // Envoy's statistics count failed probes and tests like failed requests.
            self.cluster_accepted(&cluster).await;
        }
        Ok(())
    }
}
