//! The local breaker of one candidate. It opens on an unbroken run of failures that several users had while the stable
//! version answered, and closes on the first probe that the candidate answers.

use serde::{Deserialize, Serialize};

use super::{MILLISECOND, Passage, SECOND};

/// The shortest run that opens it.
const FAILURES: u32 = 6;
/// A candidate that fails only some requests has runs by chance. An outage must exceed them by this factor.
const CHANCE_FACTOR: u32 = 3;
const USERS: usize = 3;
/// Long enough for every busy worker to have reported its successes.
const SHORTEST_OUTAGE: u64 = 50 * MILLISECOND;
/// The successes that the stable version must have during a run.
const STABLE_SUCCESSES: u8 = 2;
/// The same after it has failed too.
const STABLE_SUCCESSES_AFTER_FAILURE: u8 = 20;
/// The scouts that leave at once. Further ones wait as long as probes.
const SCOUTS: u8 = 4;
/// The requests between the first probes. Later gaps are half of all requests so far.
const FIRST_PROBE_GAP: u32 = 20;
const LONGEST_PROBE_GAP: u64 = 2 * SECOND;
/// An open breaker closes after this time without requests, so that it does not greet the next try after a fail-back.
const IDLE: u64 = 5 * SECOND;
/// How long runs are remembered.
const MEMORY: u64 = 30 * SECOND;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Breaker {
    circuit: Circuit,
    /// The longest recent run that a success ended.
    chance_run: u32,
    chance_run_at: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Circuit {
    #[default]
    Closed,
    Failing(Run),
    Open(Outage),
}

/// The candidate's failures since its last answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    since: u64,
    last: u64,
    failures: u32,
    users: [Option<u32>; USERS],
    /// The successes that the stable version still owes.
    owed: u8,
    scouts: u8,
    /// When the stable version last failed, or got a scout.
    stable_tried: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Outage {
    since: u64,
    last: u64,
    /// Of the run that opened it.
    failures: u32,
    requests: u32,
    next_probe: u32,
    probed: u64,
}

impl Breaker {
    pub(super) const fn is_open(&self) -> bool {
        matches!(self.circuit, Circuit::Open(_))
    }

    pub(super) const fn is_failing(&self) -> bool {
        matches!(self.circuit, Circuit::Failing(_))
    }

    /// Forgets what is old, or lies ahead of a clock that was set back.
    pub(super) fn expire(&mut self, now: u64) {
        let (last, lifetime) = match self.circuit {
            Circuit::Closed => (now, MEMORY),
            Circuit::Failing(run) => (run.last, MEMORY),
            Circuit::Open(outage) => (outage.last, IDLE),
        };
        if !(last.saturating_sub(SECOND)..last.saturating_add(lifetime)).contains(&now) {
            self.circuit = Circuit::Closed;
        }
        if now.abs_diff(self.chance_run_at) > MEMORY {
            self.chance_run = 0;
        }
    }

    /// Where a request goes in place of the candidate. `skipped` more were short-circuited without asking.
    pub(super) fn detour(&mut self, skipped: u32, now: u64) -> Option<Passage> {
        match &mut self.circuit {
            Circuit::Closed => None,
            Circuit::Failing(run) => {
                (run.is_outage(self.chance_run) && run.take_scout(now)).then_some(Passage::Scout)
            }
            Circuit::Open(outage) => {
                (!outage.take_probe(skipped, now)).then_some(Passage::ShortCircuited)
            }
        }
    }

    pub(super) fn on_answer(&mut self, started: u64, ended: u64) {
        let length = match self.circuit {
            Circuit::Failing(run) if ended >= run.since => run.length(),
            // If the first probe succeeds, the run was chance.
            Circuit::Open(outage) if started >= outage.since => {
                if outage.requests < 2 * FIRST_PROBE_GAP {
                    outage.failures
                } else {
                    0
                }
            }
            _ => return,
        };
        self.circuit = Circuit::Closed;
        if length >= self.chance_run {
            (self.chance_run, self.chance_run_at) = (length, ended);
        }
    }

    pub(super) fn on_failure(&mut self, user: u32, now: u64) {
        let mut run = match self.circuit {
            Circuit::Closed => Run {
                since: now,
                owed: STABLE_SUCCESSES,
                ..Run::default()
            },
            Circuit::Failing(run) => run,
            Circuit::Open(_) => return,
        };
        (run.last, run.failures) = (now, run.failures.saturating_add(1));
        if let Some(place) = run
            .users
            .iter_mut()
            .find(|known| known.is_none_or(|known| known == user))
        {
            *place = Some(user);
        }
        self.circuit = if run.is_outage(self.chance_run) && run.owed == 0 {
            Circuit::Open(Outage {
                since: now,
                last: now,
                failures: run.failures,
                requests: 0,
                next_probe: FIRST_PROBE_GAP,
                probed: now,
            })
        } else {
            Circuit::Failing(run)
        };
    }

    /// A request that began before the run says nothing about a fault that both versions share.
    pub(super) const fn on_stable_success(&mut self, started: u64) {
        if let Circuit::Failing(run) = &mut self.circuit
            && started >= run.since
        {
            run.owed = run.owed.saturating_sub(1);
        }
    }

    pub(super) const fn on_stable_failure(&mut self, now: u64) {
        if let Circuit::Failing(run) = &mut self.circuit {
            (run.owed, run.scouts, run.stable_tried) =
                (STABLE_SUCCESSES_AFTER_FAILURE, SCOUTS, now);
        }
    }
}

impl Run {
    /// The failures of one or two users count once each, so that a bot neither opens the breaker nor delays it. A run
    /// that the stable version shared says nothing about chance.
    fn length(&self) -> u32 {
        let users = self.users.iter().flatten().count();
        if users < USERS || self.owed > STABLE_SUCCESSES {
            users as u32
        } else {
            self.failures
        }
    }

    fn is_outage(&self, chance_run: u32) -> bool {
        self.failures
            >= chance_run
                .saturating_mul(CHANCE_FACTOR)
                .saturating_add(FAILURES)
            && !self.users.contains(&None)
            && self.last.saturating_sub(self.since) >= SHORTEST_OUTAGE
    }

    const fn take_scout(&mut self, now: u64) -> bool {
        let is_due = self.owed > 0
            && (self.scouts < SCOUTS || now.abs_diff(self.stable_tried) >= LONGEST_PROBE_GAP);
        if is_due {
            (self.scouts, self.stable_tried) = (self.scouts.saturating_add(1), now);
        }
        is_due
    }
}

impl Outage {
    fn take_probe(&mut self, skipped: u32, now: u64) -> bool {
        (self.last, self.requests) = (now, self.requests.saturating_add(skipped).saturating_add(1));
        let is_due =
            self.requests > self.next_probe || now.abs_diff(self.probed) >= LONGEST_PROBE_GAP;
        if is_due {
            self.next_probe = self
                .requests
                .saturating_add(FIRST_PROBE_GAP.max(self.requests / 2));
            self.probed = now;
        }
        is_due
    }
}
