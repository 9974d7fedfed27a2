//! Whether the release loop keeps up. On a starved machine, deadlines stand still and rollbacks come late.

use ombre_release::duration::{Millis, Moment};

/// A tick is late when it comes this long after it was due.
const LATE: Millis = Millis::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Lag {
    due: Option<Moment>,
    /// The delays of the last two ticks. A single late one was only a pause.
    delays: [Millis; 2],
}

impl Lag {
    pub(super) fn tick(&mut self, interval: Millis, now: Moment) {
        let due = self.due.replace(now.after(interval)).unwrap_or(now);
        self.delays = [now.since(due), self.delays[0]];
    }

    /// By how much the loop is behind, if it is.
    pub(super) fn at(&self, now: Moment) -> Option<Millis> {
        let [last, earlier] = self.delays;
        Some(now.since(self.due?).max(last.min(earlier))).filter(|lag| *lag >= LATE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loop_is_behind_while_its_ticks_are_late() {
        let at = |second| Moment::default().after(Millis::from_secs(second));
        for (name, ticks, now, expected) in [
            ("on time", &[1, 2, 3][..], 4, None),
            ("stuck", &[1, 2], 33, Some(30)),
            ("after a pause", &[1, 2, 40], 40, None),
            ("starved", &[1, 22, 43], 43, Some(20)),
            ("recovered", &[1, 22, 43, 44], 44, None),
        ] {
            let mut lag = Lag::default();
            ticks
                .iter()
                .for_each(|tick| lag.tick(Millis::from_secs(1), at(*tick)));
            assert_eq!(lag.at(at(now)), expected.map(Millis::from_secs), "{name}");
        }
    }
}
