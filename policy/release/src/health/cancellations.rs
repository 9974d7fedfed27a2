//! Tells clients that have changed their mind from those that a version has kept waiting.

use ombre_plan::outcomes::{Ending, Latency};

/// A client that leaves sooner was not kept waiting by any version.
const MIN_PATIENCE_US: u64 = 100_000;
/// Of the last 32 requests. With more, the version no longer completes its usual part, and may hang.
const MAX_CANCELLED: u32 = 20;

/// One bit for each of the last requests: whether its client left within the version's usual latency.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cancellations(u32);

impl Cancellations {
    /// Notes a request, and returns whether it was cancelled through no fault of its version.
    pub(super) fn excuse(&mut self, ending: Ending, latency: Latency, usual_us: u64) -> bool {
        let waited = latency.range(u64::MAX);
        if ending.is_unfinished() && waited.end <= MIN_PATIENCE_US {
            return true;
        }
        let is_early = ending.is_unfinished() && waited.start <= usual_us;
        self.0 = self.0 << 1 | u32::from(is_early);
        is_early && self.0.count_ones() <= MAX_CANCELLED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancellation_is_excused_while_others_complete() {
        for (name, waited_ms, completed_between, is_excused) in [
            ("type-ahead", 200, 2, true),
            ("longer than usual", 900, 2, false),
            ("nothing completes", 200, 0, false),
            ("at once", 20, 0, true),
        ] {
            let mut cancellations = Cancellations::default();
            let mut note = |ending| {
                cancellations.excuse(ending, Latency::new(waited_ms * 1000, u64::MAX), 300_000)
            };
            for _ in 0..30 {
                note(Ending::Abandoned);
                (0..completed_between).for_each(|_| assert!(!note(Ending::Ok)));
            }
            assert_eq!(note(Ending::Abandoned), is_excused, "{name}");
        }
    }
}
