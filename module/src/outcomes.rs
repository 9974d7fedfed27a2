//! The recorders of all worker threads. Each thread locks only its own, and Envoy's main thread empties them for the
//! reporter.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ombre_filter::host::Clock;
use ombre_filter::outcomes::{Recorder, ServedHosts, ThreadState};
use ombre_plan::experiments::Observations;
use ombre_plan::monitoring::FlowId;
use ombre_plan::outcomes::{Batch, StreamOrders};
use ombre_plan::protection::{Passage, Protection, SharedState, StateStore};

static RECORDERS: Mutex<Vec<Arc<Mutex<Recorder>>>> = Mutex::new(Vec::new());
/// Without a reporter nothing is counted.
static IS_REPORTED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static OWN: Arc<Mutex<Recorder>> = {
        let recorder = Arc::new(Mutex::new(Recorder::protecting(ProcessBreakers)));
        lock(&RECORDERS).push(Arc::clone(&recorder));
        recorder
    };
}

/// The local breakers, which all threads share.
#[derive(Debug)]
struct ProcessBreakers;

impl StateStore for ProcessBreakers {
    fn update(&self, service: u64, change: &mut dyn FnMut(&mut SharedState)) {
        static STATES: Mutex<BTreeMap<u64, SharedState>> = Mutex::new(BTreeMap::new());
        change(lock(&STATES).entry(service).or_default());
    }
}

/// The recorder of this thread, during the decision of a request.
pub(crate) struct OwnRecorder<'c, C> {
    pub(crate) has_xds: bool,
    pub(crate) clock: &'c C,
}

impl<C: Clock> ThreadState for OwnRecorder<'_, C> {
    fn has_xds(&self) -> bool {
        self.has_xds
    }

    fn admit(&mut self, protection: &Protection, allowed: Passage) -> Option<Passage> {
        let mut passage = None;
        record(|recorder| passage = recorder.admit(self.clock, protection, allowed));
        passage
    }

    fn count(&mut self, flow: FlowId<'_>) -> bool {
        let mut is_followed = false;
        record(|recorder| is_followed = recorder.census.count(flow));
        is_followed
    }

    fn now_ms(&self) -> Option<u64> {
        Some(self.clock.now_ms())
    }
}

/// Starts or stops counting.
pub(crate) fn set_reported(is_reported: bool) {
    IS_REPORTED.store(is_reported, Ordering::Relaxed);
}

/// Calls the recorder of this thread, if requests are counted.
pub(crate) fn record(call: impl FnOnce(&mut Recorder)) {
    if IS_REPORTED.load(Ordering::Relaxed) {
        OWN.with(|recorder| call(&mut lock(recorder)));
    }
}

/// Takes what all threads have counted, and adds the hosts that they have seen.
pub(crate) fn collect(now_us: u64, is_ticking: bool, hosts: &mut ServedHosts) -> Batch {
    let mut sum = Batch::default();
    for recorder in lock(&RECORDERS).iter() {
        lock(recorder).heartbeat(is_ticking.then_some(now_us));
        // The lock ends before the merge, so that no request waits for that.
        let counted = lock(recorder).take(now_us);
        sum.merge(&counted);
        lock(recorder).note_open(&mut sum, now_us);
        if let Some(own) = lock(recorder).hosts.take_news() {
            hosts.merge(own);
        }
    }
    sum
}

/// As [`Recorder::follow_streams`], for all threads.
pub(crate) fn follow_streams(orders: &StreamOrders, now_us: u64) {
    for recorder in lock(&RECORDERS).iter() {
        let closed = lock(recorder).follow_streams(orders, now_us);
        closed.into_iter().for_each(|stream| stream.close());
    }
}

/// Moves what the threads have observed of experiments into `taken`, as far as there is room.
pub(crate) fn observed(taken: &mut Vec<Observations>, room: &mut usize) {
    let mut recorders = lock(&RECORDERS);
    // Another thread is the first each time, so that a backlog starves none.
    let first = recorders.len().min(1);
    recorders.rotate_left(first);
    for recorder in recorders.iter() {
        lock(recorder).observer.take(taken, room);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
