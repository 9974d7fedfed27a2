//! Follows the active policy: its releases begin, go on, or wait, and its clusters have breakers.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_delivery::policies::compiled::Compiled;
use ombre_delivery::policies::overrides;
use ombre_evidence::statistics::ScrapeRequest;
use ombre_evidence::{serving_clusters, wanted_statistics};
use ombre_release::breaker::BreakerSet;
use ombre_release::duration::Millis;
use ombre_release::fleet::{Circumstances, Fleet, Proposal};
use ombre_release::machine::{Event, Jitter, Outside};
use ombre_status::LastMove;
use ombre_store::{Backlog, OverrideEntry, StoredRelease};
use tracing::{info, warn};

use super::runtime::Runtime;
use super::tick::jitter;
use super::{Engine, confirmations};
use crate::add_sentences;

/// Clocks that differ by less show the same time.
const SAME_TIME: Millis = Millis::from_secs(1);

/// The policy that the releases follow.
pub(super) struct Followed {
    pub(super) compiled: Arc<Compiled>,
    /// The statistics that judge its releases.
    pub(super) statistics: ScrapeRequest,
    /// Whether something has to be tried again: it could not be stored, or a fail-back has to end first.
    again: bool,
}

impl Engine {
    /// Brings the releases in line with the active policy. Cheap when nothing has changed.
    pub(super) async fn reconcile(&mut self) {
        let Some(active) = self.publisher.status().active else {
            return;
        };
        let followed = self.followed.as_ref();
        let is_known = followed.is_some_and(|it| Arc::ptr_eq(&it.compiled, &active.compiled));
        if is_known && followed.is_some_and(|followed| !followed.again) {
            return;
        }
        let specs = active.compiled.policy.releases();
        let hosts = self.publisher.hosts().of(&active.compiled.policy, &specs);
        self.fleet.know_hosts(hosts);
        let reconciled = self.fleet.reconcile(&specs, &self.circumstances(None));
        self.fleet
            .know_terms(|service| active.compiled.policy.terms_of(service));
        self.fleet
            .know_changes(|service| active.compiled.policy.changes_of(service));
        let builds = &active.compiled.slots.builds;
        self.fleet
            .know_names(|service| Some(builds.get(service)?.names()));
        let now = self.now();
        self.handle.monitors.write().follow(&active.compiled, now);
        self.follow_stable_slots(&active.compiled);
        self.forget_runtimes().await;
        for proposal in &reconciled.proposals {
            self.prepare(proposal).await;
        }
        for target in active.compiled.policy.sync_targets() {
            if let Some(runtime) = self.runtimes.get_mut(&target.service)
                && target.is_stable
                && !reconciled.waiting.contains(&target.service)
            {
                runtime.sync_target = Some(target);
            }
        }
        for service in reconciled.waiting.iter().filter(|_| !is_known) {
            warn!(%service, "policy change deferred until the rollback finishes");
        }
        let all = reconciled.proposals.len();
        let stored = self.carry_out(reconciled.proposals).await;
        if !is_known {
            let clusters = |it: Followed| serving_clusters(&it.compiled.policy);
            let before = self.followed.take().map(clusters).unwrap_or_default();
            let serving = serving_clusters(&active.compiled.policy);
            for (cluster, change) in BreakerSet::changes(&before, &serving) {
                self.update_breaker(cluster, active.revision, change);
            }
        }
        self.guardrails.follow(&specs);
        self.followed = Some(Followed {
            statistics: wanted_statistics(&active.compiled.policy),
            compiled: active.compiled,
            again: stored < all || !reconciled.waiting.is_empty(),
        });
        self.publish(false).await;
    }

    /// Takes up what is in the store, when that is something else than what is known: a backup was restored, or PostgreSQL
    /// did not say whether it has stored a change.
    pub(super) async fn reload(&mut self) {
        self.replicas.clear();
        for runtime in self.runtimes.values_mut() {
            runtime.stop_applier().await;
        }
        let publisher = Arc::clone(&self.publisher);
        let Ok(stored) = self.store.run(move |_| publisher.reload()).await else {
            return;
        };
        warn!(
            "the contents of the store were replaced: its releases, overrides and policies are active now"
        );
        self.restore(&stored.releases);
        self.followed = None;
        self.reconcile().await;
    }

    /// Starts with these releases; they wait until a policy has them.
    pub fn restore(&mut self, releases: &BTreeMap<String, StoredRelease>) {
        let known = releases.iter().map(|(service, record)| {
            let release = (record.attempt.clone(), record.release.clone());
            (service.clone(), release)
        });
        self.fleet = Fleet::restore(known.collect());
        let runtimes = releases.iter().map(|(service, record)| {
            let stored = Some(record.attempt.clone());
            let runtime = Runtime::new(stored, record.awaited.clone(), self.now());
            (service.clone(), runtime)
        });
        self.runtimes = runtimes.collect();
    }

    /// The circumstances of an event of this release.
    pub(super) fn circumstances(&self, service: Option<&str>) -> Circumstances {
        let member = service.and_then(|service| self.fleet.member(service));
        let runtime = service.and_then(|service| self.runtimes.get(service));
        let known = member.zip(runtime);
        Circumstances {
            now: self.now(),
            jitter: Jitter::new(jitter(self.now())),
            unseen: self.unseen.len() + self.bypassed.len(),
            outside: self.outside(self.blackout().as_ref()),
            confirmed: known.and_then(|(member, runtime)| {
                confirmations::share(&self.envoys, &self.store, member, runtime)
            }),
        }
    }

    /// What releases must know from elsewhere. Windows are those of the clock on the wall, which may be set.
    pub(super) fn outside(&self, blackout: Option<&OverrideEntry>) -> Outside {
        let (now, wall) = (self.now(), self.clock.wall());
        let is_other = now.since(wall).max(wall.since(now)) > SAME_TIME;
        Outside {
            blackout: blackout.is_some(),
            wall: is_other.then_some(wall),
            ..Outside::default()
        }
    }

    /// What keeps all releases from going forward now, if a person decided that.
    pub(super) fn blackout(&self) -> Option<OverrideEntry> {
        let active = self.publisher.status().active?;
        overrides::blackout(&active.overrides, self.clock.wall()).cloned()
    }

    /// Gives a release that begins or resumes its working state.
    async fn prepare(&mut self, proposal: &Proposal) {
        let service = proposal.service.clone();
        if proposal.event.is_none() {
            self.end_sync_log(&service).await;
            let runtime = Runtime::new(None, Vec::new(), self.now());
            self.runtimes.insert(service, runtime);
            return;
        }
        if let Some(Event::Group(_)) = proposal.event {
            return;
        }
        let name = service.clone();
        let moved = self.read_store(move |store| {
            let mut entry = store.last_move_entry(&name)?;
            add_sentences(store, entry.as_mut_slice())?;
            Ok(entry)
        });
        let moved = moved.await;
        if let (Some(runtime), Ok(Some(entry))) = (self.runtimes.get_mut(&service), moved) {
            runtime.metrics.moved = entry.at;
            runtime.last_move = LastMove::of(&entry);
        }
    }

    /// Stops the sync logs of releases that the policy does not have any more.
    async fn forget_runtimes(&mut self) {
        for (service, runtime) in &mut self.runtimes {
            if self.fleet.member(service).is_none() && runtime.drain.is_some() {
                info!(%service, "the rollout was removed from the policy");
                runtime.stop_applier().await;
            }
        }
    }

    /// Ends the one-way log of a release before another one begins: its versions may be others.
    async fn end_sync_log(&mut self, service: &str) {
        if let Some(runtime) = self.runtimes.get_mut(service) {
            runtime.stop_applier().await;
        }
        if self
            .replicas
            .keys()
            .any(|it| it.service == service && it.version.is_some())
        {
            return;
        }
        self.replicas.retain(|it, _| it.service != service);
        let name = service.to_owned();
        if let Ok(Backlog { waiting, .. }) = self.read_store(move |it| it.backlog(&name)).await
            && waiting > 0
        {
            warn!(%service, waiting, "new release started: the previous release's sync log is no longer applied");
        }
    }
}
