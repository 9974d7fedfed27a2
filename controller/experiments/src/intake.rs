//! A bounded queue in front of the store. What arrives during one commit goes into the next, so that the number of
//! commits does not grow with the load.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ombre_plan::experiments::{ObservationReport, Observations};
use ombre_runtime::clock::wall;
use ombre_runtime::store::access::{StoreAccess, StoreUnavailable};
use ombre_store::{Delivery, ExperimentStore, StoredStratum};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::backlog::Backlog;
use super::storage::Storage;

/// The most rows that wait: about a second of work.
const CAPACITY: usize = 100_000;
/// The pause between two commits, which leaves the disk to releases.
const PAUSE: Duration = Duration::from_millis(20);
/// With PostgreSQL, reports are held only after this long. A shorter failure may be a failover, during which filters must
/// keep them for the next leader.
const FAILOVER: Duration = Duration::from_secs(5);

/// The positions of a delivery's events that were known, or why it is not stored.
type Stored = Result<Vec<usize>, StoreUnavailable>;

/// The way into the store.
pub struct Intake {
    storage: Arc<Storage>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    deliveries: Vec<Delivery>,
    answers: Vec<oneshot::Sender<Stored>>,
    rows: usize,
    has_writer: bool,
    backlog: Backlog,
    /// Since when no commit has succeeded.
    failing_since: Option<Instant>,
}

impl Intake {
    pub(super) fn new(storage: Arc<Storage>) -> Self {
        let queue = Mutex::default();
        Self { storage, queue }
    }

    /// Returns when the delivery is durable.
    pub async fn store(self: &Arc<Self>, delivery: Delivery) -> Stored {
        let (answer, stored) = oneshot::channel();
        self.enqueue(delivery, answer);
        let full = || {
            StoreUnavailable(
                "too many writes are queued for the experiment store; try again".to_owned(),
            )
        };
        stored.await.unwrap_or_else(|_| Err(full()))
    }

    /// Stores a report. During an outage of this store alone, the leader holds it in memory instead.
    pub async fn report(
        self: &Arc<Self>,
        report: ObservationReport,
        releases: &StoreAccess,
    ) -> Result<(), StoreUnavailable> {
        let failing_since = self.queue.lock().failing_since;
        let is_outage =
            failing_since.is_some_and(|since| !releases.is_shared() || since.elapsed() > FAILOVER);
        if is_outage && releases.leads() {
            self.queue.lock().backlog.hold(report, wall());
            return Ok(());
        }
        self.store(Delivery::Report(report)).await.map(drop)
    }

    /// Stores observations that nobody repeats, without waiting. If that fails, they count as lost.
    pub fn store_later(self: &Arc<Self>, observed: Observations) {
        let this = Arc::clone(self);
        tokio::spawn(async move {
            if this
                .store(Delivery::Observed(vec![observed.clone()]))
                .await
                .is_err()
            {
                this.queue.lock().backlog.lose(&observed);
            }
        });
    }

    /// The health of a run in the reports that are held.
    pub(super) fn held_health(&self, run: u64) -> Vec<StoredStratum> {
        self.queue.lock().backlog.health(run)
    }

    /// Keeps the store's health current without traffic, and stores the backlog when an outage ends.
    pub(super) async fn probe(self: &Arc<Self>) {
        let is_behind = {
            let queue = self.queue.lock();
            queue.failing_since.is_some() || !queue.backlog.is_empty()
        };
        // `Storage::problem` has the errors.
        if is_behind {
            let _ = self.store(Delivery::Observed(Vec::new())).await;
        } else {
            let storage = Arc::clone(&self.storage);
            let _ = spawn_blocking(move || storage.with(ExperimentStore::check)).await;
        }
    }

    /// Drops both if there is no room.
    fn enqueue(self: &Arc<Self>, delivery: Delivery, answer: oneshot::Sender<Stored>) {
        let mut queue = self.queue.lock();
        if queue.rows >= CAPACITY {
            return;
        }
        queue.rows += delivery.size();
        queue.deliveries.push(delivery);
        queue.answers.push(answer);
        if !std::mem::replace(&mut queue.has_writer, true) {
            let this = Arc::clone(self);
            spawn_blocking(move || while this.commit() {});
        }
    }

    /// Stores what waits. Returns whether there was any.
    fn commit(&self) -> bool {
        let mut queue = self.queue.lock();
        let (deliveries, answers) = (
            std::mem::take(&mut queue.deliveries),
            std::mem::take(&mut queue.answers),
        );
        (queue.rows, queue.has_writer) = (0, !deliveries.is_empty());
        drop(queue);
        if deliveries.is_empty() {
            return false;
        }
        let mut stored = self.write(deliveries).map(Vec::into_iter);
        for answer in answers {
            let own = stored.as_mut().map(|all| all.next().unwrap_or_default());
            // A client that has left sends it again.
            let _ = answer.send(own.map_err(|error| error.clone()));
        }
        std::thread::sleep(PAUSE);
        true
    }

    /// Writes the backlog and these deliveries in one transaction.
    fn write(&self, deliveries: Vec<Delivery>) -> Result<Vec<Vec<usize>>, StoreUnavailable> {
        let mut all = self.queue.lock().backlog.take();
        let held = all.len();
        all.extend(deliveries);
        let stored = self.storage.with(|store| store.write(&all, wall()));
        let mut queue = self.queue.lock();
        if stored.is_ok() {
            queue.failing_since = None;
            queue.backlog.stored();
        } else {
            queue.failing_since.get_or_insert_with(Instant::now);
            let refused = all.split_off(held);
            queue.backlog.put_back(all, refused);
        }
        Ok(stored?.into_iter().skip(held).collect())
    }
}
