//! The worker of a VM: runs the active policy, and applies newer documents from shared memory when its
//! queue wakes it. A slow tick covers lost wake-ups. Over xDS the worker gets its documents as plugin
//! configuration instead. All root contexts of a VM share this one worker.

use std::time::Duration;

use ombre_plan::active::ApplyError;
use ombre_plan::document::{DocumentError, Kind, Revision, open};
use ombre_plan::expiry::LeasedShare;
use ombre_plan::outcomes::{CountedRequest, Handshake, StreamOrders};
use ombre_plan::probe::Probe;
use ombre_plan::switches::Switches;

use crate::documents::{ActiveDocuments, Inbox, LatestRevisions};
use crate::entry::{Form, ResponseHeaders};
use crate::host::EnvoyHost;
use crate::metrics::FilterMetrics;
use crate::stream::{self, Flow, RequestBuffers};
use crate::worker_registry::{self, WorkerEntry, WorkerStatus};

/// Envoy first runs each new configuration in a throw-away VM, which must not register a queue. That VM
/// never ticks, so a worker registers at its first tick. Soon, because nothing wakes it before.
pub(crate) const FIRST_TICK: Duration = Duration::from_millis(20);
const TICK: Duration = Duration::from_secs(1);
/// A root that has not ticked for this long has been replaced.
const SILENT_MS: u64 = 3500;

/// A worker and its host.
#[derive(Debug)]
pub struct Worker<H> {
    pub(crate) host: H,
    pub(crate) documents: ActiveDocuments<H>,
    metrics: FilterMetrics,
    buffers: RequestBuffers,
    source: DocumentSource,
    registration: Option<Registration>,
    heartbeat: u64,
}

/// Where documents come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DocumentSource {
    /// The poller, through shared memory.
    Poller,
    /// The plugin configuration. The worker then reads no shared memory and is not registered.
    Configuration,
}

/// The worker's entry in the registry, and the root context that consumes its queue.
#[derive(Clone, Copy, Debug)]
struct Registration {
    entry: WorkerEntry,
    root: u32,
    /// When that root last ticked.
    seen_ms: u64,
}

impl<H: EnvoyHost> Worker<H> {
    /// A worker that lets every request pass until it has a policy.
    pub fn new(host: H, switches: Switches) -> Self {
        let metrics = FilterMetrics::define(&host);
        Self {
            documents: ActiveDocuments::new(host.clone(), switches),
            host,
            metrics,
            buffers: RequestBuffers::default(),
            source: DocumentSource::Poller,
            registration: None,
            heartbeat: 0,
        }
    }

    /// Applies the documents in shared memory at once, so that after a reload of the VM the first
    /// request already runs on them.
    ///
    /// # Errors
    /// When they have the format of another release. Without a policy every request would go to the default cluster, and
    /// Envoy keeps the filter before this one.
    pub fn on_configure(&mut self) -> Result<(), DocumentError> {
        self.source = DocumentSource::Poller;
        worker_registry::prepare(&self.host);
        self.apply_newer();
        if self.documents.active().policy_revision() == Revision::default()
            && let Some(sealed) = self.host.sealed(Kind::Policy)
            && let Err(error @ DocumentError::Format(_)) = open(&sealed)
        {
            return Err(error);
        }
        self.host.tick_every(FIRST_TICK);
        Ok(())
    }

    /// Runs these two documents from the next request on, whatever their revisions. If either is
    /// rejected, the active documents stay.
    ///
    /// # Errors
    /// When one of them cannot be applied.
    pub fn on_documents(&mut self, joined: &[u8]) -> Result<(), ApplyError> {
        let meter = self.metrics.on(&self.host);
        self.documents.apply_joined(joined, &meter)?;
        self.source = DocumentSource::Configuration;
        self.unregister();
        if self.documents.has_freezes() {
            self.host.tick_every(TICK);
        }
        Ok(())
    }

    /// Applies documents whose wake-up was lost, and publishes a heartbeat. `root` is the context that
    /// ticks.
    pub fn on_tick(&mut self, root: u32) {
        if self.source == DocumentSource::Configuration {
            self.documents.end_freezes();
            self.documents.follow_lapse();
            let is_frozen = self.documents.has_freezes();
            self.host
                .tick_every(if is_frozen { TICK } else { Duration::ZERO });
            return self.unregister();
        }
        self.host.tick_every(TICK);
        self.register(root);
        self.apply_newer();
        self.documents.end_freezes();
        self.heartbeat += 1;
        self.publish_status();
    }

    /// Decides the current request of its host.
    pub fn on_request_headers(&mut self) -> Flow {
        self.on_request_headers_in(&Form::Listener)
    }

    /// The same behind any listener.
    pub fn on_request_headers_in(&mut self, form: &Form) -> Flow {
        let plan = self.documents.active().snapshot();
        let nothing = stream::Protecting {
            has_xds: false,
            admit: &mut |_, _| None,
        };
        stream::decide_protected(
            (form, nothing),
            &self.host,
            plan,
            &self.metrics,
            &mut self.buffers,
        )
    }

    /// The same with the rescues, the local breakers and the census of this recorder.
    #[cfg(any(test, target_arch = "wasm32"))]
    pub(crate) fn on_protected_request(
        &mut self,
        form: &Form,
        recorder: &mut crate::outcomes::Recorder,
    ) -> Flow {
        let recording = crate::outcomes::Recording {
            has_xds: self.source == DocumentSource::Configuration,
            clock: &self.host,
            recorder,
        };
        let plan = self.documents.active().snapshot();
        stream::decide_recorded(
            (form, recording),
            &self.host,
            plan,
            &self.metrics,
            &mut self.buffers,
        )
    }

    /// Says whether the Envoy of the next requests has other names for the policy's clusters.
    #[cfg(target_arch = "wasm32")]
    pub(crate) const fn expect_other_names(&mut self, has_other_names: bool) {
        self.buffers.has_other_names = has_other_names;
    }

    /// Whether it has applied any policy.
    pub fn has_policy(&self) -> bool {
        self.documents.active().policy_revision() != Revision::default()
    }

    /// As [`RequestBuffers::take_response`].
    pub fn take_response(&mut self) -> Option<ResponseHeaders> {
        self.buffers.take_response()
    }

    /// A root has ended. If it consumed the queue, the next tick of another root registers a new one.
    pub fn on_root_end(&mut self, root: u32) {
        if let Some(registration) = self.registration.as_mut().filter(|it| it.root == root) {
            registration.seen_ms = 0;
        }
    }

    /// As [`RequestBuffers::take_handshake`].
    pub const fn take_handshake(&mut self) -> Option<Handshake> {
        self.buffers.take_handshake()
    }

    /// As [`RequestBuffers::take_counted`].
    pub const fn take_counted(&mut self) -> Option<CountedRequest> {
        self.buffers.take_counted()
    }

    /// The time between two reports of outcomes; `None` when the policy counts no service.
    pub fn report_period(&self) -> Option<Duration> {
        self.documents.active().snapshot().report_period()
    }

    /// Whether the versions of any service have a health.
    pub fn is_monitoring(&self) -> bool {
        self.documents.active().snapshot().is_monitoring()
    }

    /// What releases need of open streams.
    pub fn stream_orders(&self) -> StreamOrders {
        self.documents.active().snapshot().stream_orders()
    }

    /// The shares that expire without a controller.
    pub fn leased_shares(&self) -> Vec<LeasedShare> {
        self.documents.active().snapshot().leased_shares()
    }

    /// The slots to probe.
    pub fn probes(&self) -> &[Probe] {
        self.documents.active().snapshot().probes()
    }

    /// The poller has written a document.
    pub fn on_wake(&mut self, queue: u32) {
        self.host.drain(queue);
        if self.apply_newer() {
            self.publish_status();
        }
    }

    /// Registers once, and again when the entry or the queue's consumer is gone.
    fn register(&mut self, root: u32) {
        let now = self.host.now_ms();
        if let Some(registration) = &mut self.registration {
            if registration.root == root {
                registration.seen_ms = now;
            }
            let is_alive = now.abs_diff(registration.seen_ms) < SILENT_MS;
            if is_alive && worker_registry::entries(&self.host).contains(&registration.entry) {
                return;
            }
            self.unregister();
        }
        self.registration = worker_registry::register(&self.host).map(|entry| Registration {
            entry,
            root,
            seen_ms: now,
        });
    }

    /// Leaves the list of workers, so that no confirmation waits for this one.
    pub fn unregister(&mut self) {
        if let Some(registration) = self.registration.take() {
            worker_registry::remove(&self.host, registration.entry.id);
        }
    }

    fn publish_status(&self) {
        let LatestRevisions { policy, decisions } = self.documents.confirmed();
        let status = WorkerStatus {
            heartbeat: self.heartbeat,
            policy,
            decisions,
            rejected: self.documents.rejected(),
        };
        if let Some(registration) = self.registration {
            worker_registry::publish(&self.host, registration.entry.id, status);
        }
    }

    /// Returns whether shared memory had a document to try.
    fn apply_newer(&mut self) -> bool {
        let meter = self.metrics.on(&self.host);
        self.documents.apply_newer(&self.host, &meter)
    }
}

#[cfg(test)]
pub(crate) mod tests;
