//! A seeded Envoy with several workers, a candidate with a fault, and a stable version with a capacity.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use xxhash_rust::xxh64::xxh64;

use super::*;
use crate::outcomes::{Ending, Fingerprint};

const START: u64 = 1_000_000 * SECOND;
const FAULT: u64 = START + 10 * SECOND;
const LATENCY: u64 = 3 * MILLISECOND;
/// Clients give up after this time, and the server still does their work.
const TIMEOUT: u64 = SECOND;

/// The chance that a request fails, by its user and the seconds since the fault began.
pub(super) type Fault = fn(u64, u64) -> f64;

#[derive(Clone, Copy, Debug)]
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) workers: u64,
    pub(super) rate: f64,
    pub(super) seconds: u64,
    /// Users below this number, of 100, have the candidate.
    pub(super) share: u64,
    /// The part of the requests that user 0 sends.
    pub(super) bot: f64,
    pub(super) candidate: Fault,
    pub(super) stable: Fault,
    /// Requests per second of the stable version, and the longest wait before it sheds load.
    pub(super) capacity: (f64, u64),
    pub(super) has_breaker: bool,
    pub(super) has_rescue: bool,
}

/// Requests since the fault began.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) failed: u64,
    pub(super) failed_reads: u64,
    pub(super) rescued: u64,
    pub(super) short_circuited: u64,
    /// Seconds since the fault began.
    pub(super) last_short_circuit: u64,
}

#[derive(Clone, Debug, Default)]
struct Store(Arc<Mutex<SharedState>>);

impl StateStore for Store {
    fn update(&self, _: u64, change: &mut dyn FnMut(&mut SharedState)) {
        change(&mut self.0.lock().unwrap());
    }
}

impl World {
    pub(super) const OUTAGE: Self = Self {
        seed: 0,
        workers: 4,
        rate: 200.0,
        seconds: 60,
        share: 50,
        bot: 0.0,
        candidate: |_, _| 1.0,
        stable: |_, _| 0.0,
        capacity: (1e5, u64::MAX),
        has_breaker: true,
        has_rescue: false,
    };

    /// The same world with other seeds and numbers of workers.
    pub(super) fn seeds(self) -> impl Iterator<Item = Self> {
        [1, 2, 4, 16]
            .into_iter()
            .zip(1..)
            .map(move |(workers, seed)| Self {
                seed,
                workers,
                ..self
            })
    }

    pub(super) fn unprotected(self) -> Seen {
        Self {
            has_breaker: false,
            has_rescue: false,
            ..self
        }
        .run()
    }

    pub(super) fn run(self) -> Seen {
        let (protection, store) = (self.protection(), Store::default());
        let mut workers = Vec::from_iter((0..self.workers).map(|_| Protector::new(store.clone())));
        let mut in_flight = BTreeMap::<_, (usize, Ended)>::new();
        let (mut seen, mut now, mut busy_until) = (Seen::default(), START, 0);
        for number in 0..(self.seconds + 10) * self.rate as u64 {
            let dice = |which: u64| {
                xxh64(&(number * 8 + which).to_le_bytes(), self.seed) as f64 / u64::MAX as f64
            };
            now += (-dice(0).ln() / self.rate * 1e6) as u64;
            for ((at, _), (worker, ended)) in in_flight.extract_if(..(now, 0), |_, _| true) {
                if ended.is_rescued {
                    workers[worker].on_rescue(&protection);
                }
                workers[worker].observe(&protection, &ended, at);
            }
            let user = if dice(1) < self.bot {
                0
            } else {
                (dice(2) * 100.0) as u64
            };
            let (worker, is_read) = ((dice(3) * self.workers as f64) as usize, dice(4) < 0.9);
            let passage = workers[worker].admit(&protection, self.allowed(user, is_read), || now);
            let second = now.saturating_sub(FAULT) / SECOND;
            let fails = |fault: Fault, which| now >= FAULT && dice(which) < fault(user, second);
            let is_rescued = passage == Passage::Rescuable && fails(self.candidate, 5);
            let (ending, latency) = match passage {
                Passage::Candidate if fails(self.candidate, 5) => (Ending::ServerError, LATENCY),
                Passage::Candidate | Passage::Rescuable if !is_rescued => (Ending::Ok, LATENCY),
                _ if fails(self.stable, 6) => (Ending::ServerError, LATENCY),
                _ => self.queue(&mut busy_until, now),
            };
            let user = Some(Fingerprint::new((user + 1) << 40));
            let ended = Ended {
                passage,
                is_rescued,
                ending,
                user,
                started: now,
                latency,
            };
            seen.add(&ended, is_read, second);
            in_flight.insert((now + latency, number), (worker, ended));
        }
        seen
    }

    fn protection(self) -> Protection {
        let rescue = Rescue {
            not_found: false,
            budget: Share::whole_percent(20),
        };
        Protection {
            service: 1,
            release: 1,
            candidate: 1,
            stable: 0,
            slow: TIMEOUT,
            has_breaker: self.has_breaker,
            rescue: self.has_rescue.then(|| (String::new(), rescue)),
        }
    }

    const fn allowed(self, user: u64, is_read: bool) -> Passage {
        if user >= self.share {
            Passage::Stable
        } else if is_read && self.has_rescue {
            Passage::Rescuable
        } else {
            Passage::Candidate
        }
    }

    fn queue(self, busy_until: &mut u64, now: u64) -> (Ending, u64) {
        let ((rate, longest), wait) = (self.capacity, busy_until.saturating_sub(now));
        if wait > longest {
            return (Ending::ServerError, LATENCY);
        }
        *busy_until = now + wait + (1e6 / rate) as u64;
        if wait > TIMEOUT {
            (Ending::TimedOut, TIMEOUT)
        } else {
            (Ending::Ok, wait + LATENCY)
        }
    }
}

impl Seen {
    fn add(&mut self, ended: &Ended, is_read: bool, second: u64) {
        let has_failed = ended.ending.is_failure() && ended.started >= FAULT;
        self.failed += u64::from(has_failed);
        self.failed_reads += u64::from(has_failed && is_read);
        self.rescued += u64::from(ended.is_rescued);
        if ended.passage == Passage::ShortCircuited {
            self.short_circuited += 1;
            self.last_short_circuit = second;
        }
    }
}
