//! What the loop knows of one release beside what is stored. A restart begins it anew.

use ombre_plan::document::Revision;
use ombre_release::duration::Moment;
use ombre_release::fleet::Attempt;

use super::release_metrics::ReleaseMetrics;
use super::sentences::LastMove;
use super::sync_log_applier::SyncLogApplier;
use crate::evidence::samples::ReleaseCounters;
use crate::store::NewEntry;

/// The working state of one release.
#[derive(Default)]
pub(super) struct Runtime {
    /// What the store has of it.
    pub(super) stored: Option<Attempt>,
    /// The counters of both versions at the last tick.
    pub(super) counters: ReleaseCounters,
    /// The revision under which filters got its newest decision.
    pub(super) published: Option<Revision>,
    /// While writes are being frozen: the Envoys that served when the freeze began.
    pub(super) awaited: Vec<String>,
    /// Since when all of them have confirmed it.
    pub(super) confirmed: Option<Moment>,
    /// History that could not be stored with what it is about.
    pub(super) unwritten: Vec<NewEntry>,
    /// The sync log that is being applied, or was applied last.
    pub(super) applier: Option<SyncLogApplier>,
    /// What it did last.
    pub(super) last_move: LastMove,
    /// Counted since the start.
    pub(super) metrics: ReleaseMetrics,
}

impl Runtime {
    pub(super) fn new(stored: Option<Attempt>, awaited: Vec<String>, moved: Moment) -> Self {
        Self {
            stored,
            awaited,
            metrics: ReleaseMetrics {
                moved,
                ..ReleaseMetrics::default()
            },
            ..Self::default()
        }
    }

    /// Stops applying the sync log, and waits until no entry is in flight.
    pub(super) async fn stop_applier(&mut self) {
        if let Some(applier) = self.applier.take() {
            applier.stop().await;
        }
    }
}
