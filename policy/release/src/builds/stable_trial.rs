//! How the stable slot has done since it got all users. That decides whether an undo or a return is reverted, and how long
//! the other slot is kept.

use ombre_plan::outcomes::Payload;

use crate::duration::Moment;
use crate::finding::Count;
use crate::health::{Monitor, is_far_above};

/// So many requests prove a slot, or show that it refuses them all.
const ENOUGH: u64 = 20;

/// The record of a slot since it became stable.
#[derive(Debug, Clone, Copy, Default)]
pub struct StableTrial {
    since: Moment,
    /// The error ratio of the slot that was stable before, if that was failing.
    before: f64,
    failing: Option<Count>,
    /// The successes among its requests.
    successes: Count,
    /// The corrupt ones among its sampled bodies. Filters take that sample only after an undo.
    corrupt: Count,
    is_proven: bool,
}

impl StableTrial {
    /// A trial that begins now.
    #[must_use]
    pub fn new(now: Moment) -> Self {
        Self {
            since: now,
            ..Self::default()
        }
    }

    /// The trial of the other slot, which has become stable.
    #[must_use]
    pub fn switched(&self, now: Moment) -> Self {
        Self {
            before: self.failing.map_or(0.0, |count| count.ratio()),
            ..Self::new(now)
        }
    }

    /// Takes a sampled body of the slot.
    pub fn observe_body(&mut self, payload: &Payload) {
        let is_corrupt = matches!(payload, Payload::Corrupt);
        self.corrupt = self.corrupt + (is_corrupt.into(), 1).into();
    }

    /// Follows the slot's health. A few corrupt bodies may be an old bug, which the operator prefers to the new one.
    pub fn observe(&mut self, slot: &Monitor) {
        let corrupt = Some(self.corrupt).filter(|it| it.ratio() > 0.5);
        let undecodable = corrupt.filter(|it| it.trials >= ENOUGH);
        self.failing = slot.health().failing().or(undecodable);
        self.successes = slot.successes_since(self.since);
        let Count { hits, trials } = self.successes;
        self.is_proven |= trials >= ENOUGH && hits > 0 && self.failing.or(corrupt).is_none();
    }

    /// The failed and all recent requests, while the slot is failing.
    #[must_use]
    pub const fn failing(&self) -> Option<Count> {
        self.failing
    }

    /// Its requests, if there were some and none has succeeded.
    #[must_use]
    pub fn unserved(&self) -> Option<Count> {
        let Count { hits, trials } = self.successes;
        (hits == 0 && trials > 0).then(|| (trials, trials).into())
    }

    /// The same, once that is no chance and the slot before it did better. A stopped slot behind a proxy may answer 404.
    #[must_use]
    pub fn refusing(&self) -> Option<Count> {
        self.unserved()
            .filter(|count| count.trials >= ENOUGH && is_far_above(*count, self.before))
    }

    /// Whether the slot has served well since it became stable.
    #[must_use]
    pub const fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Whether it has failed from the start, and more than the slot before it.
    #[must_use]
    pub fn is_worse(&self) -> bool {
        !self.is_proven && self.failing.is_some_and(|it| is_far_above(it, self.before))
    }
}
