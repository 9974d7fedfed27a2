//! A trial moves requests to the stable version to see whose fault it is. A test moves one user, one route or the last
//! step, and a probe moves a part of a candidate's share. Each step of a rollback is also checked for the harm that it does.

use super::phase::Origin;
use crate::finding::Count;
use crate::settings::Guards;
use crate::triggers::relative::is_lower;
use crate::wilson;

/// The evidence, in nats, that the stable version does not have the fault.
pub(super) const CERTAIN: f64 = 10.0;
/// So many answers of a version end its probe.
pub(super) const ANSWERS: u64 = 5;
/// The least number of requests that a move is judged by.
pub(super) const ENOUGH: u64 = 20;
/// How much higher a ratio must be to count as worse: nothing is taken back for little.
pub(super) const WORSE: f64 = 0.02;

/// The requests that show a fault.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Trial {
    /// At the candidate before the move, and without the fault.
    pub(crate) before: Count,
    pub(crate) usual: Count,
    /// The highest ratio that the fault could have now, where `before` may lack good requests.
    pub(crate) most: Option<f64>,
    /// Since the move: at the stable version, and those that the candidate has kept.
    pub(crate) moved: Count,
    pub(crate) kept: Count,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The fault is the candidate's.
    Own,
    /// It has ended at the candidate too.
    Ended,
    /// The stable version has it too.
    Shared,
}

impl Trial {
    /// What the moved requests are compared with. A fault of both versions may end during the trial, so earlier
    /// requests count only if the candidate has no others.
    pub(super) const fn reference(&self) -> Count {
        if self.kept.trials == 0 {
            self.before
        } else {
            self.kept
        }
    }

    /// `None` while more requests are needed.
    pub(crate) fn verdict(&self, guards: &Guards) -> Option<Verdict> {
        let Self {
            before,
            usual,
            most,
            moved,
            kept,
        } = *self;
        if kept.trials == 0 {
            // Without a control group, two thirds of the excess must be gone.
            let third = |before: f64| usual.ratio() + (before - usual.ratio()) / 3.0;
            let expected = wilson::lower(before.hits, before.trials).min(most.unwrap_or(1.0));
            let good = (moved.trials.saturating_sub(moved.hits), moved.trials);
            if moved.trials >= 2 * ANSWERS
                && moved.ratio() <= third(expected)
                && wilson::evidence(good, 1.0 - expected) > CERTAIN
            {
                return Some(Verdict::Own);
            }
            let goes_on = wilson::lower(moved.hits, moved.trials) > third(before.ratio());
            return (moved.hits >= ANSWERS && goes_on).then_some(Verdict::Shared);
        }
        let is_opposite =
            moved.hits == 0 && kept.hits == kept.trials && kept.trials.min(moved.trials) >= ANSWERS;
        if is_opposite || wilson::contrast(kept.pair(), moved.pair()) > CERTAIN {
            return Some(Verdict::Own);
        }
        if wilson::contrast(before.pair(), kept.pair()) > CERTAIN
            && kept.ratio() < before.ratio() / 4.0
            && !is_lower(moved.pair(), kept.pair())
        {
            return Some(Verdict::Ended);
        }
        let is_alike = guards.relative.times * moved.ratio() >= kept.ratio();
        (is_alike && moved.hits >= 2 * ANSWERS && moved.trials >= guards.min_requests)
            .then_some(Verdict::Shared)
    }
}

impl Origin {
    /// How many more of the requests surely fail than before the rollback.
    pub(super) fn more_failed(&self, (failed, all): (u64, u64)) -> f64 {
        wilson::lower(failed, all) - self.failure_rate.fraction()
    }

    /// The same for slow requests. The rollback can be their cause only if it has more than doubled the load of the
    /// stable version. Otherwise they point to a busy machine, where the candidate would be no faster.
    pub(super) fn more_slow(&self, (slow, timed): (u64, u64)) -> f64 {
        if self.first_share().fraction() <= 0.5 {
            return 0.0;
        }
        wilson::lower(slow, timed) - self.slow_rate.fraction()
    }
}
