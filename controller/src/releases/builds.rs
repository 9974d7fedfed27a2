//! Carries out commands for the slots of a service. It runs in the release loop, so no release
//! moves between a check and the change.

mod checks;
mod jobs;
mod probes;
mod promotion;
mod request;
mod stable;

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::experiments::ExperimentSpec;
use ombre_language::policy::TestedBuild;
use ombre_release::builds::{Attendance, BuildCommand, BuildRefusal, Probing, Slots, Usage};
use ombre_release::duration::{Millis, Moment};
use tracing::{debug, info};

use super::sentences::builds::{self as sentences, Commanded};
use super::{CommandError, Engine, ForeignPeer, Handle, Message};
use crate::experiments::commands::announce;
use crate::policies::compiled::Compiled;
use crate::store::NewEntry;
pub(crate) use checks::behind;
pub(super) use jobs::Speaker;
pub(crate) use request::{BuildError, Intent, JobOptions, SignedRequest, Wait};
pub(super) use stable::StableSlot;
pub(crate) use stable::moved_with;

/// Running Envoys find a controller within this time of its start.
const CONNECTING: Millis = Millis::from_secs(3);

/// By service, its next slots and the history entry for them.
type Changes = BTreeMap<String, (Slots, Option<NewEntry>)>;

impl Handle {
    /// Gives a command, and waits until it is carried out and stored. Returns the slot that it has reserved.
    pub(crate) async fn build(&self, request: SignedRequest) -> Result<Option<String>, BuildError> {
        let answer = self.ask(|reply| Message::Build(request, reply)).await;
        answer.map_err(|error: CommandError| BuildError::Unavailable(error.to_string()))?
    }
}

impl Engine {
    pub(super) async fn build(
        &mut self,
        signed: &SignedRequest,
    ) -> Result<Option<String>, BuildError> {
        if signed.intent == Intent::Heartbeat {
            return self.attend(signed).await.map(|()| None);
        }
        let answer = self.apply_build(signed).await;
        let answer = self.remember(signed, answer).await;
        if let Err(BuildError::Queued(1, _)) = answer {
            self.take_over(signed).await;
        }
        answer
    }

    async fn apply_build(&mut self, signed: &SignedRequest) -> Result<Option<String>, BuildError> {
        let SignedRequest {
            service,
            request,
            intent,
            actor,
            reason,
            ..
        } = signed;
        self.reconcile().await;
        self.replicate().await;
        self.finish_builds(Millis::ZERO).await;
        let now = self.now();
        let (_, mut slots) = self.slots(service)?;
        if self.is_starting() || self.publisher.knows_less() {
            return Err(BuildError::Starting);
        }
        let is_active = match slots.lease() {
            Some(lease) => lease.owner == request.owner,
            None => request
                .command
                .build()
                .is_some_and(|it| Some(it) == slots.stable.build.as_deref()),
        };
        if is_active {
            self.hear(service, Speaker::Running);
        }
        signed.check_order(&slots)?;
        if let Intent::Probe(call) = intent
            && is_active
            && slots.lease().is_some()
            && slots.probing.as_ref().is_none_or(|it| it.includes_stable)
        {
            slots.probing = Some(Probing::of_spare(call.clone(), now));
            return self.store_slots(service, slots).await.map(|()| None);
        }
        // The other members of its group may still be deploying, so this is stored by itself.
        if let Intent::UndoTo(build) = intent
            && (is_active || slots.lease().is_none())
            && let Some(deployed) = slots.with_previous(build, now)
        {
            self.store_slots(service, deployed).await?;
        }
        let (compiled, _) = self.slots(service)?;
        let Some(after) = self.change(signed, now)? else {
            return Ok(None);
        };
        let reserved = matches!(after.usage, Usage::Reserved(_)).then(|| after.spare.name.clone());
        let mut changed = vec![(service.clone(), after)];
        if signed.moves_group() {
            let peers = moved_with(&compiled, service);
            self.check_later_builds(&compiled, service, &peers)?;
            for peer in peers {
                if !signed.scope.contain(peer) {
                    return Err(ForeignPeer(peer.to_owned()).into());
                }
                let own = SignedRequest {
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
                _ => Commanded::Free,
            };
            let entry = sentences::commanded(name, &after, (actor, reason), now);
            (service, (after, Some(entry)))
        });
        self.publish_builds(compiled, changes.collect()).await?;
        if slots.probing.is_some() {
            // Envoy's statistics count failed probes like failed requests.
            self.cluster_accepted(&slots.spare.cluster).await;
        }
        self.finish_builds(Millis::ZERO).await;
        info!(%service, command = ?request.command, %actor, %reason, "command applied");
        Ok(reserved)
    }

    pub(super) fn compiled(&self) -> Option<Arc<Compiled>> {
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
    fn change(&self, signed: &SignedRequest, now: Moment) -> Result<Option<Slots>, BuildError> {
        let SignedRequest {
            service,
            request,
            intent,
            ..
        } = signed;
        let (compiled, slots) = self.slots(service)?;
        checks::check_stoppable(&compiled, signed)?;
        let rival = slots.lease().filter(|lease| lease.owner != request.owner);
        // What another pipeline has left in the slot is no deployment of this one.
        let before = rival.map_or_else(|| slots.clone(), |_| slots.freed(now));
        let after = match intent {
            Intent::Stable { .. }
                if !request.force && self.release(service).is_some_and(|it| !it.is_out()) =>
            {
                return Err(BuildError::Releasing);
            }
            Intent::Stable { slot, build } => {
                let after = before.with_stable(slot, build.as_deref(), now);
                Some(after.ok_or_else(|| BuildError::UnknownSlot(slot.clone()))?)
            }
            _ if slots.is_recovered() => {
                return Err(BuildError::NeedsOperator(sentences::recovered(
                    service, &slots,
                )));
            }
            Intent::Renew | Intent::Probe(_) | Intent::Abandon if before.lease().is_none() => {
                return Err(BuildError::LeaseLost);
            }
            Intent::Renew | Intent::Probe(_) | Intent::Malformed => None,
            Intent::StopLease if self.is_canary_in_use(signed, &slots) => None,
            Intent::Abandon => return Ok(Some(before.freed(now))),
            Intent::UndoTo(build) if before.stable.build.as_ref() == Some(build) => None,
            Intent::UndoTo(build) if before.spare.build.as_ref() != Some(build) => {
                return Err(BuildError::NotPrevious(build.clone()));
            }
            _ => before.after(request, self.release(service), now)?,
        };
        let Some(after) = after else { return Ok(None) };
        let is_release = matches!(request.command, BuildCommand::Release { .. });
        if let Some(lease) = rival
            && (self.has_pipeline(service, &slots) || is_release && !request.force)
        {
            return Err(BuildError::Leased(
                slots.spare.name.clone(),
                lease.to_string(),
            ));
        }
        let is_freed = is_release && after.serial().is_none();
        if !is_freed && !matches!(intent, Intent::Stable { .. }) {
            match self.check_build(&compiled, &slots, signed) {
                // Clients of 5e5d1f5 do not expect these waits.
                Err(BuildError::Kept(..) | BuildError::Absent(..))
                    if !signed.can_wait && !slots.has_watch() => {}
                checked => checked?,
            }
        }
        let mut after = after.expecting(signed.expected.clone());
        if before.lease().is_none() {
            signed.take_turn(&mut after)?;
        }
        after.jobs.is_urgent = signed.options.is_urgent;
        after.jobs.running = match intent {
            Intent::Attended => Attendance::Present,
            _ => Attendance::Unknown,
        };
        Ok(Some(
            if matches!(
                intent,
                Intent::Lease | Intent::UndoLease | Intent::StopLease
            ) {
                after.leased()
            } else {
                awaiting_admission(&compiled, service, after)
            },
        ))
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
