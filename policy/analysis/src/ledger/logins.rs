//! People who get another group under another id. They count for their first group but may act on the later one, which
//! pulls the lift towards zero. Often only buyers sign in, so their share of all units says little about that.

use super::scheme::{Reading, Scheme};
use crate::comparison::MIN_UNITS;
use crate::moments::Sign;
use crate::people::{FactKind, Id, Person};
use crate::verdict::{MAX_SEVERAL_SHARE, Verdict};

/// The share of converters that a user id may move first. With two equal groups, it hides a fifth of the lift.
const MAX_MOVED_SHARE: f64 = 0.1;

/// How logins affect the first goal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Logins {
    /// The people whose user id gave them another group, or none.
    pub moved: u64,
    /// The most visitor ids that one user id has come with.
    pub most_browsers: usize,
    converters: u64,
    /// Those whom their user id moved in an earlier request.
    moved_before: u64,
    /// Those who had another group by then, under any id.
    mixed: u64,
}

/// When a person first got another group.
#[derive(Clone, Copy)]
pub(super) struct Switch {
    /// In an exposure under any other id.
    pub(super) exposed_ms: Option<u64>,
    /// Because of the user id.
    moved_ms: Option<u64>,
}

impl Switch {
    pub(super) fn find(
        scheme: &Scheme,
        reading: Reading,
        person: &Person<'_>,
        group: usize,
    ) -> Self {
        let elsewhere = |id: &Id| {
            let first = scheme.exposures(&id.facts).min()?;
            scheme
                .exposures(&id.facts)
                .all(|it| it.group != Some(group))
                .then_some(first.at_ms)
        };
        let exposed_ms = person.ids().filter_map(elsewhere).min();
        let facts = &person.owner().facts;
        let moved_ms = if scheme.exposures(facts).next().is_some() {
            exposed_ms
        } else if reading.login_can_exit {
            let logins = facts
                .iter()
                .filter(|it| matches!(it.kind, FactKind::Visitor(_)));
            logins.map(|login| login.at_ms).min()
        } else {
            None
        };
        Self {
            exposed_ms,
            moved_ms,
        }
    }
}

impl Logins {
    pub(super) fn count(&mut self, sign: Sign, switch: Switch, converted_ms: Option<u64>) {
        sign.count(&mut self.moved, switch.moved_ms.is_some().into());
        let Some(converted_ms) = converted_ms else {
            return;
        };
        let was_moved = switch.moved_ms.is_some_and(|at| at < converted_ms);
        let is_mixed = switch
            .exposed_ms
            .or(switch.moved_ms)
            .is_some_and(|at| at <= converted_ms);
        sign.count(&mut self.converters, 1);
        sign.count(&mut self.moved_before, was_moved.into());
        sign.count(&mut self.mixed, is_mixed.into());
    }

    /// Whether a verdict would mislead. Mixing cannot produce a winner, but it can produce a tie.
    pub(super) fn undermine(&self, verdict: Verdict) -> bool {
        let share = |count| count as f64 / self.converters.max(MIN_UNITS) as f64;
        match verdict {
            Verdict::NotTrustworthy(_) => false,
            Verdict::NoDifference if share(self.mixed) > MAX_SEVERAL_SHARE => true,
            _ => share(self.moved_before) > MAX_MOVED_SHARE,
        }
    }
}
