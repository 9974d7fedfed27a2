//! A try of a version that has no requests left: each worker sends it one at a time, until their ratio decides.

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::background::Symptom;
use super::fault::{Cause, Fault};
use super::moves::Pair;
use super::window::evidence;
use crate::duration::{Millis, Moment};
use crate::timing::{HANG, ROUND_TRIP};

/// The shares of the clients that may send its requests. It widens while none arrives.
const CLIENTS: [Share; 4] = [
    Share::whole_percent(5),
    Share::whole_percent(20),
    Share::whole_percent(50),
    Share::FULL,
];
/// Successful responses required before traffic returns.
pub(super) const MIN_ANSWERS: u64 = 3;
/// A request hangs if it takes this much longer than the version's requests usually do.
const HANG_TIMEOUT: Millis = Millis::from_secs(10);
/// The evidence that fails a try, in nats. A mistake costs only another wait.
const MIN_EVIDENCE: f64 = 1.5;

/// The requests that may take part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reach {
    pub(super) clients: Share,
    pub(super) has_writes: bool,
}

pub(super) struct Try {
    pub(super) reach: Reach,
    /// The reach that the previous try has needed. Starting there saves a revision for each widening.
    pub(super) needed: Reach,
    /// The requests that had ended when the quota was last renewed.
    pub(super) ended: u32,
    pub(super) began: Moment,
    pub(super) changed: Moment,
}

pub(super) enum Progress {
    Pending,
    /// It continues with this reach, after so many requests.
    Renewed(Reach, u32),
    /// The quota was used, and the report of those requests is lost.
    Lost,
    Passed,
    Failed,
}

impl Default for Reach {
    fn default() -> Self {
        Self {
            clients: CLIENTS[0],
            has_writes: false,
        }
    }
}

impl Reach {
    /// Where a try begins if the previous one has needed this reach. Reads always come first.
    pub(super) const fn first(self) -> Self {
        if self.has_writes {
            Self {
                clients: Share::FULL,
                has_writes: false,
            }
        } else {
            self
        }
    }
}

impl Try {
    pub(super) fn progress(&self, fault: &Fault, pair: Pair<'_>, now: Moment) -> Progress {
        let span = pair.own.users.since(self.began);
        let counts = span.counts();
        let usual = &pair.own.background;
        // One error may be the background, unless it is all that a version gives after an outage.
        let min_hits = if fault.cause == Cause::Outage && counts.answered() == 0 {
            1
        } else {
            2
        };
        let fails = |symptom: Symptom| {
            let count = symptom.of(&counts);
            count.hits >= min_hits
                && evidence(count, usual.bar(symptom, pair.limits)) >= MIN_EVIDENCE
        };
        // Polls that outlast the filter's wait look abandoned at a healthy version too.
        let has_open_polls = usual.counts().hung > usual.counts().requests / 10;
        let testers = pair.own.probes.since(self.began).ended();
        if fails(Symptom::Errors)
            || fails(fault.symptom())
            || counts.failed >= MIN_ANSWERS.max(counts.requests / 2)
        {
            Progress::Failed
        } else if counts.answered() >= MIN_ANSWERS {
            Progress::Passed
        } else if span.ended() > self.ended.into() {
            Progress::Renewed(self.reach, u32::try_from(span.ended()).unwrap_or(u32::MAX))
        } else if span.since(self.changed).arrived() > 0 && span.arrived() > span.ended() + testers
        {
            let longest = if has_open_polls {
                HANG
            } else {
                usual.longest_latency()
            };
            let sent = span.buckets.last().map_or(now, |bucket| bucket.at);
            if now.since(sent) >= longest.saturating_add(HANG_TIMEOUT) {
                Progress::Failed
            } else {
                Progress::Pending
            }
        } else {
            self.without_requests(pair, now)
        }
    }

    fn without_requests(&self, pair: Pair<'_>, now: Moment) -> Progress {
        let waited = now.since(self.changed);
        // A reach that got a write last time will get one again, and each widening costs a revision.
        let is_proven = self.reach.has_writes && self.reach == self.needed;
        let patience = if is_proven { HANG_TIMEOUT } else { ROUND_TRIP };
        match self.wider() {
            _ if waited < patience => Progress::Pending,
            Some(reach) => Progress::Renewed(reach, self.ended),
            None if waited >= HANG_TIMEOUT && pair.moved.since(self.changed).ended() > 0 => {
                Progress::Lost
            }
            // Silence is not recovery.
            None => Progress::Pending,
        }
    }

    fn wider(&self) -> Option<Reach> {
        if let Some(clients) = CLIENTS
            .into_iter()
            .find(|share| *share > self.reach.clients)
        {
            return Some(Reach {
                clients,
                ..self.reach
            });
        }
        let clients = if self.needed.has_writes {
            self.needed.clients
        } else {
            CLIENTS[0]
        };
        (!self.reach.has_writes).then_some(Reach {
            clients,
            has_writes: true,
        })
    }
}
