//! One plan for all workers. A change makes a new snapshot of policy and decisions, and swaps one pointer. Workers
//! take no lock, decode nothing and free nothing.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::{ArcSwap, ArcSwapOption};
use ombre_filter::documents::{ActiveDocuments, LatestRevisions, TurnRecord};
use ombre_filter::host::Clock;
use ombre_plan::active::PlanSnapshot;
use ombre_plan::decisions::Lapse;
use ombre_plan::switches::Switches;
use ombre_plan::turns::Turns;

use crate::host::unix_us;

/// The documents of the poller, or those of one policy over xDS.
#[derive(Debug)]
pub(crate) struct SharedPlan {
    current: ArcSwap<Generation>,
    writer: Mutex<PlanWriter>,
}

/// The fail-backs that this Envoy has seen, and the state of its leases. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessTurns {
    turns: Arc<Mutex<Turns>>,
    pub(crate) lapse: Arc<ArcSwapOption<Lapse>>,
}

type Documents = ActiveDocuments<ProcessTurns>;

#[derive(Debug)]
struct Generation {
    plan: PlanSnapshot,
    confirmed: LatestRevisions,
}

#[derive(Debug)]
struct PlanWriter {
    documents: Documents,
    /// Earlier generations by which a worker may still be deciding, oldest first.
    replaced: Vec<Arc<Generation>>,
}

impl SharedPlan {
    /// No documents yet: every request passes.
    pub(crate) fn new(turns: ProcessTurns, switches: Switches) -> Self {
        let documents = ActiveDocuments::new(turns, switches);
        Self {
            current: ArcSwap::new(Generation::of(&documents)),
            writer: Mutex::new(PlanWriter {
                documents,
                replaced: Vec::new(),
            }),
        }
    }

    /// Lends the newest snapshot to a request.
    pub(crate) fn read<T>(&self, decide: impl FnOnce(&PlanSnapshot) -> T) -> T {
        decide(&self.current.load().plan)
    }

    /// Changes the documents. Every request that begins afterwards is decided by the result.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Documents) -> T) -> T {
        let mut writer = self.writer();
        let result = change(&mut writer.documents);
        let before = self.current.swap(Generation::of(&writer.documents));
        writer.replaced.push(before);
        result
    }

    /// Lets writes in again whose freeze has ended.
    pub(crate) fn end_freezes(&self) {
        if self.writer().documents.has_freezes() {
            self.change(Documents::end_freezes);
        }
    }

    /// The oldest documents that any worker decides by. A worker that was interrupted in the middle of a request holds
    /// them back: it may still let a write through that newer decisions refuse.
    pub(crate) fn applied(&self) -> LatestRevisions {
        let writer = self.writer();
        let oldest = writer.replaced.first();
        oldest.map_or_else(|| self.current.load().confirmed, |it| it.confirmed)
    }

    /// How many documents of the poller it has rejected.
    pub(crate) fn rejected(&self) -> u64 {
        self.writer().documents.rejected()
    }

    /// Also frees the generations that no worker reads any more.
    fn writer(&self) -> MutexGuard<'_, PlanWriter> {
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        // A swap gives each reader of the old pointer a reference of its own.
        writer.replaced.retain(|it| Arc::strong_count(it) > 1);
        writer
    }
}

impl Generation {
    fn of(documents: &Documents) -> Arc<Self> {
        Arc::new(Self {
            plan: documents.active().snapshot().clone(),
            confirmed: documents.confirmed(),
        })
    }
}

impl Clock for ProcessTurns {
    fn now_us(&self) -> u64 {
        unix_us()
    }
}

impl TurnRecord for ProcessTurns {
    fn update_turns(&self, mut change: impl FnMut(&mut Turns) -> bool) -> (Turns, bool) {
        let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut turns);
        (turns.clone(), result)
    }

    fn lapse(&self) -> Option<Lapse> {
        self.lapse.load().as_deref().cloned()
    }
}
