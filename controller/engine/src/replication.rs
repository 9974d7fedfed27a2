//! Applies sync logs outside a rollback: in both directions, between releases, and what arrives after a switch.

use std::collections::BTreeMap;

use ombre_language::policy::SyncTarget;
use ombre_release::duration::{Millis, Moment};
use ombre_release::machine::WriteOwner;

use super::Engine;
use super::sync_log_applier::SyncLogApplier;

/// A refused change is sent again after this time.
const RETRY: Millis = Millis::from_secs(10);
/// A store that has not caught up for this long needs an operator.
const LATE: Millis = Millis::from_secs(60);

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

impl Engine {
    /// Starts a round for each store that is due and behind, and stops those of the others.
    pub(super) async fn replicate(&mut self) {
        let Some(compiled) = self.compiled() else {
            return;
        };
        let mut known = std::mem::take(&mut self.replicas);
        let mut slowest = BTreeMap::new();
        for target in compiled.policy.sync_targets() {
            let log = target.clone();
            let ends = self.read_store(move |store| {
                Ok((
                    store.cursor(&log.service, log.version.as_deref())?,
                    store.log_top(&log.service)?,
                ))
            });
            let ends = ends.await.ok();
            let least = slowest.entry(target.service.clone()).or_insert(u64::MAX);
            *least = ends.map_or(0, |(cursor, _)| cursor).min(*least);
            if self.is_due(&target) {
                let new = Replica {
                    synced: None,
                    created: self.now(),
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
        let late = self
            .replicas
            .iter()
            .filter(|(_, it)| self.now().since(it.synced.unwrap_or(it.created)) >= LATE);
        *self.handle.late_stores.write() = late.map(|(target, _)| target.clone()).collect();
    }

    /// Whether the store of a service's spare slot lacks changes from before this time.
    pub(super) fn lacks_changes(&self, service: &str, before: Moment) -> bool {
        let mut replicas = self.replicas.iter();
        replicas.any(|(target, it)| {
            target.service == service && !target.is_stable && it.synced < Some(before)
        })
    }

    fn is_due(&self, target: &SyncTarget) -> bool {
        match self.release(&target.service).map(|it| it.phase.owner()) {
            _ if !target.is_stable => true,
            None => target.version.is_some(),
            Some(WriteOwner::Candidate) => target.is_continuous,
            // The rollback drains the log itself.
            Some(WriteOwner::None) => false,
            Some(WriteOwner::Stable) => true,
        }
    }

    fn catch_up(&self, replica: &mut Replica, target: &SyncTarget, cursor: u64, top: u64) {
        let now = self.now();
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
        let applied = self.read_store(move |store| store.log_applied(&name)).await;
        if applied.is_ok_and(|applied| applied < seq) {
            drop(
                self.write_store(move |store| store.applied(&service, seq))
                    .await,
            );
        }
    }
}
