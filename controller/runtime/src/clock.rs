//! The time of one run: what the system clock showed at the start, plus the time that has passed since.
//! Setting the system clock thus moves no deadline, ends no cool-down and ages no evidence. Stored times are
//! such times too, so that a restart may begin before them.
//!
//! Times that are only compared within a run are [`Instant`]s. The system clock is for people and other machines.

use std::time::Instant;

use ombre_release::duration::{Millis, Moment};
pub use ombre_store::clock::wall;

/// A clock that never goes back.
#[derive(Clone, Debug)]
pub struct Clock {
    begun: Moment,
    source: Source,
}

#[derive(Clone, Debug)]
enum Source {
    /// The system, and when the run began.
    Machine(Instant),
    /// A clock that a test sets.
    #[cfg(any(test, feature = "testing"))]
    Hand(hand::Hand),
}

impl Clock {
    /// Begins a run now.
    #[must_use]
    pub fn start() -> Self {
        Self {
            begun: wall(),
            source: Source::Machine(Instant::now()),
        }
    }

    /// The time of this run, by which releases are moved.
    #[must_use]
    pub fn now(&self) -> Moment {
        let passed = match &self.source {
            Source::Machine(begun) => {
                Millis::new(u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX))
            }
            #[cfg(any(test, feature = "testing"))]
            Source::Hand(hand) => hand.passed(),
        };
        self.begun.after(passed)
    }

    /// The system clock, to compare with clocks of other machines.
    #[must_use]
    pub fn wall(&self) -> Moment {
        match &self.source {
            Source::Machine(_) => wall(),
            #[cfg(any(test, feature = "testing"))]
            Source::Hand(hand) => hand.wall(),
        }
    }
}

/// A system clock that tests set.
#[cfg(any(test, feature = "testing"))]
#[expect(clippy::panic, reason = "a test that cannot go on must stop")]
pub mod hand {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{Clock, Millis, Moment, Source};

    #[derive(Clone, Debug)]
    pub struct Hand {
        wall: Arc<AtomicU64>,
        passed: Arc<AtomicU64>,
    }

    impl Hand {
        /// A system whose clock shows this time.
        pub fn at(wall: Moment) -> Self {
            Self {
                wall: Arc::new(AtomicU64::new(wall.unix_millis())),
                passed: Arc::default(),
            }
        }

        /// The clock of a run that begins now.
        pub fn start(&self) -> Clock {
            let source = Self {
                wall: Arc::clone(&self.wall),
                passed: Arc::default(),
            };
            Clock {
                begun: self.wall(),
                source: Source::Hand(source),
            }
        }

        pub(super) fn wall(&self) -> Moment {
            Moment::from_unix_millis(self.wall.load(Ordering::Relaxed))
        }

        pub(super) fn passed(&self) -> Millis {
            Millis::new(self.passed.load(Ordering::Relaxed))
        }
    }

    impl Clock {
        fn hand(&self) -> &Hand {
            match &self.source {
                Source::Hand(hand) => hand,
                Source::Machine(_) => panic!("this clock cannot be set"),
            }
        }

        /// Lets time pass.
        pub fn pass(&self, span: Millis) {
            let hand = self.hand();
            hand.passed.fetch_add(span.get(), Ordering::Relaxed);
            hand.wall.fetch_add(span.get(), Ordering::Relaxed);
        }

        /// Sets the system clock.
        pub fn set(&self, wall: Moment) {
            let hand = self.hand();
            hand.wall.store(wall.unix_millis(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::hand::Hand;
    use super::*;

    #[test]
    fn run_time_ignores_changes_of_the_system_clock() {
        let at = Moment::from_unix_millis;
        let machine = Hand::at(at(1_000_000));
        let clock = machine.start();
        clock.pass(Millis::new(5));
        assert_eq!((clock.now(), clock.wall()), (at(1_000_005), at(1_000_005)));
        clock.set(at(400));
        clock.pass(Millis::new(5));
        assert_eq!((clock.now(), clock.wall()), (at(1_000_010), at(405)));
        clock.set(at(9_000_000));
        assert_eq!(clock.now(), at(1_000_010));
        assert_eq!(machine.start().now(), at(9_000_000), "the next run");
    }

    #[test]
    fn system_clock_advances() {
        let before = wall();
        let clock = Clock::start();
        assert!(clock.now() >= before);
        assert!(clock.now() >= clock.begun);
    }
}
