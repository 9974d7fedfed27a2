//! Which change of a key is the newest: hybrid logical time. A writer's time counts unless it is ahead of the
//! controller's clock by more than is allowed. Then the change counts as made when it arrived, so that a wrong clock
//! cannot hide the changes after it.

use ombre_release::duration::{Millis, Moment};

/// The controller's clock, and how far that of a writer may be ahead of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) now: Moment,
    pub(super) max_ahead: Millis,
}

/// What is stored of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known {
    pub(super) ts: u64,
    /// Whether it has the same value.
    pub(super) is_same: bool,
    /// Whether this very change came before with a time that did not count.
    pub(super) is_repeated: bool,
    /// Whether the destination itself has written this value last.
    pub(super) is_echo: bool,
}

/// The time of a change that is to be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Time {
    /// The writer's.
    Writers(u64),
    /// That of its arrival, because the writer's clock is ahead.
    Arrival(u64),
}

impl Clock {
    /// The time of a change that is newer than what is stored, `None` for any other. Of two changes with the same time,
    /// the one that arrives later is the newer one.
    pub(super) fn order(self, ts: u64, known: Option<Known>) -> Option<Time> {
        if known.is_some_and(|known| known.is_echo) {
            return None;
        }
        let latest = self.now.after(self.max_ahead).unix_millis();
        // A time that is ahead now was stored when this clock was, or by an earlier release. It says nothing.
        let before = known.map_or(0, |known| if known.ts > latest { 0 } else { known.ts });
        let is_repeated = known.is_some_and(|known| known.is_repeated);
        let is_same = known.is_some_and(|known| known.is_same && known.ts == ts);
        match ts > latest {
            true => (!is_repeated).then(|| Time::Arrival(self.now.unix_millis().max(before))),
            false => (ts >= before && !is_same).then_some(Time::Writers(ts)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_change_of_a_key_is_found_with_wrong_clocks() {
        let clock = Clock {
            now: Moment::from_unix_millis(10_000),
            max_ahead: Millis::new(500),
        };
        let known = |ts| Known {
            ts,
            is_same: false,
            is_repeated: false,
            is_echo: false,
        };
        let same = |ts| Known {
            is_same: true,
            ..known(ts)
        };
        let repeated = |ts| Known {
            is_repeated: true,
            ..known(ts)
        };
        for (case, ts, known, expected) in [
            ("first change", 7, None, Some(Time::Writers(7))),
            ("newer", 8, Some(known(7)), Some(Time::Writers(8))),
            ("older", 6, Some(known(7)), None),
            (
                "tie: the later arrival",
                7,
                Some(known(7)),
                Some(Time::Writers(7)),
            ),
            (
                "echo with a new time",
                8,
                Some(Known {
                    is_echo: true,
                    ..known(7)
                }),
                None,
            ),
            ("sent again", 7, Some(same(7)), None),
            (
                "back to the same value",
                8,
                Some(same(7)),
                Some(Time::Writers(8)),
            ),
            (
                "a little ahead",
                10_500,
                Some(known(7)),
                Some(Time::Writers(10_500)),
            ),
            (
                "too far ahead",
                10_501,
                Some(known(7)),
                Some(Time::Arrival(10_000)),
            ),
            (
                "end of time",
                u64::MAX,
                Some(known(10_400)),
                Some(Time::Arrival(10_400)),
            ),
            (
                "end of time, sent again",
                u64::MAX,
                Some(repeated(10_400)),
                None,
            ),
            (
                "after a time that is ahead now",
                7,
                Some(known(99_999)),
                Some(Time::Writers(7)),
            ),
        ] {
            assert_eq!(clock.order(ts, known), expected, "{case}");
        }
    }
}
