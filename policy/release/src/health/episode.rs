//! The guard of a version with `degrade_to`, from a fault until the version has all its requests back.
//!
//! ```text
//! fault -> Moving -> Degraded -> Trying -> Returning -> over
//!           |  ^       |  ^________|__________|   the version still fails
//!           v  |       |
//!          Reverted <--+   the stable version does no better, or its own users suffer
//! ```
//!
//! After a setback, the [`Throttle`] decides how much is moved, and the first three stages follow from its share. The
//! requests that stay then show a recovery, so the version needs no try. So do those that stay for the release of a
//! member, which could not judge a build beside an idle slot. A [`Backlog`] keeps the move whatever the stable version does.

mod queries;

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::backlog::{self, Backlog};
use super::ceiling::{LOAD_WINDOW, Load};
use super::fault::{Cause, Fault};
use super::first_move;
use super::moves::{Pair, Setback};
use super::recovery::{self, Pace};
use super::stable_users::Baseline;
use super::stage::Stage;
use super::throttle::{State, Throttle, rest_of};
use super::tries::{MIN_ANSWERS, Progress, Reach, Try};
use crate::duration::{Millis, Moment};
use crate::timing::HANG;

/// After this time without a move, the stable version's failures are its own, and no longer a blip or a draining queue.
const CATCH_UP: Millis = Millis::from_secs(45);
/// Strain delays a step for at most this long, because steady errors of the stable version look the same.
const MAX_STRAIN: Millis = Millis::from_secs(60);
/// The first and the longest wait before a move that was taken back is made again.
const REVERTED: [Millis; 2] = [Millis::from_secs(60), Millis::from_secs(1800)];
/// An outage that no try has ended by then is no restart, even if no request has come to try it with.
const OVERDUE: Millis = Millis::from_secs(60);
/// The clients that stay during a member's release. With fewer, a quiet version takes minutes to show its fault again.
const COMPARED: Share = Share::whole_percent(40);

/// A fault of a version, and where its requests are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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
    #[serde(default)]
    baseline: Baseline,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    throttle: Option<Throttle>,
    /// What the last try has needed to get a request.
    #[serde(default)]
    reach: Reach,
    /// When the requests that had stayed last showed a recovery.
    #[serde(default)]
    recovered_at: Moment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    backlog: Option<Backlog>,
}

impl Episode {
    /// Begins to move the requests, if the version has a fault that the stable one does not share. `relapses` is the number
    /// of its recent episodes.
    pub(super) fn begin(pair: Pair<'_>, relapses: u32, now: Moment) -> Option<Self> {
        let fault = pair.own.fault.filter(|it| !pair.is_shared(it, now))?;
        let backlog = Backlog::find(pair, now);
        let baseline = match backlog {
            Some(_) => Baseline::default(),
            None => Baseline::measure(pair.stable, now),
        };
        let throttle = baseline.first_throttle(pair, now);
        Some(Self {
            fault,
            began: now,
            stage: match throttle {
                Some(_) => Stage::allowed_by(throttle),
                None if backlog.is_some() => Stage::Degraded,
                None => {
                    let is_heavy = first_move::is_heavy(pair, baseline, now);
                    first_move::first_stage(fault.cause, pair.stable.health(), is_heavy)
                }
            },
            since: now,
            moved_at: now,
            tried_at: now,
            tries: relapses,
            reverts: 0,
            baseline,
            throttle,
            reach: Reach::default(),
            recovered_at: Moment::default(),
            backlog,
        })
    }

    /// The episode after a look at the evidence. `None` when it is over.
    pub(super) fn step(mut self, pair: Pair<'_>, now: Moment) -> Option<Self> {
        if let Stage::Reverted(setback) = self.stage {
            // 0.4.0 stored no throttle.
            self.throttle
                .get_or_insert(Throttle::new(setback, self.since));
        }
        if let Some(next) = self.draining(pair, now) {
            return Some(next);
        }
        self.baseline = self.baseline.lowered(pair.stable, now);
        if self.is_stable_full() && !pair.has_candidate {
            let relief = self.baseline.relief(pair, self.moved_at, now);
            self.throttle = self.throttle.map(|it| it.relieved(relief, now));
        }
        if let Some(setback) = self.setback(pair, now) {
            return Some(self.stopped(setback, pair, now));
        }
        match (self.stage, self.throttle) {
            (Stage::Moving(_) | Stage::Reverted(_), Some(throttle)) => {
                Some(self.throttled(throttle, pair, now))
            }
            _ if self.is_compared() && pair.is_compared => self.recovered(pair, now).or(Some(self)),
            (Stage::Degraded, None) if pair.is_compared && self.fault.cause != Cause::Outage => {
                Some(self.enter(Stage::Moving(COMPARED), now))
            }
            (Stage::Moving(staying), None) => Some(self.moving(staying, pair, now)),
            (Stage::Degraded | Stage::Reverted(_), _) => Some(self.degraded(pair, now)),
            (
                Stage::Trying {
                    clients,
                    answers,
                    has_writes,
                },
                _,
            ) => Some(self.trying(
                Reach {
                    clients,
                    has_writes,
                },
                answers,
                pair,
                now,
            )),
            (Stage::Returning(clients), _) => self.returning(clients, pair, now),
        }
    }

    /// Its next state, if a backlog decides that. What the stable version does meanwhile says nothing about the move.
    fn draining(mut self, pair: Pair<'_>, now: Moment) -> Option<Self> {
        let is_back = || backlog::is_building(pair, self.judged_since().unwrap_or(self.began));
        match (self.backlog?, self.stage) {
            (backlog @ Backlog::Draining(_), _) => {
                self.backlog = Some(backlog.step(pair.own, now));
                if self.backlog != Some(backlog) {
                    self.moved_at = now;
                }
                Some(self)
            }
            (Backlog::Drained, Stage::Trying { .. }) if is_back() => Some(self.failed(now)),
            (Backlog::Drained, Stage::Returning(_)) if is_back() => Some(Self {
                backlog: Some(Backlog::Draining(now)),
                ..self.failed(now)
            }),
            (Backlog::Drained, _) => None,
        }
    }

    /// What speaks against the present move. The stable version's own users come first.
    fn setback(&self, pair: Pair<'_>, now: Moment) -> Option<Setback> {
        self.kept()?;
        let room = self.baseline.room(self.throttle, pair, now);
        if let Some(harm) = self.baseline.harm(pair, room, self.moved_at, now) {
            return Some(Setback::StableHarmed(harm));
        }
        let setback = pair.setback(&self.fault, self.moved_at, now)?;
        Some(
            self.baseline
                .shared_errors(pair, now)
                .map_or(setback, Setback::StableHarmed),
        )
    }

    fn stopped(mut self, setback: Setback, pair: Pair<'_>, now: Moment) -> Self {
        let throttle = match self.throttle {
            Some(throttle) => throttle.stopped(setback, self.load(pair, now), now),
            None => Throttle::new(setback, now),
        };
        self.reverts = match setback {
            Setback::StableHarmed(_) => self.reverts.max(throttle.is_full().into()),
            Setback::Refused(_) | Setback::Slow(_) => self.reverts.saturating_add(1),
        };
        self.following(Some(throttle), now)
    }

    /// Begins the return once the clients that have stayed show a recovery.
    fn recovered(self, pair: Pair<'_>, now: Moment) -> Option<Self> {
        let calm = Pace::of(self.fault.cause).wait(self.tries).min(OVERDUE);
        let recent = pair.own.users.since(now.before(OVERDUE).max(self.began));
        let has_recovered = recent.counts().answered() >= MIN_ANSWERS
            && pair.own.has_served_for(calm, pair.limits, now);
        has_recovered.then(|| {
            Self {
                recovered_at: now,
                ..self
            }
            .begin_return(rest_of(self.moved_share()), now)
        })
    }

    fn throttled(self, throttle: Throttle, pair: Pair<'_>, now: Moment) -> Self {
        if let Some(returning) = self.recovered(pair, now) {
            return returning;
        }
        if matches!(throttle.state, State::Stopped(_)) {
            return self.resuming(throttle, pair, now);
        }
        match throttle.raised(self.load(pair, now), now) {
            raised if raised != self.throttle && self.may_rise(pair, now) => {
                self.following(raised, now)
            }
            _ => self,
        }
    }

    fn may_rise(&self, pair: Pair<'_>, now: Moment) -> bool {
        let (moved, held) = (pair.moved.since(self.since), now.since(self.since));
        let may_hang = moved.arrived() > 0 && moved.ended() == 0 && held < HANG;
        let room = self.baseline.room(self.throttle, pair, now);
        let is_strained =
            held < MAX_STRAIN && self.baseline.is_strained(pair, room, self.moved_at, now);
        // Another overload would lose requests only to speed others up.
        let is_not_worth_it = self.is_stable_full() && pair.own.slowdown().is_some();
        !(may_hang || is_strained || is_not_worth_it)
    }

    /// Moves again once the stable version has caught up. After a refusal, it may have got another build meanwhile.
    fn resuming(mut self, mut throttle: Throttle, pair: Pair<'_>, now: Moment) -> Self {
        let waited = now.since(throttle.changed);
        self.reverts = self.reverts.max((waited >= CATCH_UP).into());
        // A backlog shows at once, and can look like a ceiling then. A ceiling that has held for a while is real.
        let lacks_room = throttle.is_full() && throttle.changed.since(self.began) >= CATCH_UP;
        // An overload would have drained by now.
        if waited >= CATCH_UP
            && !lacks_room
            && self.backlog.is_none()
            && let Some(backlog) = Backlog::find(pair, now)
        {
            (self.backlog, self.baseline) = (Some(backlog), Baseline::default());
            return self.following(None, now);
        }
        let fault = pair.own.fault.unwrap_or(self.fault);
        let baseline = match throttle.setback {
            Setback::StableHarmed(_) => self.baseline.settled(pair, throttle, now),
            Setback::Refused(_) | Setback::Slow(_) => {
                let wait = REVERTED[0]
                    .doubled(self.reverts.saturating_sub(1) as usize)
                    .min(REVERTED[1]);
                let is_due = pair.own.fault.is_some() && waited >= wait;
                is_due.then(|| Baseline::measure(pair.stable, now))
            }
        };
        let Some(baseline) = baseline else {
            return self;
        };
        if baseline != self.baseline {
            if pair.is_shared(&fault, now) {
                return self;
            }
            // What a busy version loses by itself is no separate fault.
            if !baseline.is_busy(pair, now) {
                throttle = throttle.without_ceiling();
            }
        }
        match throttle.resumed(now) {
            None => self,
            resumed => Self {
                fault,
                baseline,
                moved_at: now,
                ..self
            }
            .following(resumed, now),
        }
    }

    fn degraded(mut self, pair: Pair<'_>, now: Moment) -> Self {
        self.throttle = self
            .throttle
            .and_then(|it| it.raised(self.load(pair, now), now));
        if self.next_try().is_some_and(|at| now < at) {
            return self;
        }
        Self {
            tried_at: now,
            ..self
        }
        .enter(Stage::trying(self.reach.first(), 0), now)
    }

    fn moving(self, staying: Share, pair: Pair<'_>, now: Moment) -> Self {
        let (moved, waited) = (pair.moved.since(self.moved_at), now.since(self.since));
        let next = match first_move::is_heavy(pair, self.baseline, now) {
            true => first_move::next_heavy_stage(staying, waited),
            false => first_move::next_stage(self.fault.cause, staying, moved, waited),
        };
        next.map_or(self, |stage| self.enter(stage, now))
    }

    fn trying(self, reach: Reach, ended: u32, pair: Pair<'_>, now: Moment) -> Self {
        let current = Try {
            reach,
            needed: self.reach,
            ended,
            began: self.tried_at,
            changed: self.since,
        };
        match current.progress(&self.fault, pair, now) {
            Progress::Pending => self,
            Progress::Renewed(reach, ended) => self.enter(Stage::trying(reach, ended), now),
            Progress::Lost => Self {
                tried_at: now,
                ..self
            }
            .enter(Stage::trying(reach, 0), now),
            Progress::Passed => self.begin_return(reach.clients, now),
            Progress::Failed => Self { reach, ..self }.failed(now),
        }
    }

    fn begin_return(self, clients: Share, now: Moment) -> Self {
        self.enter(Stage::Returning(recovery::first_step(clients)), now)
    }

    fn returning(self, clients: Share, pair: Pair<'_>, now: Moment) -> Option<Self> {
        if recovery::has_relapsed(&self.fault, pair, self.judged_since().unwrap_or(self.began)) {
            return Some(self.failed(now));
        }
        if now.since(self.since) < Pace::of(self.fault.cause).hold(clients) {
            return Some(self);
        }
        Some(self.enter(Stage::Returning(recovery::step_after(clients)?), now))
    }

    fn failed(self, now: Moment) -> Self {
        let tries = self.tries.saturating_add(1);
        Self { tries, ..self }.following(self.throttle, now)
    }

    fn load(&self, pair: Pair<'_>, now: Moment) -> Load {
        let [all, moved] =
            [&pair.stable.users, pair.moved].map(|it| it.since(now.before(LOAD_WINDOW)).arrived());
        Load {
            other_requests: all.saturating_sub(moved),
            has_candidate: pair.has_candidate,
            is_busy: self.baseline.is_busy(pair, now),
        }
    }

    /// Moves as much as the throttle allows.
    fn following(self, throttle: Option<Throttle>, now: Moment) -> Self {
        Self { throttle, ..self }.enter(Stage::allowed_by(throttle), now)
    }

    const fn enter(self, stage: Stage, now: Moment) -> Self {
        Self {
            stage,
            since: now,
            ..self
        }
    }
}
