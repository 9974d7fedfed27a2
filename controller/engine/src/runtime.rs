//! What the loop knows of one release beside what is stored. A restart begins it anew.

use ombre_evidence::samples::ReleaseCounters;
use ombre_language::policy::SyncTarget;
use ombre_plan::document::Revision;
use ombre_release::breaker::Circuit;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Attempt, Member, Samples};
use ombre_release::machine::{DecisionId, Event};
use ombre_release::samples::Ending;
use ombre_status::LastMove;
use ombre_store::NewEntry;

use super::release_metrics::ReleaseMetrics;
use super::sync_log_applier::SyncLogApplier;

/// Filters report only the requests that an open breaker has diverted, not that it has closed.
const OPEN_WITHOUT_NEWS: Millis = Millis::from_secs(3);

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
    /// Where a rollback applies the sync log.
    pub(super) sync_target: Option<SyncTarget>,
    /// The drain that is running, or ran last.
    pub(super) drain: Option<Drain>,
    /// When an override last held its promotion.
    pub(super) overridden: Moment,
    /// When a filter last reported that its local breaker is open.
    pub(super) short_circuited: Option<Moment>,
    /// What it did last.
    pub(super) last_move: LastMove,
    /// Counted since the start.
    pub(super) metrics: ReleaseMetrics,
}

/// A rollback that applies the sync log.
pub(super) struct Drain {
    pub(super) decision_id: DecisionId,
    pub(super) applier: SyncLogApplier,
    /// The event of its end, once it has ended.
    pub(super) ended: Option<Event>,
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

    pub(super) fn note_short_circuits(&mut self, service: &str, samples: &Samples, now: Moment) {
        let mut rows = samples
            .outcomes
            .get(service)
            .into_iter()
            .flat_map(|both| &both.candidate);
        if rows.any(|row| row.count(|ending| ending == Ending::ShortCircuited) > 0) {
            self.short_circuited = Some(now);
        }
    }

    /// Open if that of any Envoy is.
    pub(super) fn local_breaker(&self, member: &Member, now: Moment) -> Option<Circuit> {
        let shown = OPEN_WITHOUT_NEWS.max(member.spec.settings.evidence.interval);
        let is_open = self
            .short_circuited
            .is_some_and(|at| now.since(at) <= shown);
        member.spec.rules.has_local_breaker.then_some(if is_open {
            Circuit::Open
        } else {
            Circuit::Closed
        })
    }

    /// Stops applying the sync log, and waits until no entry is in flight.
    pub(super) async fn stop_applier(&mut self) {
        if let Some(drain) = self.drain.take() {
            drain.applier.stop().await;
        }
    }
}
