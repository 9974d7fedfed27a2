//! Whether home has been idle, and how far it has recovered from that. Times are milliseconds.

use super::scenario::ColdStart;

/// Home is idle after this time without a user.
const IDLE: u64 = 15_000;

pub struct Warmth {
    cold_start: Option<ColdStart>,
    last_request: u64,
    /// When its users came back.
    woken: Option<u64>,
    /// Its requests since it was first idle. A connection that was replaced stays usable.
    reconnected: u64,
}

impl Warmth {
    pub const fn new(cold_start: Option<ColdStart>, now: u64) -> Self {
        Self {
            cold_start,
            last_request: now,
            woken: None,
            reconnected: 0,
        }
    }

    /// What a request would meet now.
    pub fn state(&self, now: u64) -> Option<ColdStart> {
        let awake = if self.is_idle(now) {
            0
        } else {
            now - self.woken?
        };
        self.cold_start.filter(|start| match start {
            ColdStart::StaleConnections(stale) => self.reconnected < *stale,
            ColdStart::EmptyCache => awake < 10_000,
            ColdStart::ScaledDown => awake < 60_000,
        })
    }

    pub fn note_request(&mut self, now: u64) {
        if self.is_idle(now) {
            self.woken = Some(now);
        }
        self.reconnected += u64::from(self.woken.is_some());
        self.last_request = now;
    }

    const fn is_idle(&self, now: u64) -> bool {
        now >= self.last_request + IDLE
    }
}
