//! What the roots of one wasm VM share: a worker, and the requests in flight. There are several roots when listeners
//! configure the filter differently, and while requests of a replaced configuration last.

use std::cell::RefCell;
use std::time::Duration;

use ombre_plan::routing::BACKEND_HEADER;

use crate::config::{ConfigError, WorkerConfig, switches};
use crate::crashes::Heartbeat;
use crate::entry::{Form, PendingResponses};
use crate::host::Clock;
use crate::host::wasm::{RequestContext, WasmHost};
use crate::outcomes::{ClusterNaming, Recorder, SharedOutcomes, StreamCloser};
use crate::shared_breakers::SharedBreakers;
use crate::startup::LONGEST_WAIT;
use crate::stream::{Edited, Flow};
use crate::worker::Worker;

thread_local! {
    static VM: RefCell<Vm> = RefCell::new(Vm {
        outcomes: outcomes(),
        roots: Vec::new(),
        backend_roots: Vec::new(),
        worker: None,
        heartbeat: None,
        responses: PendingResponses::default(),
        head: Vec::new(),
        hold: Some(Hold {
            since_ms: WasmHost.now_ms(),
            requests: Vec::new(),
        }),
    });
}

/// The state of this VM.
pub(crate) struct Vm {
    pub(crate) outcomes: SharedOutcomes,
    /// The roots that decide requests, oldest first.
    roots: Vec<(u32, Form)>,
    /// Those whose routes name their cluster in [`BACKEND_HEADER`].
    backend_roots: Vec<u32>,
    worker: Option<Worker<WasmHost>>,
    /// While one of the roots is a filter entry.
    heartbeat: Option<Heartbeat>,
    responses: PendingResponses,
    /// The headers of the current response, which are read at most once.
    head: Vec<u8>,
    /// Until the first policy, or the end of the wait for it.
    hold: Option<Hold>,
}

/// The requests that wait for the first policy.
struct Hold {
    since_ms: u64,
    requests: Vec<HeldRequest>,
}

/// A paused request.
pub(crate) struct HeldRequest {
    pub(crate) root: u32,
    pub(crate) id: u32,
}

/// Calls the VM. Callbacks do not overlap, so it is never borrowed here; if it were, a skipped callback would do less harm
/// than a panic, which ends the VM.
pub(crate) fn with_vm<T>(call: impl FnOnce(&mut Vm) -> T) -> Option<T> {
    VM.with(|vm| vm.try_borrow_mut().ok().map(|mut vm| call(&mut vm)))
}

impl Vm {
    pub(crate) fn add_root(
        &mut self,
        root: u32,
        form: Form,
        config: WorkerConfig<'_>,
    ) -> Result<(), ConfigError> {
        let worker = self
            .worker
            .get_or_insert_with(|| Worker::new(WasmHost, switches()));
        match config {
            WorkerConfig::Documents(joined) => worker.on_documents(joined)?,
            WorkerConfig::Poller => worker.on_configure().map_err(ConfigError::Poll)?,
        }
        if is_entry(&form) {
            self.heartbeat
                .get_or_insert_with(|| Heartbeat::new(&WasmHost));
        }
        self.roots.push((root, form));
        self.outcomes.on_configure();
        Ok(())
    }

    /// The routes of this root name their cluster in [`BACKEND_HEADER`].
    pub(crate) fn use_backend_header(&mut self, root: u32) {
        self.backend_roots.push(root);
    }

    /// Returns the root that has to tick in its place.
    pub(crate) fn remove_root(&mut self, root: u32) -> Option<u32> {
        let at = self.roots.iter().position(|(id, _)| *id == root)?;
        let (_, form) = self.roots.remove(at);
        self.backend_roots.retain(|id| *id != root);
        let worker = self.worker.as_mut()?;
        worker.on_root_end(root);
        self.outcomes.on_configure();
        if self.roots.is_empty() {
            worker.unregister();
            self.outcomes.on_end(&WasmHost);
        }
        if self.newest(true).is_none()
            && let Some(heartbeat) = self.heartbeat.take()
        {
            heartbeat.end(&WasmHost);
        }
        self.newest(is_entry(&form))
    }

    /// Does the periodic work, unless a newer root does. Returns whether this one is to go on ticking.
    pub(crate) fn on_tick(&mut self, root: u32) -> bool {
        let is_newest = [true, false]
            .map(|it| self.newest(it))
            .contains(&Some(root));
        let Some(worker) = self.worker.as_mut().filter(|_| is_newest) else {
            return false;
        };
        worker.on_tick(root);
        if let Some(heartbeat) = &mut self.heartbeat {
            heartbeat.beat(&WasmHost);
        }
        self.outcomes.probe(&WasmHost, worker.probes());
        self.outcomes.set_leases(worker.leased_shares());
        self.outcomes.set_monitoring(worker.is_monitoring());
        let period = self.report_period();
        self.outcomes.on_tick(&WasmHost, period);
        true
    }

    /// As [`Recorder::follow_streams`].
    pub(crate) fn follow_streams(&mut self) -> Vec<Box<dyn StreamCloser>> {
        let orders = self.worker.as_ref().map(Worker::stream_orders);
        let recorder = &mut self.outcomes.recorder;
        recorder.follow_streams(&orders.unwrap_or_default(), WasmHost.now_us())
    }

    pub(crate) fn on_wake(&mut self, queue: u32) {
        if let Some(worker) = &mut self.worker {
            worker.on_wake(queue);
        }
    }

    /// The time between two reports; `None` when this VM counts nothing.
    pub(crate) fn report_period(&self) -> Option<Duration> {
        self.worker.as_ref()?.report_period()
    }

    /// Whether requests wait for the first policy.
    pub(crate) fn is_holding(&self) -> bool {
        let (Some(hold), Some(worker)) = (&self.hold, &self.worker) else {
            return false;
        };
        let waited = Duration::from_millis(WasmHost.now_ms().abs_diff(hold.since_ms));
        !worker.has_policy() && waited < LONGEST_WAIT
    }

    /// Keeps a request if it has to wait, and returns whether it has.
    pub(crate) fn hold(&mut self, request: HeldRequest) -> bool {
        let is_holding = self.is_holding();
        if let Some(hold) = self.hold.as_mut().filter(|_| is_holding) {
            hold.requests.push(request);
        }
        is_holding
    }

    /// The requests that waited, once the wait is over.
    pub(crate) fn release(&mut self) -> Vec<HeldRequest> {
        let is_over = self.worker.is_some() && !self.is_holding();
        let hold = self.hold.take_if(|_| is_over);
        hold.map_or_else(Vec::new, |hold| hold.requests)
    }

    /// Decides a request of this root.
    pub(crate) fn on_request_headers(&mut self, root: u32, id: u64) -> Flow {
        let found = self.roots.iter().rev().find(|(known, _)| *known == root);
        let (Some(worker), Some((_, form))) = (&mut self.worker, found) else {
            return Flow::Continue(Edited::Nothing);
        };
        let has_other_names = self.backend_roots.contains(&root);
        worker.expect_other_names(has_other_names);
        let flow = worker.on_protected_request(form, &mut self.outcomes.recorder);
        if let Some(counted) = worker.take_counted() {
            let naming = match has_other_names {
                true => ClusterNaming::BackendHeader,
                false => ClusterNaming::Envoy,
            };
            let recorder = &mut self.outcomes.recorder;
            recorder.on_request_with(naming, &WasmHost, id, counted);
        }
        if let Some(handshake) = worker.take_handshake() {
            self.outcomes.recorder.on_handshake(id, handshake);
        }
        if let Some(headers) = worker.take_response() {
            self.responses.keep(id, headers);
        }
        self.responses.follow_redirect(&WasmHost, id);
        flow
    }

    pub(crate) fn on_response_headers(&mut self, id: u64) {
        let recorder = &mut self.outcomes.recorder;
        recorder.on_response_head(&WasmHost, id, &mut self.head);
        recorder.keep_closer(&WasmHost, id, || Some(Box::new(RequestContext(id as u32))));
        self.responses
            .on_response_head(&WasmHost, id, &mut self.head);
        recorder.mark_rescued(&WasmHost);
        if !self.backend_roots.is_empty() {
            WasmHost.remove_response_header(BACKEND_HEADER);
        }
    }

    pub(crate) fn on_request_end(&mut self, id: u64) {
        self.outcomes.recorder.on_end(&WasmHost, id);
        self.responses.on_end(id);
        if let Some(hold) = &mut self.hold {
            hold.requests.retain(|held| u64::from(held.id) != id);
        }
    }

    /// The newest of the roots that are filter entries, or of the others.
    fn newest(&self, wants_entry: bool) -> Option<u32> {
        let mut roots = self.roots.iter().rev();
        let found = roots.find(|(_, form)| is_entry(form) == wants_entry);
        found.map(|(id, _)| *id)
    }
}

fn outcomes() -> SharedOutcomes {
    let mut outcomes = SharedOutcomes::new(&WasmHost);
    outcomes.recorder = Recorder::protecting(SharedBreakers);
    outcomes
}

fn is_entry(form: &Form) -> bool {
    *form != Form::Listener
}
