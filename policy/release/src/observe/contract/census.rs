//! Counts the users who got each field, in one pass over the responses of an endpoint. That tells which few fields are
//! worth a test.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use ombre_plan::json::{Kind, Step};

use super::outline::{Node, Outline, PathId, container};
use crate::finding::Count;
use crate::tick::{Side, Sides};

/// An object is a map if its users get more different keys than this, and more than twice as many as one response has.
/// Fewer may be the fields of several operations at one endpoint, as in JSON-RPC.
const MAP_KEYS: usize = 256;
/// A build that renames every key of an object makes two generations of them.
const GENERATIONS: usize = 3;
/// Fewer may be an optional field that gave way to another, and a renamed one.
const REPLACEMENTS: usize = 3;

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
    /// The responses that have it.
    outlines: usize,
    /// The positions from the first to the last of these, among all responses.
    span: Range<usize>,
    keys: Keys,
}

/// The keys below one path.
#[derive(Default)]
struct Keys {
    different: usize,
    most_at_once: usize,
    /// The positions of the responses that have brought a new one.
    arrivals: BTreeSet<usize>,
    /// The positions after the last response with each.
    departures: BTreeSet<usize>,
    /// Whether one has come back after a response without it.
    has_returned: bool,
    /// Whether one is in every response.
    has_fixed: bool,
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
    /// Whether new keys keep replacing those of its object, as in a map of the users who are online.
    pub(super) is_transient: bool,
}

impl<'r> Census<'r> {
    pub(super) fn of(outlines: impl Iterator<Item = (&'r Outline, Sides<u32>)>) -> Self {
        let (mut tallies, mut positions) = (Vec::<Tally<'_>>::new(), HashMap::new());
        for (position, (outline, users)) in outlines.enumerate() {
            for node in outline.nodes() {
                let at = *positions.entry(node.path).or_insert(tallies.len());
                if at == tallies.len() {
                    tallies.push(Tally::new(node, outline, position));
                }
                if let Some(tally) = tallies.get_mut(at) {
                    tally.add(node, users, position);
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
        let keys = self.tallies.iter();
        let keys = keys.filter(|it| matches!(it.node.field.step, Step::Key(_)));
        let keys = Vec::from_iter(keys.map(|it| (it.node.parent, it.span.clone(), it.outlines)));
        for (parent, span, outlines) in keys {
            let at = self.positions.get(&parent);
            if let Some(object) = at.and_then(|at| self.tallies.get_mut(*at)) {
                object.keys.add(&span, outlines);
                object.keys.has_fixed |= outlines == object.outlines;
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
        let siblings = parent.filter(|_| matches!(step, Step::Key(_)));
        (lacking.candidate.hits + lacking.stable.hits > 0).then(|| Gap {
            node: tally.node,
            outline: tally.outline,
            kind,
            lacking,
            blank: blank(tally) + nested.map_or(0, blank),
            is_partial: of_kind(stable.anywhere, kind) > of_kind(stable.everywhere, kind),
            is_entry: siblings.is_some_and(|it| it.keys.are_entries()),
            is_transient: siblings.is_some_and(|it| it.keys.are_transient()),
        })
    }
}

impl<'r> Tally<'r> {
    fn new(node: &'r Node, outline: &'r Outline, position: usize) -> Self {
        Self {
            node,
            outline,
            users: Sides::default(),
            outlines: 0,
            span: position..position,
            keys: Keys::default(),
        }
    }

    fn add(&mut self, node: &Node, users: Sides<u32>, position: usize) {
        self.outlines += 1;
        self.span.end = position + 1;
        self.keys.most_at_once = self.keys.most_at_once.max(node.children.into());
        for side in Side::BOTH.into_iter().filter(|it| users[*it] > 0) {
            self.users[side].add(node, users[side]);
        }
    }
}

impl Keys {
    /// Adds a key that so many responses of this span have.
    fn add(&mut self, span: &Range<usize>, outlines: usize) {
        self.different += 1;
        self.arrivals.insert(span.start);
        self.departures.insert(span.end);
        self.has_returned |= outlines < span.len();
    }

    fn are_entries(&self) -> bool {
        self.different > MAP_KEYS.max(2 * self.most_at_once)
    }

    /// A young map may still have one of its first keys. Unlike optional fields, its others have left for good.
    fn are_transient(&self) -> bool {
        let replacements = self.arrivals.intersection(&self.departures).count();
        !self.has_fixed && self.arrivals.len() >= GENERATIONS
            || !self.has_returned && replacements >= REPLACEMENTS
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
