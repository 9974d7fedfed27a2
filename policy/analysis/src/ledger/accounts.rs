//! The counts that stand beside the statistics: actions by their fate, and people by their ids.

use super::scheme::Fate;
use crate::moments::Sign;
use crate::people::Person;
use crate::tally::Action;

/// The actions of one goal.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct GoalAccount {
    fates: [u64; 6],
    /// What the unmatched actions would add to a group's total.
    pub(super) unmatched: f64,
    pub(super) largest: Option<Outlier>,
    /// The units whose conversion window is still open.
    pub pending: u64,
    /// The unmatched actions of users who share a browser.
    pub on_shared_browsers: u64,
}

/// The unit with the largest total.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outlier {
    /// Its group.
    pub group: usize,
    /// The time of its first exposure.
    pub exposed_ms: u64,
    /// Its total.
    pub total: f64,
}

/// The people of an experiment, and the room that they take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// The units with a visitor id and a user id.
    pub signed_in: u64,
    /// Those that saw another group under another id.
    pub switched: u64,
    /// The visitor ids that several users share.
    pub shared: u64,
    /// By group, the minted ids that never came back.
    pub one_time: Vec<u64>,
    /// The sampled people who have entered the experiment.
    pub people: u64,
    /// The facts of all who have entered it, sampled or not.
    pub facts: u64,
    /// The facts of all others.
    pub strays: u64,
    /// The most facts that an id has had.
    pub most_facts: usize,
}

impl GoalAccount {
    /// The number of actions with this fate.
    pub fn count(&self, fate: Fate) -> u64 {
        self.fates.get(fate as usize).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, sign: Sign, fate: Fate) {
        if let Some(count) = self.fates.get_mut(fate as usize) {
            sign.count(count, 1);
        }
    }

    /// Reduces the values of a unit's actions so that its total stays within the cap at all times. Returns that total.
    pub(super) fn cap(&mut self, sign: Sign, actions: &mut [Action], cap: f64) -> f64 {
        actions.sort_unstable_by_key(|action| (action.at_ms, action.value.to_bits()));
        let (mut raw, mut capped) = (0.0_f64, 0.0);
        for action in actions {
            let was_within = raw == capped;
            raw += action.value;
            let before = std::mem::replace(&mut capped, raw.min(cap).max(-cap));
            if was_within && raw == capped {
                self.add(sign, Fate::Counted);
            } else {
                action.value = capped - before;
                self.add(sign, Fate::Capped);
            }
        }
        capped
    }

    pub(super) fn rank(&mut self, sign: Sign, unit: Outlier) {
        match sign {
            Sign::Add
                if self
                    .largest
                    .is_none_or(|largest| largest.total.abs() < unit.total.abs()) =>
            {
                self.largest = Some(unit)
            }
            Sign::Remove if self.largest == Some(unit) => self.largest = None,
            _ => {}
        }
    }
}

impl Census {
    pub(super) fn measure(&mut self, sign: Sign, person: &Person<'_>, is_sampled: bool) {
        let has_entered = person.was_assigned();
        sign.count(&mut self.people, (has_entered && is_sampled).into());
        for id in person.ids() {
            let total = if has_entered {
                &mut self.facts
            } else {
                &mut self.strays
            };
            sign.count(total, id.facts.len() as u64);
            self.most_facts = self.most_facts.max(id.facts.len());
        }
    }

    pub(super) fn classify(&mut self, sign: Sign, person: &Person<'_>, group: usize) {
        sign.count(&mut self.signed_in, person.has_signed_in().into());
        sign.count(&mut self.shared, person.is_shared().into());
        if let Some(count) = self.one_time.get_mut(group) {
            sign.count(count, person.is_one_time().into());
        }
    }
}
