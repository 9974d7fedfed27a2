//! The wasm workers of this Envoy as the poller sees them: which ones live, and which documents they run.

use ombre_plan::decisions::Lapse;
use ombre_plan::document::{Kind, Revision};
use ombre_plan::filter_kind::FilterKind;

use crate::crashes::VmCount;
use crate::documents::{Inbox, LatestRevisions};
use crate::host::{Clock, Queues, SharedMemory};
use crate::metrics::FilterMetrics;
use crate::poller::{Workers, WorkersReport};
use crate::shared_documents;
use crate::shared_turns;
use crate::worker_registry::{self, WorkerEntry, WorkerStatus};

/// Workers publish a heartbeat every second. A slow one that is removed registers again.
const SILENT_MS: u64 = 5000;
pub(crate) const INSTANCE: &str = "ombre/instance";

/// The living workers.
#[derive(Clone, Debug, Default)]
pub struct WorkerSet {
    workers: Vec<LiveWorker>,
    /// Without them, only the registry counts the workers.
    entry: Option<EntryVms>,
}

/// The VMs of a filter entry.
#[derive(Clone, Debug)]
pub(crate) struct EntryVms {
    pub(crate) vms: VmCount,
    /// Where the requests of a crashed worker go: clusters with a space between them, or `*` for any.
    pub(crate) originals: String,
}

#[derive(Clone, Copy, Debug)]
struct LiveWorker {
    entry: WorkerEntry,
    status: WorkerStatus,
    /// When its heartbeat last changed.
    changed_ms: u64,
}

impl WorkerSet {
    /// No workers yet, and a registry for them.
    pub fn new(host: &impl SharedMemory) -> Self {
        worker_registry::prepare(host);
        Self::default()
    }

    pub(crate) fn of_entry(host: &impl SharedMemory, entry: EntryVms) -> Self {
        Self {
            entry: Some(entry),
            ..Self::new(host)
        }
    }

    /// Reads every status again, and removes workers whose heartbeat has stopped.
    fn refresh<H: SharedMemory>(&mut self, host: &H, now: u64) {
        let before = std::mem::take(&mut self.workers);
        for entry in worker_registry::entries(host) {
            let status = worker_registry::status(host, entry.id);
            let known = before.iter().find(|worker| worker.entry == entry);
            let changed_ms = match known {
                Some(worker) if worker.status.heartbeat == status.heartbeat => {
                    worker.changed_ms.min(now)
                }
                _ => now,
            };
            if now.saturating_sub(changed_ms) > SILENT_MS {
                worker_registry::remove(host, entry.id);
            } else {
                self.workers.push(LiveWorker {
                    entry,
                    status,
                    changed_ms,
                });
            }
        }
    }

    /// Wakes every registered worker, also those that registered after the last refresh.
    fn wake<H: SharedMemory + Queues>(&self, host: &H) {
        for entry in worker_registry::entries(host) {
            if !host.wake(entry.queue) {
                worker_registry::remove(host, entry.id);
            }
        }
    }
}

impl<H: SharedMemory + Queues + Clock> Workers<H> for WorkerSet {
    const FILTER: FilterKind = FilterKind::Wasm;

    fn lapse(&mut self, host: &H) {
        shared_turns::write_lapse(host, Some(&Lapse::default()));
    }

    /// Shared memory keeps it for pollers of later configurations.
    fn instance(&self, host: &H, drawn: u64) -> u64 {
        let (known, _) = host.read(INSTANCE);
        let known = known.and_then(|known| known.try_into().ok());
        known.map(u64::from_le_bytes).unwrap_or_else(|| {
            host.write(INSTANCE, &drawn.to_le_bytes(), None);
            drawn
        })
    }

    fn delivered(&self, host: &H) -> LatestRevisions {
        host.latest()
    }

    fn inherited_policy(&self, host: &H) -> Option<Vec<u8>> {
        host.sealed(Kind::Policy)
    }

    fn deliver(
        &mut self,
        host: &H,
        _: &FilterMetrics,
        kind: Kind,
        revision: Revision,
        sealed: Vec<u8>,
    ) {
        shared_documents::write(host, kind, revision, &sealed);
        self.wake(host);
    }

    fn crashed(&self) -> Option<String> {
        let EntryVms { vms, originals, .. } = self.entry.as_ref()?;
        (vms.crashed > 0).then(|| format!("{} {originals}", vms.crashed))
    }

    fn report(&mut self, host: &H) -> WorkersReport {
        self.refresh(host, host.now_ms());
        let count = self.entry.as_mut().map_or(self.workers.len(), |entry| {
            entry.vms.refresh(host);
            // The VM of Envoy's main thread serves no requests.
            entry.vms.running.saturating_sub(1)
        });
        let all = || self.workers.iter().map(|worker| worker.status);
        WorkersReport {
            count,
            applied: LatestRevisions {
                policy: all().map(|it| it.policy).min().unwrap_or_default(),
                decisions: all().map(|it| it.decisions).min().unwrap_or_default(),
            },
            rejected: all().map(|it| it.rejected).fold(0, u64::saturating_add),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[test]
    fn worker_without_heartbeat_is_removed() {
        let fake = FakeHost::default();
        worker_registry::prepare(&fake);
        let dead = worker_registry::register(&fake).expect("registered");
        let alive = worker_registry::register(&fake).expect("registered");
        let mut workers = WorkerSet::default();
        for second in 0..=7 {
            worker_registry::publish(
                &fake,
                alive.id,
                WorkerStatus {
                    heartbeat: second + 1,
                    ..WorkerStatus::default()
                },
            );
            workers.refresh(&fake, second * 1000);
            assert_eq!(
                workers.workers.len(),
                if second <= 5 { 2 } else { 1 },
                "second {second}"
            );
        }
        assert_eq!(worker_registry::entries(&fake), [alive]);
        workers.wake(&fake);
        assert_eq!(*fake.woken.borrow(), [alive.queue]);
        assert_ne!(dead.queue, alive.queue);
    }

    #[test]
    fn applied_is_the_oldest_revision_of_all_workers() {
        let fake = FakeHost::default();
        worker_registry::prepare(&fake);
        let mut workers = WorkerSet::default();
        assert_eq!(
            workers.report(&fake),
            WorkersReport::default(),
            "no workers"
        );
        for (policy, decisions) in [(7, 9), (8, 5)] {
            let entry = worker_registry::register(&fake).expect("registered");
            let (policy, decisions) = (Revision::new(policy), Revision::new(decisions));
            worker_registry::publish(
                &fake,
                entry.id,
                WorkerStatus {
                    policy,
                    decisions,
                    heartbeat: 1,
                    rejected: 1,
                },
            );
        }
        let report = workers.report(&fake);
        let LatestRevisions { policy, decisions } = report.applied;
        assert_eq!((policy.get(), decisions.get(), report.rejected), (7, 5, 2));
    }
}
