//! The filter's counters and histograms in Envoy's statistics (`wasmcustom.ombre_...`). Each root defines
//! them once, because every definition takes an id that Envoy never frees.

use ombre_plan::chain::ChainEvent;
use ombre_plan::document::Kind;
use ombre_plan::verdict::Count;

use crate::host::Counters;

/// What happens in the filter itself; for requests there is [`Count`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterEvent {
    /// A worker applied a policy.
    PolicyApplied,
    /// A worker applied decisions.
    DecisionsApplied,
    /// A worker or the poller rejected a document.
    DocumentRejected,
    /// A poll failed; the poller tries again.
    PollFailed,
    /// A request's headers could not be read: it went to the default cluster.
    HeadersUnreadable,
    /// An open local breaker sent a request to the stable version.
    ShortCircuited,
}

/// The metric ids of one root.
#[derive(Clone, Debug, Default)]
pub struct FilterMetrics {
    events: [Option<u32>; FilterEvent::ALL.len()],
    counts: [Option<u32>; Count::ALL.len()],
    chain_events: [Option<u32>; ChainEvent::NAMED.len()],
    apply_durations: [Option<u32>; 2],
}

/// Writes metrics.
#[derive(Debug)]
pub struct Meter<'a, H> {
    ids: &'a FilterMetrics,
    host: &'a H,
}

impl FilterEvent {
    const ALL: [Self; 6] = [
        Self::PolicyApplied,
        Self::DecisionsApplied,
        Self::DocumentRejected,
        Self::PollFailed,
        Self::HeadersUnreadable,
        Self::ShortCircuited,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::PolicyApplied => "policies_taken",
            Self::DecisionsApplied => "decisions_taken",
            Self::DocumentRejected => "documents_rejected",
            Self::PollFailed => "polls_failed",
            Self::HeadersUnreadable => "headers_unreadable",
            Self::ShortCircuited => "short_circuited",
        }
    }
}

impl FilterMetrics {
    /// Defines every metric, so that Envoy shows all of them from the start, as zero.
    pub fn define(host: &impl Counters) -> Self {
        let define = |name| host.define(&format!("ombre_{name}_total"));
        Self {
            events: FilterEvent::ALL.map(|event| define(event.name())),
            counts: Count::ALL.map(|count| define(count.name())),
            chain_events: std::array::from_fn(|at| define(ChainEvent::NAMED.get(at)?.1)),
            apply_durations: [Kind::Policy, Kind::Decisions].map(|kind| {
                host.define_histogram(&format!("ombre_{}_take_microseconds", kind.name()))
            }),
        }
    }

    /// These metrics in the host that defined them.
    pub const fn on<'a, H>(&'a self, host: &'a H) -> Meter<'a, H> {
        Meter { ids: self, host }
    }
}

impl<H: Counters> Meter<'_, H> {
    /// Counts an event.
    pub fn event(&self, event: FilterEvent) {
        increment(self.host, &self.ids.events, event as usize);
    }

    /// Records how long a document took to apply. In wasm the requests of the worker waited for that.
    pub fn apply_duration(&self, kind: Kind, microseconds: u64) {
        if let Some(Some(id)) = self.ids.apply_durations.get(kind as usize) {
            self.host.record(*id, microseconds);
        }
    }

    #[cold]
    pub(crate) fn chain_event(&self, event: ChainEvent) {
        if let Some(at) = ChainEvent::NAMED
            .iter()
            .position(|(named, _)| *named == event)
        {
            increment(self.host, &self.ids.chain_events, at);
        }
    }

    /// Counts what a verdict asks to count.
    pub fn count(&self, count: Count) {
        increment(self.host, &self.ids.counts, count as usize);
    }
}

fn increment(host: &impl Counters, ids: &[Option<u32>], at: usize) {
    if let Some(Some(id)) = ids.get(at) {
        host.increment(*id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[test]
    fn every_event_and_count_has_its_own_counter() {
        let fake = FakeHost::default();
        let metrics = FilterMetrics::define(&fake);
        for event in FilterEvent::ALL {
            metrics.on(&fake).event(event);
        }
        for count in Count::ALL {
            metrics.on(&fake).count(count);
        }
        for (event, _) in ChainEvent::NAMED {
            metrics.on(&fake).chain_event(*event);
        }
        for kind in [Kind::Policy, Kind::Decisions] {
            metrics.on(&fake).apply_duration(kind, 7);
        }
        for (name, value) in fake.counters.borrow().iter() {
            assert_eq!(*value, 1, "{name}");
        }
    }
}
