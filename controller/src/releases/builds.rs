//! Carries out commands for the slots of a service, and makes promoted builds stable. It runs in the release loop, so no
//! release moves between a check and the change.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_plan::document::Revision;
use ombre_plan::outcomes::ExpectedChange;
use ombre_release::builds::{BuildCommand, BuildRefusal, BuildRequest, Slots, Usage};
use ombre_release::duration::Millis;
use ombre_release::fleet::ReleaseSpec;
use ombre_release::machine::{HostStatus, Release};
use tracing::{debug, info};

use super::sentences::builds as sentences;
use super::{CommandError, Engine, Handle, Message};
use crate::envoys::Presence;
use crate::experiments::commands::announce;
use crate::policies::compiled::Compiled;
use crate::store::{EntryKind, NewEntry};

/// The most Envoys that an error names.
const MOST_NAMED: usize = 5;

/// A request for a service, with what the history needs.
#[derive(Clone, Debug)]
pub(crate) struct SignedRequest {
    pub(crate) service: String,
    pub(crate) request: BuildRequest,
    pub(crate) expected: Vec<ExpectedChange>,
    pub(crate) actor: String,
    pub(crate) reason: String,
}

/// Why the slots stay as they are.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error(
        "`{0}` has no slots: write `rollout: {{ slots: [blue, green], weight: 1 }}` with two of its versions"
    )]
    NoSlots(String),
    #[error(transparent)]
    Refused(#[from] BuildRefusal),
    #[error("no Envoy is connected to serve the build: start one, or see `ombre doctor`")]
    NoEnvoy,
    #[error("an Envoy has no cluster `{0}`: add it, and run `ombre init` again")]
    NoCluster(String),
    #[error(
        "the cluster `{0}` has no healthy host: deploy the build there, and wait until it is ready"
    )]
    NoHost(String),
    #[error(
        "these Envoys are behind, and may still send users to the idle slot: {0}; see `ombre envoys`, or pass `--force`"
    )]
    Behind(String),
    #[error(
        "the previous build lacks the writes since the promotion, because the service has a sync log: release a fix instead"
    )]
    SyncLog,
    #[error(
        "`{0}` is in the same release group, and its build has failed: release or retry that one first, or pass `--force`"
    )]
    PeerOut(String),
    #[error(
        "an override sends the users of {0} to the idle slot, so the build would get them at once: end it with `ombre override end`"
    )]
    Overridden(String),
    #[error(
        "`{0}` is in the same release group, and cannot be reverted: {1}; use `--force` to revert only this service"
    )]
    PeerStays(String, Box<Self>),
    #[error("the command was not applied: {0}")]
    Unavailable(String),
}

/// By service, its next slots and the history entry for them.
type Changes = BTreeMap<String, (Slots, NewEntry)>;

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
        let SignedRequest {
            service,
            request,
            actor,
            reason,
            ..
        } = signed;
        self.reconcile().await;
        self.finish_builds(Millis::ZERO).await;
        let compiled = self
            .compiled()
            .ok_or_else(|| BuildError::NoSlots(service.clone()))?;
        let mut changes = self.change(&compiled, service, signed)?;
        if request.command == BuildCommand::Undo && !request.force {
            for peer in undone_with(&compiled, service) {
                let change = self.change(&compiled, peer, signed);
                changes.extend(
                    change.map_err(|error| BuildError::PeerStays(peer.to_owned(), error.into()))?,
                );
            }
        }
        let reserved = changes
            .get(service)
            .filter(|(slots, _)| matches!(slots.usage, Usage::Reserved(_)));
        let reserved = reserved.map(|(slots, _)| slots.spare.name.clone());
        self.publish_builds(compiled, changes).await?;
        info!(%service, command = ?request.command, %actor, %reason, "command applied");
        Ok(reserved)
    }

    /// Makes the builds stable that were promoted at least this long ago. Those of a group become stable together.
    pub(super) async fn finish_builds(&mut self, ago: Millis) {
        let (Some(compiled), now) = (self.compiled(), self.now()) else {
            return;
        };
        let promoted = |service: &str| {
            let slots = compiled
                .slots
                .builds
                .get(service)?
                .promoted(self.release(service)?, now)?;
            (now.since(self.runtimes.get(service)?.metrics.moved) >= ago).then_some(slots)
        };
        let changes = compiled.slots.builds.keys().filter_map(|service| {
            let slots = promoted(service)?;
            let mut peers = self.fleet.peers(service);
            let is_group_done =
                peers.all(|(name, peer)| peer.release.has_ended() || promoted(name).is_some());
            let entry = sentences::stabilized(&slots, now);
            is_group_done.then(|| (service.clone(), (slots, entry)))
        });
        let changes = changes.collect();
        if let Err(error) = self.publish_builds(compiled, changes).await {
            debug!(%error, "cannot mark promoted builds as stable yet; retrying");
        }
    }

    fn compiled(&self) -> Option<Arc<Compiled>> {
        Some(Arc::clone(&self.followed.as_ref()?.compiled))
    }

    fn release(&self, service: &str) -> Option<&Release> {
        Some(&self.fleet.member(service)?.release)
    }

    /// What a command does to the slots of one service.
    fn change(
        &self,
        compiled: &Compiled,
        service: &str,
        signed: &SignedRequest,
    ) -> Result<Changes, BuildError> {
        let (policy, request) = (&compiled.policy, &signed.request);
        let found = policy
            .slots_of(service, &compiled.slots)
            .zip(policy.planned_release_of(service));
        let (before, spec) = found.ok_or_else(|| BuildError::NoSlots(service.to_owned()))?;
        let Some(after) = before.after(request, self.release(service), self.now())? else {
            return Ok(Changes::new());
        };
        match request.command {
            BuildCommand::Reserve { .. } if !request.force => {
                self.check_vacated(service, &before)?
            }
            BuildCommand::Release { .. } if after.serial().is_some() => {
                if self.envoys.live().is_empty() {
                    return Err(BuildError::NoEnvoy);
                }
                self.check_reachable(compiled, service, &spec)?;
                self.check_overrides(service, &before)?;
                if !request.force {
                    self.check_peers((service, &spec), &before, request)?;
                }
            }
            BuildCommand::Undo if spec.rules.sync_log => return Err(BuildError::SyncLog),
            BuildCommand::Undo => self.check_reachable(compiled, service, &spec)?,
            BuildCommand::Reserve { .. } | BuildCommand::Release { .. } => {}
        }
        let after = after.expecting(signed.expected.clone());
        let entry = sentences::commanded(
            &request.command,
            &after,
            (&signed.actor, &signed.reason),
            self.now(),
        );
        Ok(Changes::from([(service.to_owned(), (after, entry))]))
    }

    /// An Envoy that is cut off keeps routing by its last decisions.
    fn check_vacated(&self, service: &str, slots: &Slots) -> Result<(), BuildError> {
        let vacated = match slots.serial() {
            Some(_) => self
                .runtimes
                .get(service)
                .and_then(|runtime| runtime.published)
                .or(Some(Revision::new(u64::MAX))),
            None => slots.swapped,
        };
        let envoys = self.envoys.list().into_iter();
        let behind = envoys.filter(|envoy| {
            matches!(envoy.presence, Presence::Serving | Presence::Silent)
                && envoy.applied.decisions < vacated
        });
        let names = Vec::from_iter(behind.take(MOST_NAMED).map(|envoy| envoy.id.to_string()));
        if names.is_empty() {
            Ok(())
        } else {
            Err(BuildError::Behind(names.join(", ")))
        }
    }

    fn check_reachable(
        &self,
        compiled: &Compiled,
        service: &str,
        spec: &ReleaseSpec,
    ) -> Result<(), BuildError> {
        let cluster = spec.candidate_cluster.clone();
        match self
            .publisher
            .hosts()
            .of(&compiled.policy, [(service, spec)])
            .get(service)
        {
            None | Some(HostStatus::Available) => Ok(()),
            Some(HostStatus::NoCluster) => Err(BuildError::NoCluster(cluster)),
            Some(HostStatus::NoHealthyHost | HostStatus::NoEndpoint) => {
                Err(BuildError::NoHost(cluster))
            }
        }
    }

    /// Such an override has no effect between releases, and so is easily forgotten.
    fn check_overrides(&self, service: &str, slots: &Slots) -> Result<(), BuildError> {
        let active = self.publisher.status().active;
        let own = active
            .as_ref()
            .and_then(|active| active.deciders.overrides.services.get(service));
        let found = own
            .into_iter()
            .flat_map(|own| &own.degraded)
            .find(|(_, to)| **to == slots.spare.name);
        found.map_or(Ok(()), |(from, _)| {
            Err(BuildError::Overridden(from.clone()))
        })
    }

    /// A build probably needs the one that it failed back with, and one that failed while it was being deployed.
    fn check_peers(
        &self,
        (service, spec): (&str, &ReleaseSpec),
        slots: &Slots,
        request: &BuildRequest,
    ) -> Result<(), BuildError> {
        let cause = self
            .release(service)
            .and_then(|release| release.followed.as_deref())
            .filter(|_| request.retry);
        let needed = self.fleet.members().find(|(name, peer)| {
            let is_peer = spec.rules.group.is_some() && peer.spec.rules.group == spec.rules.group;
            is_peer
                && peer
                    .release
                    .failed
                    .is_some_and(|failed| cause == Some(name) || slots.was_reserved_at(failed))
        });
        needed.map_or(Ok(()), |(peer, _)| {
            Err(BuildError::PeerOut(peer.to_owned()))
        })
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
            let services = Vec::from_iter(changes.keys().cloned());
            publisher.publish_builds(&seen, changes).map(|()| {
                for service in services {
                    announce(publisher, &events, &service, EntryKind::Build);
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

/// The members of a service's group whose stable builds were promoted together with its own.
fn undone_with<'c>(compiled: &'c Compiled, service: &str) -> Vec<&'c str> {
    let promotion = |(name, group): (&str, Option<&'c str>)| {
        group.zip(compiled.slots.builds.get(name)?.promoted_at())
    };
    let own = compiled
        .policy
        .with_slots()
        .find(|(name, _)| *name == service)
        .and_then(promotion);
    let peers = compiled
        .policy
        .with_slots()
        .filter(|peer| peer.0 != service && own.is_some() && promotion(*peer) == own);
    peers.map(|(name, _)| name).collect()
}
