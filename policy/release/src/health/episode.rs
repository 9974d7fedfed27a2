//! The guard of a version with `degrade_to`, from a fault until the version has all its requests back.
//!
//! ```text
//! fault -> Moving -> Degraded -> Trying -> Returning -> over
//!            |  ^       | ^_________|__________|   the version still fails
//!            v  |       v
//!           Reverted <--+   the stable version does no better
//! ```

use ombre_plan::monitoring::Kept;
use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::Health;
use super::background::Symptom;
use super::fault::{Cause, Fault};
use super::monitor::RESTART;
use super::moves::{Pair, Setback};
use crate::duration::{Millis, Moment};

/// The shares of the clients that stay while the first ones are moved.
const STAYING: [Share; 2] = [Share::whole_percent(80), Share::whole_percent(50)];
/// The shares of the clients that a try asks.
const TRIED: [Share; 4] = [
    Share::whole_percent(5),
    Share::whole_percent(20),
    Share::whole_percent(50),
    Share::FULL,
];
/// The steps of the return.
const RETURNED: [Share; 3] = [
    Share::whole_percent(25),
    Share::whole_percent(50),
    Share::FULL,
];
/// A version that has all its clients back is watched for the time of this many steps.
const WATCHED_STEPS: u64 = 3;
/// A change has reached the filters, and their reports have come back, within this time. It is below two ticks.
const ROUND_TRIP: Millis = Millis::new(1800);
/// The first moved requests of a partial fault are watched for this long, or until there are enough.
const WATCHED: Millis = Millis::from_secs(4);
const ENOUGH_MOVED: u64 = 20;
/// So many answers pass a try.
const PROOF: u64 = 3;
/// A request of a try that has not ended by then hangs.
const HANGING: Millis = Millis::from_secs(10);
/// The evidence that ends a return, in nats. A mistake costs only another wait.
const RELAPSE: f64 = 4.5;
/// The first and the longest wait before a move that was taken back is made again.
const REVERTED: [Millis; 2] = [Millis::from_secs(60), Millis::from_secs(1800)];
/// An outage that no try has ended by then is no restart, even if no request has come to try it with.
const OVERDUE: Millis = Millis::from_secs(60);

/// A fault of a version, and where its requests are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Episode {
    /// What began it.
    pub fault: Fault,
    /// When it began.
    pub began: Moment,
    /// Where the requests are.
    pub stage: Stage,
    /// When the stage last changed.
    since: Moment,
    /// When the present move began, and the newest try.
    moved_at: Moment,
    tried_at: Moment,
    /// How often the wait before a try has doubled.
    tries: u32,
    reverts: u32,
}

/// Where the requests of a failing version are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stage {
    /// The stable version gets a few clients first. This share stays.
    Moving(Share),
    /// The stable version has them all.
    Degraded,
    /// A few requests try the version.
    Trying {
        /// The share of the clients that may send them.
        clients: Share,
        /// The answers so far. Each renews the quota.
        answers: u32,
        /// Whether writes take part, because no read has come.
        has_writes: bool,
    },
    /// This share of the clients is back.
    Returning(Share),
    /// The move was taken back, and the version has them all.
    Reverted(Setback),
}

/// How fast an episode goes.
struct Pace {
    /// The first and the longest wait before a try.
    waits: [Millis; 2],
    /// The time at each step of the return.
    step: Millis,
}

impl Episode {
    /// Begins to move the requests, if the version has a fault that the stable one does not share. `relapses` is the number
    /// of its recent episodes.
    pub(super) fn begin(pair: Pair<'_>, relapses: u32, now: Moment) -> Option<Self> {
        let fault = pair.own.fault.filter(|it| !pair.is_shared(it, now))?;
        // Even the wrong API does little harm in an outage, whereas it would multiply a partial fault.
        let is_safe = fault.cause == Cause::Outage && pair.stable.health() == Health::Serving;
        Some(Self {
            fault,
            began: now,
            stage: match is_safe {
                true => Stage::Degraded,
                false => Stage::Moving(STAYING[0]),
            },
            since: now,
            moved_at: now,
            tried_at: now,
            tries: relapses,
            reverts: 0,
        })
    }

    /// The episode after a look at the evidence. `None` when it is over.
    pub(super) fn step(self, pair: Pair<'_>, now: Moment) -> Option<Self> {
        if self.kept().is_some()
            && let Some(setback) = pair.setback(&self.fault, self.moved_at, now)
        {
            let reverts = self.reverts.saturating_add(1);
            return Some(Self { reverts, ..self }.enter(Stage::Reverted(setback), now));
        }
        match self.stage {
            Stage::Moving(staying) => Some(self.moving(staying, pair, now)),
            Stage::Degraded if self.next_try().is_some_and(|at| now < at) => Some(self),
            Stage::Degraded => {
                let tried = Self {
                    tried_at: now,
                    ..self
                };
                Some(tried.enter(Stage::trying(TRIED[0], 0, false), now))
            }
            Stage::Trying {
                clients,
                answers,
                has_writes,
            } => Some(self.trying((clients, answers, has_writes), pair, now)),
            Stage::Returning(clients) => self.returning(clients, pair, now),
            Stage::Reverted(_) => self.reverted(pair, now),
        }
    }

    /// The requests that the version keeps. `None` if it keeps them all.
    #[must_use]
    pub fn kept(&self) -> Option<Kept> {
        // Each try asks other clients, so that one bad client cannot fail them all.
        let of_clients = |clients| Kept::of_clients(clients, self.tried_at.unix_millis() as u32);
        match self.stage {
            Stage::Returning(Share::FULL) | Stage::Reverted(_) => None,
            Stage::Degraded => Some(Kept::default()),
            Stage::Moving(clients) | Stage::Returning(clients) => Some(of_clients(clients)),
            Stage::Trying {
                clients,
                answers,
                has_writes,
            } => Some(of_clients(clients).with_quota(answers, has_writes)),
        }
    }

    /// When the version is tried again, while it waits for that.
    #[must_use]
    pub fn next_try(&self) -> Option<Moment> {
        let wait = doubled(self.pace().waits, self.tries);
        (self.stage == Stage::Degraded).then(|| self.since.after(wait))
    }

    /// When its newest try began. Earlier requests do not count from then on.
    pub(super) fn tried_at(&self) -> Option<Moment> {
        (self.tried_at > self.began).then_some(self.tried_at)
    }

    /// Whether it is more than a restart of the version.
    pub(super) fn is_lasting(&self, now: Moment) -> bool {
        let is_outage = self.fault.cause == Cause::Outage;
        match self.stage {
            Stage::Moving(_) | Stage::Returning(_) | Stage::Reverted(_) => false,
            Stage::Degraded if !is_outage || self.tried_at.since(self.began) >= RESTART => true,
            Stage::Degraded | Stage::Trying { .. } => now.since(self.began) >= OVERDUE,
        }
    }

    /// Whether a move has just been taken back for the first time.
    pub(super) fn first_setback(&self, before: &Self) -> Option<Setback> {
        match self.stage {
            Stage::Reverted(setback) if before.reverts == 0 => Some(setback),
            _ => None,
        }
    }

    fn moving(self, staying: Share, pair: Pair<'_>, now: Moment) -> Self {
        let (moved, waited) = (pair.own.moved.since(self.moved_at), now.since(self.since));
        let ended = moved.counts().requests;
        let is_checked = match self.fault.cause {
            Cause::Outage => ended > 0 || waited >= ROUND_TRIP,
            _ => ended >= ENOUGH_MOVED || ended >= PROOF && waited >= WATCHED,
        };
        if is_checked {
            return self.enter(Stage::Degraded, now);
        }
        // Requests that hang there show only at their timeout.
        let is_pending = moved.arrived() > ended && waited < HANGING.saturating_mul(2);
        if waited < ROUND_TRIP || is_pending || ended > 0 && waited < WATCHED {
            return self;
        }
        let fewer = STAYING.into_iter().find(|share| *share < staying);
        self.enter(fewer.map_or(Stage::Degraded, Stage::Moving), now)
    }

    fn trying(self, tried: (Share, u32, bool), pair: Pair<'_>, now: Moment) -> Self {
        let (clients, answers, has_writes) = tried;
        let span = pair.own.users.since(self.tried_at);
        let (counts, waited) = (span.counts(), now.since(self.since));
        let is_slow = self.fault.symptom() == Symptom::Slowness && counts.slow >= 2;
        let testers = pair.own.probes.since(self.tried_at).counts().requests;
        let is_pending =
            span.since(self.since).arrived() > 0 && span.arrived() > counts.requests + testers;
        // One error may be the background, unless it is all that a version gives after an outage.
        let is_out = self.fault.cause == Cause::Outage && counts.answered() == 0;
        if counts.errors().hits >= 2 || counts.errors().hits == 1 && is_out || is_slow {
            self.failed(now)
        } else if counts.answered() >= PROOF {
            let first = RETURNED.into_iter().find(|step| *step >= clients);
            self.enter(Stage::Returning(first.unwrap_or(Share::FULL)), now)
        } else if counts.requests > answers.into() {
            let answers = u32::try_from(counts.requests).unwrap_or(u32::MAX);
            self.enter(Stage::trying(clients, answers, has_writes), now)
        } else if is_pending {
            let mut buckets = span.buckets.iter().rev();
            let sent = buckets.next().map_or(now, |bucket| bucket.at);
            match now.since(sent) >= HANGING {
                true => self.failed(now),
                false => self,
            }
        } else if waited < ROUND_TRIP {
            self
        } else if let Some(more) = TRIED.into_iter().find(|share| *share > clients) {
            self.enter(Stage::trying(more, answers, has_writes), now)
        } else if !has_writes {
            self.enter(Stage::trying(TRIED[0], answers, true), now)
        } else if waited >= HANGING && pair.own.moved.since(self.since).counts().requests > 0 {
            // The quota was used, and the report of those requests is lost.
            let renewed = Self {
                tried_at: now,
                ..self
            };
            renewed.enter(Stage::trying(clients, 0, has_writes), now)
        } else {
            // Silence is not recovery.
            self
        }
    }

    fn returning(self, clients: Share, pair: Pair<'_>, now: Moment) -> Option<Self> {
        let span = pair.own.users.since(self.tried_at);
        let is_back = |symptom: Symptom| {
            let bar = pair.own.background.bar(symptom, pair.limits);
            symptom.of(&span.counts()).hits >= 2 && span.exceeds(|it| symptom.of(it), bar, RELAPSE)
        };
        // A version that has just started is slow for a while, so slowness counts only if it was the fault.
        if pair.own.fault.is_some() || is_back(Symptom::Errors) || is_back(self.fault.symptom()) {
            return Some(self.failed(now));
        }
        let steps = if clients == Share::FULL {
            WATCHED_STEPS
        } else {
            1
        };
        if now.since(self.since) < self.pace().step.saturating_mul(steps) {
            return Some(self);
        }
        let next = RETURNED.into_iter().find(|step| *step > clients)?;
        Some(self.enter(Stage::Returning(next), now))
    }

    /// Waits for the fault to end, and now and then asks the stable version again, which may have had a fault of its own.
    fn reverted(self, pair: Pair<'_>, now: Moment) -> Option<Self> {
        let waited = now.since(self.since);
        let Some(fault) = pair.own.fault else {
            let is_over = waited >= REVERTED[0] && pair.own.health().failing().is_none();
            return (!is_over).then_some(self);
        };
        if waited < doubled(REVERTED, self.reverts.saturating_sub(1)) || pair.is_shared(&fault, now)
        {
            return Some(self);
        }
        let moved = Self {
            fault,
            moved_at: now,
            ..self
        };
        Some(moved.enter(Stage::Moving(STAYING[0]), now))
    }

    fn failed(self, now: Moment) -> Self {
        let tries = self.tries.saturating_add(1);
        Self { tries, ..self }.enter(Stage::Degraded, now)
    }

    const fn enter(self, stage: Stage, now: Moment) -> Self {
        Self {
            stage,
            since: now,
            ..self
        }
    }

    /// An outage is tried again soon, because the version restarts at each of its deployments.
    fn pace(&self) -> Pace {
        let (waits, step) = match self.fault.cause {
            Cause::Outage => ([5, 60], 5),
            Cause::Errors | Cause::Slowness | Cause::Score => ([30, 600], 10),
        };
        Pace {
            waits: waits.map(Millis::from_secs),
            step: Millis::from_secs(step),
        }
    }
}

impl Stage {
    const fn trying(clients: Share, answers: u32, has_writes: bool) -> Self {
        Self::Trying {
            clients,
            answers,
            has_writes,
        }
    }
}

fn doubled([first, longest]: [Millis; 2], times: u32) -> Millis {
    first.doubled(times as usize).min(longest)
}
