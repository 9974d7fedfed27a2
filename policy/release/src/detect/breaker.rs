//! A circuit breaker for each Envoy cluster. It stops no request, but it decides whether a release may move
//! traffic to the cluster: when open, no; when half open, only as much as shows whether the cluster recovered.
//!
//! Envoy's outlier detection ejects hosts faster, and a second mechanism would fight it. A breaker remembers that a
//! version failed, even when it no longer has traffic to compare. Breakers are not stored, so they close at a
//! restart.

mod set;

use schemars::JsonSchema;
use serde::Serialize;

use crate::duration::{Millis, Moment};
use crate::history::History;
use crate::jitter::Jitter;
use crate::ppm::Ppm;
use crate::samples::Sum;
pub use set::{BreakerChange, BreakerSet, ClusterChange, Refreshed};

/// The time over which the failure rate is taken.
const WINDOW: Millis = Millis::from_secs(10);
/// The failure rate that opens a breaker.
const FAILING: Ppm = Ppm::new(500_000);
/// The least number of requests for that rate.
const MIN_REQUESTS: u64 = 20;
/// A cluster that serves fails at most one of so many requests.
const FEW: u64 = 10;
/// This many successful requests close a half-open breaker.
const PROBES: u64 = 10;
/// The longest time half open.
const LONGEST_HALF_OPEN: Millis = Millis::from_secs(30);
/// The first time open. It doubles each time the breaker opens again without having closed.
const FIRST_OPEN: Millis = Millis::from_secs(5);
/// The longest time open.
const LONGEST_OPEN: Millis = Millis::from_secs(300);

/// The state of a cluster's breaker, for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, serde::Deserialize, JsonSchema)]
pub struct CircuitState {
    /// The Envoy cluster.
    pub cluster_name: String,
    /// The failure rate of its last ten seconds, in parts per million.
    pub failure_rate: Ppm,
    /// Whether the breaker is half open.
    pub in_half_open: bool,
}

/// Whether traffic may be moved to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, serde::Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Circuit {
    /// It may.
    #[default]
    Closed,
    /// Only as much as shows whether the cluster recovered.
    HalfOpen,
    /// It may not.
    Open,
}

/// The breaker of one cluster. A new one is closed.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Breaker {
    failure_rate: Ppm,
    phase: BreakerPhase,
    /// How many times it opened without closing.
    opened: usize,
    /// When it last closed. The failures that opened it are over then, and must not open it again.
    closed_at: Moment,
}

#[derive(Debug, Clone, Default, PartialEq)]
enum BreakerPhase {
    #[default]
    Closed,
    Open {
        until: Moment,
        /// The requests since the last tick with many failures.
        served: u64,
    },
    HalfOpen {
        until: Moment,
        succeeded: u64,
    },
}

impl Circuit {
    /// This circuit, as far as another breaker confirms it.
    pub(crate) const fn confirmed_by(self, other: Self) -> Self {
        match (self, other) {
            (Self::Closed, _) | (_, Self::Closed) => Self::Closed,
            (Self::Open, Self::Open) => Self::Open,
            _ => Self::HalfOpen,
        }
    }
}

impl Breaker {
    /// Takes the tick that ends `now`, which the history already has.
    pub(crate) fn follow(&mut self, history: &History, now: Moment, jitter: Jitter) {
        let window = history.last(now, WINDOW);
        self.tick(now, jitter);
        self.probe(&window.newest(1).sum(), now, jitter);
        self.observe(&window.after(self.closed_at).sum(), now, jitter);
    }

    /// Takes the counts of the window that ends `now`. Opens a closed breaker if its failure rate is too high.
    pub fn observe(&mut self, window: &Sum, now: Moment, jitter: Jitter) {
        self.failure_rate = Ppm::of(window.errors, window.requests);
        let failing = window.requests >= MIN_REQUESTS && self.failure_rate >= FAILING;
        if failing && self.phase == BreakerPhase::Closed {
            self.open(now, jitter);
        }
    }

    /// Lets time pass. An open breaker becomes half open. One that was half open for its longest time closes if
    /// any request succeeded, and opens again if there was none.
    pub fn tick(&mut self, now: Moment, jitter: Jitter) {
        match self.phase {
            BreakerPhase::Open { until, .. } if now >= until => self.half_open(now),
            BreakerPhase::HalfOpen { until, succeeded } if now >= until => {
                if succeeded > 0 {
                    self.close(now);
                } else {
                    self.reopen(now, jitter);
                }
            }
            _ => {}
        }
    }

    /// Takes the requests of one tick as probes of a half-open breaker. It opens if their failure rate is too
    /// high, and closes when enough requests have succeeded. An open one need not wait for its time when its cluster gets
    /// requests anyway and answers them.
    pub fn probe(&mut self, tick: &Sum, now: Moment, jitter: Jitter) {
        if let BreakerPhase::Open { served, .. } = &mut self.phase {
            *served = served.saturating_add(tick.requests);
            if tick.errors.saturating_mul(FEW) > tick.requests {
                *served = 0;
            } else if *served >= MIN_REQUESTS {
                return self.half_open(now);
            }
        }
        let BreakerPhase::HalfOpen { succeeded, .. } = &mut self.phase else {
            return;
        };
        if tick.requests == 0 {
            return;
        }
        *succeeded = succeeded.saturating_add(tick.requests);
        if Ppm::of(tick.errors, tick.requests) >= FAILING {
            self.open(now, jitter);
        } else if *succeeded >= PROBES {
            self.close(now);
        }
    }

    /// Whether traffic may be moved to the cluster.
    #[must_use]
    pub const fn circuit(&self) -> Circuit {
        match self.phase {
            BreakerPhase::Closed => Circuit::Closed,
            BreakerPhase::HalfOpen { .. } => Circuit::HalfOpen,
            BreakerPhase::Open { .. } => Circuit::Open,
        }
    }

    /// The state for display, with the name of the cluster.
    #[must_use]
    pub fn state(&self, cluster_name: &str) -> CircuitState {
        CircuitState {
            cluster_name: cluster_name.to_owned(),
            failure_rate: self.failure_rate,
            in_half_open: self.circuit() == Circuit::HalfOpen,
        }
    }

    fn open(&mut self, now: Moment, jitter: Jitter) {
        self.opened = self.opened.saturating_add(1);
        self.reopen(now, jitter);
    }

    /// Opens for half to all of the time that the backoff allows, without raising the backoff.
    fn reopen(&mut self, now: Moment, jitter: Jitter) {
        let doubled = FIRST_OPEN.doubled(self.opened.saturating_sub(1));
        let backoff = doubled.min(LONGEST_OPEN);
        let backoff = backoff.get() as f64 * (1.0 - jitter.get() / 2.0);
        self.phase = BreakerPhase::Open {
            until: now.after(Millis::new(backoff as u64).max(FIRST_OPEN)),
            served: 0,
        };
    }

    fn half_open(&mut self, now: Moment) {
        self.phase = BreakerPhase::HalfOpen {
            until: now.after(LONGEST_HALF_OPEN),
            succeeded: 0,
        };
    }

    fn close(&mut self, now: Moment) {
        *self = Self {
            closed_at: now,
            ..Self::default()
        };
    }
}

#[cfg(test)]
mod tests;
