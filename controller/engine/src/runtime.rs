//! What the loop knows of one release beside what is stored. A restart begins it anew.

use ombre_evidence::samples::ReleaseCounters;
use ombre_plan::document::Revision;
use ombre_release::breaker::Circuit;
use ombre_release::duration::{Millis, Moment};
use ombre_release::fleet::{Attempt, Member, Tick};
use ombre_release::samples::Ending;
use ombre_status::LastMove;
use ombre_store::NewEntry;

use super::release_metrics::ReleaseMetrics;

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
    /// When an override last held its promotion.
    pub(super) overridden: Moment,
    /// When a filter last reported that its local breaker is open.
    pub(super) short_circuited: Option<Moment>,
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

    pub(super) fn note_short_circuits(&mut self, service: &str, samples: &Tick, now: Moment) {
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
}
