//! Applies sync logs: in both directions, between releases, during a rollback, and what arrives after a switch.

use std::collections::BTreeMap;
use std::sync::Arc;

use ombre_language::policy::{Policy, SyncTarget};
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::Fleet;
use ombre_release::machine::{DecisionId, Event, WriteOwner};
use ombre_runtime::clock::Clock;
use ombre_runtime::store::access::StoreAccess;
use ombre_store::Backlog;
use reqwest::Client;
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::Message;
use super::sync_log_applier::SyncLogApplier;

/// A refused change is sent again after this time.
const RETRY: Millis = Millis::from_secs(10);
/// A store that has not caught up for this long needs an operator.
const LATE: Millis = Millis::from_secs(60);

/// The logs of all services, and the tasks that apply them.
pub(super) struct SyncLogs {
    store: Arc<StoreAccess>,
    client: Client,
    clock: Clock,
    /// Gets the end of each drain.
    outbox: mpsc::Sender<Message>,
    pub(super) replicas: BTreeMap<SyncTarget, Replica>,
    /// By service, where a rollback applies its log. An edit of the policy waits for that rollback.
    targets: BTreeMap<String, SyncTarget>,
    /// By service, the drain that is running, or ran last.
    drains: BTreeMap<String, Drain>,
}

/// A rollback that applies the sync log.
struct Drain {
    decision_id: DecisionId,
    applier: SyncLogApplier,
    /// The event of its end, once it has ended.
    ended: Option<Event>,
}

/// A store that follows a log.
pub(super) struct Replica {
    /// It has every change from before this time.
    synced: Option<Moment>,
    created: Moment,
    pub(super) round: Option<Round>,
}

/// Applies the log up to where it ended at the start.
pub(super) struct Round {
    pub(super) applier: SyncLogApplier,
    until: u64,
    started: Moment,
}

impl SyncLogs {
    pub(super) const fn new(
        store: Arc<StoreAccess>,
        client: Client,
        clock: Clock,
        outbox: mpsc::Sender<Message>,
    ) -> Self {
        Self {
            store,
            client,
            clock,
            outbox,
            replicas: BTreeMap::new(),
            targets: BTreeMap::new(),
            drains: BTreeMap::new(),
        }
    }

    /// Starts a round for each store that is due and behind, and stops those of the others.
    pub(super) async fn replicate(&mut self, policy: &Policy, fleet: &Fleet) {
        let mut known = std::mem::take(&mut self.replicas);
        let mut slowest = BTreeMap::new();
        for target in policy.sync_targets() {
            let log = target.clone();
            let ends = self.store.read_async(move |store| {
                Ok((
                    store.cursor(&log.service, log.version.as_deref())?,
                    store.log_top(&log.service)?,
                ))
            });
            let ends = ends.await.ok();
            let least = slowest.entry(target.service.clone()).or_insert(u64::MAX);
            *least = ends.map_or(0, |(cursor, _)| cursor).min(*least);
            if is_due(&target, fleet) {
                let new = Replica {
                    synced: None,
                    created: self.clock.now(),
                    round: None,
                };
                let mut replica = known.remove(&target).unwrap_or(new);
                if let Some((cursor, top)) = ends {
                    self.catch_up(&mut replica, &target, cursor, top);
                }
                self.replicas.insert(target, replica);
            }
        }
        for round in known.into_values().filter_map(|it| it.round) {
            round.applier.stop().await;
        }
        for (service, seq) in slowest {
            self.forget_changes(service, seq).await;
        }
    }

    /// The stores that do not keep up with their logs.
    pub(super) fn late(&self) -> Vec<SyncTarget> {
        let late = self
            .replicas
            .iter()
            .filter(|(_, it)| self.clock.now().since(it.synced.unwrap_or(it.created)) >= LATE);
        late.map(|(target, _)| target.clone()).collect()
    }

    /// Whether the store of a service's spare slot lacks changes from before this time.
    pub(super) fn lacks_changes(&self, service: &str, before: Moment) -> bool {
        let mut replicas = self.replicas.iter();
        replicas.any(|(target, it)| {
            target.service == service && !target.is_stable && it.synced < Some(before)
        })
    }

    /// Sets where the rollback of a service's release applies its log.
    pub(super) fn set_target(&mut self, target: SyncTarget) {
        self.targets.insert(target.service.clone(), target);
    }

    /// Applies the log of a rollback up to `freeze_seq`, unless that runs already.
    pub(super) async fn start_drain(
        &mut self,
        service: &str,
        decision_id: DecisionId,
        freeze_seq: u64,
    ) {
        let is_started = self
            .drains
            .get(service)
            .is_some_and(|it| it.decision_id == decision_id);
        let Some(target) = self.targets.get(service).filter(|_| !is_started).cloned() else {
            return;
        };
        self.stop_drain(service).await;
        info!(%service, until = freeze_seq, "applying the sync log");
        let (outbox, name) = (self.outbox.clone(), service.to_owned());
        let on_end = async move |result: Result<u64, String>| {
            let message = Message::Drained(name, decision_id, result.ok());
            drop(outbox.send(message).await);
        };
        let applier = SyncLogApplier::start(target, freeze_seq, &self.client, &self.store, on_end);
        self.drains.insert(
            service.to_owned(),
            Drain {
                decision_id,
                applier,
                ended: None,
            },
        );
    }

    /// Remembers the end of a drain until what follows from it is stored.
    pub(super) fn note_end(&mut self, service: &str, decision_id: DecisionId, event: &Event) {
        let drain = self.drains.get_mut(service);
        if let Some(drain) = drain.filter(|it| it.decision_id == decision_id) {
            drain.ended = Some(event.clone());
        }
    }

    pub(super) fn end_of_drain(&self, service: &str) -> Option<Event> {
        self.drains.get(service)?.ended.clone()
    }

    /// Stops a drain, and waits until no entry is in flight.
    pub(super) async fn stop_drain(&mut self, service: &str) {
        if let Some(drain) = self.drains.remove(service) {
            drain.applier.stop().await;
        }
    }

    /// Stops the drains of the releases that the policy does not have any more.
    pub(super) async fn retain_drains(&mut self, fleet: &Fleet) {
        let removed = self
            .drains
            .extract_if(.., |service, _| fleet.member(service).is_none());
        for (service, drain) in Vec::from_iter(removed) {
            info!(%service, "the rollout was removed from the policy");
            drain.applier.stop().await;
        }
    }

    /// Stops every drain and round. They continue from the store.
    pub(super) async fn stop(&mut self) {
        self.replicas.clear();
        for drain in std::mem::take(&mut self.drains).into_values() {
            drain.applier.stop().await;
        }
    }

    /// Ends the one-way log of a release before another one begins: its versions may be others.
    pub(super) async fn end_release(&mut self, service: &str) {
        self.stop_drain(service).await;
        self.targets.remove(service);
        let mut targets = self.replicas.keys();
        if targets.any(|it| it.service == service && it.version.is_some()) {
            return;
        }
        self.replicas.retain(|it, _| it.service != service);
        let name = service.to_owned();
        if let Ok(Backlog { waiting, .. }) =
            self.store.read_async(move |it| it.backlog(&name)).await
            && waiting > 0
        {
            warn!(%service, waiting, "new release started: the previous release's sync log is no longer applied");
        }
    }

    /// Gives up what waits in a log, as an operator has commanded.
    pub(super) async fn discard(&self, service: &str) {
        let Some(SyncTarget {
            service: name,
            version,
            ..
        }) = self.targets.get(service).cloned()
        else {
            return;
        };
        let discarded = self.store.write_async(move |store| {
            store.advance(&name, version.as_deref(), store.log_top(&name)?)
        });
        if let Err(error) = discarded.await {
            warn!(%service, %error, "cannot discard the sync log: its writes will still be applied");
        }
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn is_applying(&self) -> bool {
        let rounds = self.replicas.values().flat_map(|it| &it.round);
        let drains = self.drains.values().map(|it| &it.applier);
        rounds
            .map(|it| &it.applier)
            .chain(drains)
            .any(SyncLogApplier::is_running)
    }

    fn catch_up(&self, replica: &mut Replica, target: &SyncTarget, cursor: u64, top: u64) {
        let now = self.clock.now();
        match &replica.round {
            Some(round) if cursor >= round.until => replica.synced = Some(round.started),
            Some(round) if round.applier.is_running() || now.since(round.started) < RETRY => return,
            _ => {}
        }
        if cursor >= top {
            replica.synced = Some(now);
            replica.round = None;
        } else {
            let applier =
                SyncLogApplier::start(target.clone(), top, &self.client, &self.store, async |_| {});
            replica.round = Some(Round {
                applier,
                until: top,
                started: now,
            });
        }
    }

    /// Lets the store delete the changes up to `seq`, which every version has. The next tick repeats a failed attempt.
    async fn forget_changes(&self, service: String, seq: u64) {
        let name = service.clone();
        let applied = self
            .store
            .read_async(move |store| store.log_applied(&name))
            .await;
        if applied.is_ok_and(|applied| applied < seq) {
            drop(
                self.store
                    .write_async(move |store| store.applied(&service, seq))
                    .await,
            );
        }
    }
}

fn is_due(target: &SyncTarget, fleet: &Fleet) -> bool {
    match fleet
        .member(&target.service)
        .map(|it| it.release.phase.owner())
    {
        _ if !target.is_stable => true,
        None => target.version.is_some(),
        Some(WriteOwner::Candidate) => target.is_continuous,
        // The rollback drains the log itself.
        Some(WriteOwner::None) => false,
        Some(WriteOwner::Stable) => true,
    }
}
