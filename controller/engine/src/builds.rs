//! Carries out commands for the slots of a service. It runs in the release loop, so no release
//! moves between a check and the change.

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

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_delivery::policies::compiled::Compiled;
use ombre_experiments::commands::announce;
use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::TestedBuild;
use ombre_plan::smoke::SmokeToken;
use ombre_release::builds::{BuildCommand, BuildRefusal, Slots, Usage};
use ombre_release::duration::{Millis, Moment};
use ombre_release::jobs::{Event, Offer};
use ombre_status::builds::{self as sentences, Commanded};
use ombre_status::jobs::hold;
use ombre_status::roll::commanded as roll_entry;
use ombre_store::NewEntry;
use tracing::{debug, info};

use super::{CommandError, Engine, ForeignPeer, Handle, Message};
pub use checks::behind;
pub use jobs::AuthorizedCancel;
pub use request::{AuthorizedRequest, BuildError, Intent, Interruption, JobOptions, Wait};
pub(super) use runners::Jobs;
pub(super) use stable::StableSlot;
pub use stable::moved_with;

/// Running Envoys find a controller within this time of its start.
const CONNECTING: Millis = Millis::from_secs(3);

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
        self.jobs.heartbeats.hear(service, applicant.id, self.now());
        if signed.intent == Intent::Heartbeat {
            self.report(signed, Event::Heard(applicant.id)).await?;
            self.report(signed, Event::Follow(applicant)).await?;
            return Ok(None);
        }
        if let (Intent::Plain, Some(build)) = (&signed.intent, applicant.build) {
            self.jobs.heartbeats.hear(service, build, self.now());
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
        let (_, slots) = self.slots(service)?;
        if self.is_starting() || self.publisher.knows_less() {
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
                let revision = self.jobs.revision_with_token(service, *hash, newest);
                self.check_token_is_known(revision)?;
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
        let (_, mut slots) = self.slots(&signed.service)?;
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
        let (_, slots) = self.slots(service)?;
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
        let (_, slots) = self.slots(service)?;
        let change = self.change(signed, now);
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
        let (_, slots) = self.slots(service)?;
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
        let (now, (compiled, _)) = (self.now(), self.slots(service)?);
        let Some(after) = self.admit(signed, now).await? else {
            return Ok(None);
        };
        let reserved = after.reservation().map(|_| after.deployed().name.clone());
        let verdict = self.final_verdict(service);
        let mut of_roll = roll_entry((&slots, &after), verdict, (actor, reason), now);
        let mut changed = vec![(service.clone(), after)];
        if signed.moves_group() {
            let peers = moved_with(&compiled, service);
            self.check_later_builds(&compiled, service, &peers)?;
            for peer in peers {
                if !signed.scope.contain(peer) {
                    return Err(ForeignPeer(peer.to_owned()).into());
                }
                let own = AuthorizedRequest {
                    service: peer.to_owned(),
                    intent: Intent::Plain,
                    ..signed.clone()
                };
                let after = self
                    .change(&own, now)
                    .map_err(|error| match (error, intent) {
                        // The peer's pipeline may be about to deploy its previous build.
                        (BuildError::Refused(BuildRefusal::NoPrevious(_)), Intent::UndoTo(_)) => {
                            BuildError::PeerPending(peer.to_owned())
                        }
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

    pub fn compiled(&self) -> Option<Arc<Compiled>> {
        Some(Arc::clone(&self.followed.as_ref()?.compiled))
    }

    fn slots(&self, service: &str) -> Result<(Arc<Compiled>, Slots), BuildError> {
        let compiled = self.compiled();
        let slots = compiled
            .as_ref()
            .and_then(|it| it.policy.slots_of(service, &it.slots));
        compiled
            .zip(slots)
            .ok_or_else(|| BuildError::NoSlots(service.to_owned()))
    }

    /// Whether Envoys have had no chance yet to say that the store is outdated.
    fn is_starting(&self) -> bool {
        self.now().since(self.started) < CONNECTING
            && self.envoys.list().iter().all(|it| it.is_missing())
    }

    /// The slots of one service after a command. `None` if it changes nothing.
    fn change(&self, signed: &AuthorizedRequest, now: Moment) -> Result<Option<Slots>, BuildError> {
        let AuthorizedRequest {
            service,
            request,
            intent,
            ..
        } = signed;
        let (compiled, slots) = self.slots(service)?;
        checks::check_stoppable(&compiled, signed)?;
        let table = slots.job_table();
        let is_release = matches!(request.command, BuildCommand::Release { .. });
        // The slot still has what a job that has fallen silent deployed.
        let lapsed = table.lapsed_holder(slots.changed_at());
        let holder = table
            .holder()
            .or(lapsed.filter(|_| is_release && !request.force));
        let rival = holder.filter(|job| job.id != request.owner);
        // What another pipeline has left in the slot is no deployment of this one.
        let before = rival.map_or_else(|| slots.clone(), |_| slots.freed(now));
        let with_candidate = |after: Slots| {
            let monitors = self.handle.monitors.read();
            let stable = monitors.stable(service).and_then(|it| it.present(now));
            let after = after
                .dated(&before, stable)
                .expecting(signed.expected.clone());
            awaiting_admission(&compiled, service, after)
        };
        let after = match intent {
            Intent::Stable { .. }
                if !request.force && self.release(service).is_some_and(|it| !it.is_out()) =>
            {
                return Err(BuildError::Releasing);
            }
            Intent::Stable { slot, build } => {
                let after = before.with_stable(slot, build.as_deref(), now);
                let after = after.ok_or_else(|| BuildError::UnknownSlot(slot.clone()))?;
                Some(with_candidate(after))
            }
            _ if slots.is_recovered() => {
                let text = sentences::recovered(service, &slots);
                return Err(BuildError::NeedsOperator(text));
            }
            _ if let Some(after) = self.roll(signed, (&compiled, &before), now)? => Some(after),
            Intent::StopLease if self.is_canary_in_use(signed, &slots) => None,
            _ if let Err(error) = self.check_roll_is_over(signed, &slots) => return Err(error),
            Intent::UndoTo(build) if before.stable.build.as_ref() == Some(build) => None,
            // A second undo repeats the first. Going forward again needs the build.
            Intent::Plain if request.command == BuildCommand::Undo && before.has_undone_build() => {
                None
            }
            Intent::UndoTo(build) if before.spare.build.as_ref() != Some(build) => {
                return Err(BuildError::NotPrevious(build.clone()));
            }
            Intent::Plain | Intent::Lease | Intent::Attended => before
                .clone()
                .for_moving_tag(request, self.release(service))?
                .after(request, self.release(service), now)?
                .map(with_candidate),
            _ => before
                .after(request, self.release(service), now)?
                .map(with_candidate),
        };
        // Users are home, but only the end of the rival's deployment shows which build they have.
        let is_undecided = slots.is_home_early() && *intent == Intent::Lease;
        if let Some(job) = rival.filter(|_| after.is_some() || is_undecided) {
            return Err(BuildError::leased(service, &slots.deployed().name, job));
        }
        let Some(after) = after else { return Ok(None) };
        let is_freed = is_release && after.serial().is_none();
        if !is_freed && !matches!(intent, Intent::Stable { .. }) {
            match self.check_build(&compiled, (&slots, &after), signed) {
                // A client that has not asked to wait does not expect these waits.
                Err(BuildError::Kept(..) | BuildError::Absent(..))
                    if !signed.can_wait && !slots.has_watch() => {}
                checked => checked?,
            }
        }
        Ok(Some(after))
    }

    /// Stores the slots of one service without a history entry, if they have changed.
    async fn store_slots(&mut self, service: &str, slots: Slots) -> Result<(), BuildError> {
        let (compiled, stored) = self.slots(service)?;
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

/// Holds a candidate back from an experiment that would start or continue with it, until its release may have users.
fn awaiting_admission(compiled: &Compiled, service: &str, slots: Slots) -> Slots {
    let is_retry = |spec: &ExperimentSpec| {
        spec.service == service
            && matches!(&spec.tested, Some(TestedBuild::Ended { build, .. }) if *build == slots.spare.build)
    };
    let is_tested =
        compiled.policy.awaits_build(service) || compiled.experiments.iter().any(is_retry);
    if is_tested && slots.testable().is_some() {
        slots.waiting()
    } else {
        slots
    }
}
