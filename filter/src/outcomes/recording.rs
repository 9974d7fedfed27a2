//! What the decision of a request needs of its thread's recorder.

use ombre_plan::monitoring::FlowId;
use ombre_plan::protection::{Passage, Protection};

/// The state that the requests of a thread share. The module locks it for each call, because Envoy runs the response
/// callbacks of a refused request during its decision.
pub trait ThreadState {
    /// Whether the controller sends this Envoy its clusters.
    fn has_xds(&self) -> bool;

    /// As [`Recorder::admit`](super::Recorder::admit).
    fn admit(&mut self, protection: &Protection, allowed: Passage) -> Option<Passage>;

    /// As [`Census::count`](ombre_plan::monitoring::Census::count).
    fn count(&mut self, flow: FlowId<'_>) -> bool;

    /// As [`Client::now_ms`](ombre_plan::targeting::Client::now_ms).
    fn now_ms(&self) -> Option<u64>;
}

/// The state of a wasm VM, which needs no lock.
#[cfg(any(test, target_arch = "wasm32"))]
pub(crate) struct Recording<'r, C> {
    pub(crate) has_xds: bool,
    pub(crate) clock: &'r C,
    pub(crate) recorder: &'r mut super::Recorder,
}

#[cfg(any(test, target_arch = "wasm32"))]
impl<C: crate::host::Clock> ThreadState for Recording<'_, C> {
    fn has_xds(&self) -> bool {
        self.has_xds
    }

    fn admit(&mut self, protection: &Protection, allowed: Passage) -> Option<Passage> {
        self.recorder.admit(self.clock, protection, allowed)
    }

    fn count(&mut self, flow: FlowId<'_>) -> bool {
        self.recorder.census.count(flow)
    }

    fn now_ms(&self) -> Option<u64> {
        Some(self.clock.now_ms())
    }
}
