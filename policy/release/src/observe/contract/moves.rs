//! Compares each user with itself. A service with four callers never has enough users for the test on users, but a caller
//! whose responses change exactly when it moves says as much.

use crate::finding::Count;
use crate::tick::Sides;

/// The evidence about one field or property.
#[derive(Debug, Default)]
pub(super) struct Moves {
    users: u64,
    nats: f64,
    /// Whether it comes and goes for some user of the stable build, or the candidate has given it to anybody.
    is_refuted: bool,
}

impl Moves {
    /// Takes the affected ones among the responses of one user.
    pub(super) fn add(&mut self, Sides { candidate, stable }: Sides<Count>) {
        self.is_refuted |=
            candidate.hits < candidate.trials || (1..stable.trials).contains(&stable.hits);
        if stable.hits == 0 && stable.trials > 0 && candidate.trials > 0 {
            self.users += 1;
            self.nats += ln_choose(stable.trials, candidate.trials);
        }
    }

    /// The users who have lost it with their move, and how unlikely that order of their responses is by chance.
    pub(super) const fn evidence(&self) -> (u64, f64) {
        if self.is_refuted {
            (0, 0.0)
        } else {
            (self.users, self.nats)
        }
    }
}

/// The logarithm of the number of ways to mix two runs of these lengths.
fn ln_choose(before: u64, after: u64) -> f64 {
    (1..=after)
        .map(|it| ((before + it) as f64 / it as f64).ln())
        .sum()
}
