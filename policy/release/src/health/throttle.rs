//! The share of a failover once the stable version has not taken all of it.
//!
//! Any setback stops the move, which drains a queue fastest. It resumes lower, and doubles every few seconds, so a blip
//! costs little. Harm that comes back with a step shows a [`Ceiling`]. From then on the share rises slowly, and rests just
//! below the ceiling for longer each time, or until the stable version shows new room. Failovers to one version see the
//! same harm, and so share its room.

use ombre_plan::share::Share;
use serde::{Deserialize, Serialize};

use super::ceiling::{Ceiling, Load, Relief};
use super::moves::Setback;
use crate::duration::{Millis, Moment};
use crate::timing::MOVE_SHOWN;

/// A slight overload takes longer to show.
const SLOW_HOLD: Millis = Millis::from_secs(5);
const SLOW_STEP: f64 = 1.15;
/// Harm within this time after a step is due to it.
const ONSET: Millis = Millis::from_secs(20);
/// The share rests below this fraction of a ceiling, because harm begins before it shows.
const HEADROOM: f64 = 0.9;
/// Smaller steps would move hardly any client.
const MIN_SHARE: Share = Share::whole_percent(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Throttle {
    pub(super) state: State,
    /// Why the move last stopped.
    pub(super) setback: Setback,
    pub(super) changed: Moment,
    ceiling: Option<Ceiling>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// This share of the clients is moved.
    Moving(Share),
    /// None is, and the move resumes at this share.
    Stopped(Share),
}

impl Throttle {
    /// Stops a move that had no limit.
    pub(super) const fn new(setback: Setback, now: Moment) -> Self {
        Self {
            state: State::Stopped(Share::whole_percent(20)),
            setback,
            changed: now,
            ceiling: None,
        }
    }

    /// Begins a move with a few clients.
    pub(super) const fn cautious(setback: Setback, now: Moment) -> Self {
        Self::new(setback, now).enter(State::Moving(Share::whole_percent(10)), now)
    }

    pub(super) const fn is_full(&self) -> bool {
        self.ceiling.is_some()
    }

    /// Stops the move again.
    pub(super) fn stopped(self, setback: Setback, load: Load, now: Moment) -> Self {
        let (State::Moving(share), Setback::StableHarmed(_)) = (self.state, setback) else {
            return Self::new(setback, now);
        };
        let hit = Ceiling::hit(self.ceiling, share, load, now);
        let ceiling = (self.is_full() || now.since(self.changed) <= ONSET).then_some(hit);
        Self {
            setback,
            ceiling,
            ..self
        }
        .enter(State::Stopped(scaled(share, 0.5)), now)
    }

    /// Resumes the move. `None` while it rests, because even the smallest share was too much.
    pub(super) fn resumed(self, now: Moment) -> Option<Self> {
        let State::Stopped(share) = self.state else {
            return None;
        };
        let rests = share < MIN_SHARE && self.ceiling.is_some_and(|it| it.rests(now));
        (!rests).then(|| self.enter(State::Moving(share.max(MIN_SHARE)), now))
    }

    /// Ends the rest below a ceiling if the stable version shows new room.
    pub(super) fn relieved(self, relief: Relief, now: Moment) -> Self {
        let ceiling = self
            .ceiling
            .map(|it| it.relieved(relief, now.since(self.changed)));
        Self { ceiling, ..self }
    }

    /// Forgets a ceiling that was due to a fault of the stable version.
    pub(super) const fn without_ceiling(self) -> Self {
        Self {
            ceiling: None,
            ..self
        }
    }

    /// Takes the next step if it is due. `None` once all requests have moved without harm.
    pub(super) fn raised(self, load: Load, now: Moment) -> Option<Self> {
        let State::Moving(share) = self.state else {
            return Some(self);
        };
        let held = now.since(self.changed);
        if share == Share::FULL {
            return (held <= ONSET).then_some(self);
        }
        let ceiling = self.ceiling.filter(|it| it.applies(share, load));
        let slowly = scaled(share, SLOW_STEP);
        let (next, hold) = match ceiling {
            None if load.is_busy => (scaled(share, 2.0), SLOW_HOLD),
            None => (scaled(share, 2.0), MOVE_SHOWN),
            Some(_) if load.has_candidate => return Some(self),
            Some(it) if share >= it.share && it.is_doubted => (slowly, SLOW_HOLD),
            Some(it) if share >= it.share => (slowly, SLOW_HOLD.saturating_mul(2)),
            Some(it) if slowly < scaled(it.share, HEADROOM) => (slowly, SLOW_HOLD),
            Some(it) if it.rests(now) => return Some(self),
            Some(it) => (it.share, SLOW_HOLD),
        };
        Some(if held < hold {
            self
        } else {
            Self { ceiling, ..self }.enter(State::Moving(next), now)
        })
    }

    const fn enter(self, state: State, now: Moment) -> Self {
        Self {
            state,
            changed: now,
            ..self
        }
    }
}

/// The share of the other clients.
pub(super) fn rest_of(share: Share) -> Share {
    of_fraction(1.0 - share.fraction())
}

fn scaled(share: Share, factor: f64) -> Share {
    of_fraction(share.fraction() * factor)
}

fn of_fraction(fraction: f64) -> Share {
    Share::ratio((1000.0 * fraction.min(1.0)).round() as usize, 1000).unwrap_or(Share::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::Count;

    const HARM: Setback = Setback::StableHarmed(Count {
        hits: 9,
        trials: 10,
    });
    const LOAD: Load = Load {
        other_requests: 300,
        has_candidate: false,
        is_busy: false,
    };

    /// Runs ten minutes in which any share above the room does harm. Returns the overloads, and the mean share.
    fn run(room: f64) -> (usize, f64) {
        let mut throttle = Some(Throttle::new(HARM, Moment::default()));
        let (mut overloads, mut moved) = (0, 0.0);
        for now in (1..=600).map(|second| Moment::from_unix_millis(second * 1000)) {
            let Some(current) = throttle else {
                moved += 1.0;
                continue;
            };
            throttle = match current.state {
                State::Stopped(_) => current.resumed(now).or(throttle),
                State::Moving(share) if share.fraction() > room => {
                    overloads += 1;
                    Some(current.stopped(HARM, LOAD, now))
                }
                State::Moving(share) => {
                    moved += share.fraction();
                    current.raised(LOAD, now)
                }
            };
        }
        (overloads, moved / 600.0)
    }

    #[test]
    fn ceiling_of_an_earlier_release_opens() {
        let share = Share::whole_percent(40);
        let stored = serde_json::json!({
            "state": { "moving": share },
            "setback": HARM,
            "changed": Moment::default(),
            "ceiling": { "share": share, "other_requests": 300, "repeats": 1 },
        });
        let throttle: Throttle = serde_json::from_value(stored).unwrap();
        assert!(throttle.is_full());
    }

    #[test]
    fn any_room_is_mostly_used_and_rarely_exceeded() {
        for room in (0..=100).map(|percent| f64::from(percent) / 100.0) {
            let (overloads, moved) = run(room);
            assert!(overloads <= 8, "{overloads} overloads with {room}");
            assert!(moved >= 0.7 * room - 0.01, "{moved} moved with {room}");
        }
    }
}
