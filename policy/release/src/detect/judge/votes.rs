//! How the last judgements voted, separately for errors and for slow requests.

use std::collections::VecDeque;

use schemars::JsonSchema;
use serde::Serialize;

use crate::settings::Sustained;
use crate::triggers::sustained::Breach;

/// The votes of the last judgements, counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Tally {
    /// In how many of the last `of` judgements the error ratio was above its limit.
    pub errors: usize,
    /// In how many the slow ratio was.
    pub slow: usize,
    /// How many of them are needed.
    pub need: usize,
    /// How many judgements are counted.
    pub of: usize,
    /// Whether the error breach is sustained.
    pub errors_sustained: bool,
    /// Whether the slow breach is sustained.
    pub slow_sustained: bool,
}

/// The votes as pairs of errors and slow, the newest last. Unknown ticks do not vote.
#[derive(Debug, Clone, Default)]
pub(super) struct Votes {
    cast: VecDeque<(bool, bool)>,
}

impl Votes {
    pub(super) fn cast(&mut self, settings: &Sustained, vote: (bool, bool)) {
        self.cast.push_back(vote);
        while self.cast.len() > settings.of as usize {
            self.cast.pop_front();
        }
    }

    /// Counts the votes. The votes say that a ratio stays above its limit, and the newest judgement that this is no
    /// chance: a fault that has just ended must move nothing.
    pub(super) fn tally(&self, settings: &Sustained, breach: &Breach, is_slower: bool) -> Tally {
        let need = settings.need as usize;
        let errors = self.cast.iter().filter(|vote| vote.0).count();
        let slow = self.cast.iter().filter(|vote| vote.1).count();
        Tally {
            errors,
            slow,
            need,
            of: settings.of as usize,
            errors_sustained: breach.errors.certain && errors >= need,
            slow_sustained: (breach.slow.certain || is_slower) && slow >= need,
        }
    }
}
