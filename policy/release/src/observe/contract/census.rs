//! Counts the users who got each field, in one pass over the responses of an endpoint. That tells which few fields are
//! worth a test.

use std::collections::HashMap;

use ombre_plan::json::{Kind, Step};

use super::outline::{Node, Outline, PathId, container};
use crate::finding::Count;
use crate::tick::{Side, Sides};

/// An object is a map if its users get more different keys than this, and more than twice as many as one response has.
/// Fewer may be the fields of several operations at one endpoint, as in JSON-RPC.
const MAP_KEYS: usize = 256;

pub(super) struct Census<'r> {
    /// In the order of their first appearance, so that the result does not depend on the hasher.
    tallies: Vec<Tally<'r>>,
    positions: HashMap<PathId, usize>,
}

/// One path.
struct Tally<'r> {
    node: &'r Node,
    outline: &'r Outline,
    users: Sides<Users>,
    /// The different keys below it, and the most in one response.
    keys: usize,
    most_children: usize,
}

/// The users of one build who got a path.
#[derive(Default)]
struct Users {
    all: u32,
    blank: u32,
    /// These are by position in [`Kind::TYPES`].
    anywhere: [u32; 5],
    everywhere: [u32; 5],
    read: [u32; 5],
}

/// A path that has one type throughout some response of the stable build, and lacks it in another response.
pub(super) struct Gap<'r> {
    pub(super) node: &'r Node,
    /// A response that has the path.
    pub(super) outline: &'r Outline,
    pub(super) kind: Kind,
    /// The users who lacked it, among those who got its container.
    pub(super) lacking: Sides<Count>,
    /// Those of the candidate who got it, or its container, without data.
    pub(super) blank: u64,
    /// Whether only some elements of a list had it, in a response of the stable build.
    pub(super) is_partial: bool,
    /// Whether it is a key of a map.
    pub(super) is_entry: bool,
}

impl<'r> Census<'r> {
    pub(super) fn of(outlines: impl Iterator<Item = (&'r Outline, Sides<u32>)>) -> Self {
        let (mut tallies, mut positions) = (Vec::<Tally<'_>>::new(), HashMap::new());
        for (outline, users) in outlines {
            for node in outline.nodes() {
                let at = *positions.entry(node.path).or_insert(tallies.len());
                if at == tallies.len() {
                    tallies.push(Tally::new(node, outline));
                }
                if let Some(tally) = tallies.get_mut(at) {
                    tally.add(node, users);
                }
            }
        }
        let mut census = Self { tallies, positions };
        census.count_keys();
        census
    }

    pub(super) const fn paths(&self) -> usize {
        self.tallies.len()
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = Gap<'r>> {
        let each = move |tally| {
            Kind::TYPES
                .into_iter()
                .filter_map(move |it| self.gap(tally, it))
        };
        self.tallies.iter().flat_map(each)
    }

    fn count_keys(&mut self) {
        let keys = self.tallies.iter().map(|it| it.node);
        let keys = keys.filter(|it| matches!(it.field.step, Step::Key(_)));
        let objects = Vec::from_iter(keys.filter_map(|it| self.positions.get(&it.parent)));
        for at in objects {
            if let Some(object) = self.tallies.get_mut(*at) {
                object.keys += 1;
            }
        }
    }

    fn gap(&self, tally: &Tally<'r>, kind: Kind) -> Option<Gap<'r>> {
        let stable = &tally.users.stable;
        if of_kind(stable.everywhere, kind) == 0 {
            return None;
        }
        let step = tally.node.field.step;
        let parent = self.positions.get(&tally.node.parent);
        let parent = parent.and_then(|at| self.tallies.get(*at));
        let lacking = Sides::of(|side| {
            let own = &tally.users[side];
            let containers = parent.map_or(0, |it| of_kind(it.users[side].read, container(step)));
            let trials = containers.max(own.all.into());
            Count::from((trials - of_kind(own.anywhere, kind), trials))
        });
        let blank = |it: &Tally<'_>| u64::from(it.users.candidate.blank);
        let nested = parent.filter(|it| it.node.field.step != Step::Body || step == Step::Element);
        (lacking.candidate.hits + lacking.stable.hits > 0).then(|| Gap {
            node: tally.node,
            outline: tally.outline,
            kind,
            lacking,
            blank: blank(tally) + nested.map_or(0, blank),
            is_partial: of_kind(stable.anywhere, kind) > of_kind(stable.everywhere, kind),
            is_entry: matches!(step, Step::Key(_)) && parent.is_some_and(Tally::is_map),
        })
    }
}

impl<'r> Tally<'r> {
    fn new(node: &'r Node, outline: &'r Outline) -> Self {
        Self {
            node,
            outline,
            users: Sides::default(),
            keys: 0,
            most_children: 0,
        }
    }

    fn add(&mut self, node: &Node, users: Sides<u32>) {
        self.most_children = self.most_children.max(node.children.into());
        for side in Side::BOTH.into_iter().filter(|it| users[*it] > 0) {
            self.users[side].add(node, users[side]);
        }
    }

    fn is_map(&self) -> bool {
        self.keys > MAP_KEYS.max(2 * self.most_children)
    }
}

impl Users {
    fn add(&mut self, node: &Node, users: u32) {
        self.all += users;
        self.blank += u32::from(node.is_blank()) * users;
        for (counts, kinds) in [
            (&mut self.anywhere, node.field.anywhere),
            (&mut self.everywhere, node.field.everywhere),
            (&mut self.read, node.field.read),
        ] {
            for (count, kind) in counts.iter_mut().zip(Kind::TYPES) {
                *count += u32::from(kinds.has(kind)) * users;
            }
        }
    }
}

fn of_kind(counts: [u32; 5], kind: Kind) -> u64 {
    let found = Kind::TYPES.into_iter().zip(counts).find(|it| it.0 == kind);
    found.map_or(0, |(_, count)| count.into())
}

impl Gap<'_> {
    /// Whether the candidate has never given it.
    pub(super) const fn has_vanished(&self) -> bool {
        self.lacking.candidate.hits == self.lacking.candidate.trials
    }

    /// Grows with the evidence that a test would find.
    pub(super) fn weight(&self) -> f64 {
        let Sides { candidate, stable } = self.lacking;
        (candidate.ratio() - stable.ratio()) * candidate.trials.min(stable.trials) as f64
    }
}
