//! Joins ids into people. A visitor id belongs to the one user who signed in with it. One that several users share links
//! none of them, so a person is a user id with its visitor ids, and no chain grows through shared browsers.

use std::iter;

/// Something that a unit did.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Fact {
    /// When, or when first, in Unix milliseconds.
    pub at_ms: u64,
    /// What.
    pub kind: FactKind,
}

/// The kinds of facts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FactKind {
    /// It got the group at this position in this stratum.
    Exposure(i64, usize),
    /// It came while its group was stopped.
    Withheld,
    /// It reached the goals with this source: by so many requests, or by an event with this value.
    Goal(u32, f64),
    /// It is a visitor id, and came with this user id.
    User(u64),
    /// It is a user id, and came with this visitor id.
    Visitor(u64),
    /// It was minted, and no client has sent it back.
    Minted,
    /// It was minted, and came back.
    Returned,
}

/// Everything that is known of one id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Id {
    /// Its keyed hash.
    pub hash: u64,
    /// In any order.
    pub facts: Vec<Fact>,
}

/// The unit of analysis.
#[derive(Debug)]
pub struct Person<'a> {
    owner: &'a Id,
    visitors: Vec<&'a Id>,
}

impl Id {
    /// The id that stands for its person: that of its only user, or its own.
    pub fn owner(&self) -> u64 {
        let mut users = self.users();
        match (users.next(), users.next()) {
            (Some(user), None) if self.visitors().next().is_none() => user,
            _ => self.hash,
        }
    }

    /// The visitor ids that it came with, including shared ones.
    pub fn visitors(&self) -> impl Iterator<Item = u64> {
        self.facts.iter().filter_map(|fact| match fact.kind {
            FactKind::Visitor(visitor) => Some(visitor),
            _ => None,
        })
    }

    fn users(&self) -> impl Iterator<Item = u64> {
        self.facts.iter().filter_map(|fact| match fact.kind {
            FactKind::User(user) => Some(user),
            _ => None,
        })
    }
}

impl<'a> Person<'a> {
    /// The person for whom this id stands, if any. `find` looks up its [visitors](Id::visitors).
    pub fn of(owner: &'a Id, find: impl Fn(u64) -> Option<&'a Id>) -> Option<Self> {
        let visitors = owner
            .visitors()
            .filter_map(find)
            .filter(|id| id.owner() == owner.hash);
        (owner.owner() == owner.hash && !owner.facts.is_empty()).then(|| Self {
            owner,
            visitors: visitors.collect(),
        })
    }

    /// Its ids.
    pub fn ids(&self) -> impl Iterator<Item = &'a Id> + Clone {
        iter::once(self.owner).chain(self.visitors.iter().copied())
    }

    /// Whether it has entered the experiment.
    pub fn was_assigned(&self) -> bool {
        self.facts()
            .any(|fact| matches!(fact.kind, FactKind::Exposure(..) | FactKind::Withheld))
    }

    /// Whether it is in the sample of the hashes up to `last`. Its visitor ids decide, because signing in must not
    /// change a person's chance.
    pub fn is_sampled(&self, last: u64) -> bool {
        self.owner.visitors().min().unwrap_or(self.owner.hash) <= last
    }

    pub(crate) fn facts(&self) -> impl Iterator<Item = &'a Fact> + Clone {
        self.ids().flat_map(|id| &id.facts)
    }

    /// Its user id, or its only id.
    pub(crate) const fn owner(&self) -> &'a Id {
        self.owner
    }

    /// Whether it has signed in on a browser that other users have signed in on too.
    pub(crate) fn shares_browser(&self) -> bool {
        self.owner.visitors().count() > self.visitors.len()
    }

    pub(crate) const fn has_signed_in(&self) -> bool {
        !self.visitors.is_empty()
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.owner.users().nth(1).is_some()
    }

    pub(crate) fn is_one_time(&self) -> bool {
        !self.is_shared()
            && self
                .owner
                .facts
                .iter()
                .any(|fact| fact.kind == FactKind::Minted)
    }
}
