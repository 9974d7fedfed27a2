//! Notices that Envoy itself was not running. Requests that waited for it time out or look slow at any version.

/// Ticks are 50 ms apart, so a gap of this length is a stall.
const STALL_US: u64 = 2_000_000;
/// The longest time that the backlog of a stall is given to drain.
const BACKLOG_US: u64 = 5_000_000;

#[derive(Debug, Default)]
pub(super) struct StallWatch {
    last_tick_us: Option<u64>,
    recovered_us: u64,
}

impl StallWatch {
    /// Notes a tick. `None` if no regular ticks follow.
    pub(super) fn tick(&mut self, now_us: Option<u64>) {
        self.recovered_us = now_us.map_or(0, |now_us| self.recovered_us(now_us));
        self.last_tick_us = now_us;
    }

    /// Whether a request that ends now has waited for a stall or its backlog. It may end before the next tick.
    pub(super) fn has_delayed(&self, started_us: u64, now_us: u64) -> bool {
        started_us < self.recovered_us(now_us)
    }

    fn recovered_us(&self, now_us: u64) -> u64 {
        match self.last_tick_us.map(|last| now_us.saturating_sub(last)) {
            Some(gap @ STALL_US..) => now_us.saturating_add((gap / 4).min(BACKLOG_US)),
            // The clock may have been set back.
            _ => self.recovered_us.min(now_us.saturating_add(BACKLOG_US)),
        }
    }
}
