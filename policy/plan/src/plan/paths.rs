//! Finds the route for host, path and method. Each host has a tree of path segments, stored in flat tables:
//! a lookup costs a few hashes per segment, however many routes there are.

mod lenient;

use arrayvec::ArrayVec;
use serde::{Deserialize, Serialize};

use super::records::{self, Record};
use super::table::LabelTable;
use crate::pattern::Pattern;
use crate::vocabulary::Methods;

const MAX_HOST: usize = 253;

/// The trees of all hosts. The node number 0 means "none".
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Paths {
    pub(super) text: String,
    /// The root node of each host name in lower case, in the scope of its [`Tree`].
    pub(super) exact_hosts: LabelTable,
    /// The same for `*.` hosts, without the `*.`.
    pub(super) below_hosts: LabelTable,
    pub(super) any_host: u32,
    /// Static segments to child nodes; the scope is the parent node. A segment that is not in folded form is here
    /// a second time in that form, with [`FOLDED`] in its scope.
    pub(super) statics: LabelTable,
    /// One [`PathNode`] each: where its lists begin. They end where those of the next node begin.
    #[serde(with = "records")]
    pub(super) nodes: Vec<Record>,
    pub(super) pattern_edges: Vec<PatternEdge>,
    pub(super) patterns: Vec<Pattern>,
    pub(super) ends: Vec<End>,
    /// The methods that routes name, by their numbers.
    pub(super) methods: Vec<String>,
}

/// Routes that compete for requests: those of one bound service, or of all other services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tree {
    /// The scope of its hosts; 0 for the services that are not bound.
    pub(super) scope: u32,
    pub(super) any_host: u32,
}

/// The bit in a scope that marks folded segments.
pub(super) const FOLDED: u32 = 1 << 31;

/// A position between two segments.
struct PathNode<'p> {
    patterns: &'p [PatternEdge],
    /// The child after `{param}`.
    param: u32,
    /// The routes that end here.
    ends: &'p [End],
    /// The routes that continue with `{*rest}`.
    rest: &'p [End],
}

/// The method of a request, as routes see it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AskedMethod {
    pub(super) own: Methods,
    /// Counts where no route names the request's own method.
    pub(super) instead: Methods,
}

/// A child after `{param:regex}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PatternEdge {
    pub(super) pattern: u32,
    pub(super) node: u32,
}

/// A route for some methods. In each list, routes for all methods come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    pub(super) methods: Methods,
    pub(super) route: u32,
}

impl Paths {
    pub(super) const fn unbound(&self) -> Tree {
        Tree {
            scope: 0,
            any_host: self.any_host,
        }
    }

    /// The most specific route: exact hosts before `*.` hosts before any, then segment by segment
    /// static text before patterns before parameters before rests, then named methods before any.
    pub(super) fn find(
        &self,
        tree: Tree,
        host: &[u8],
        path: &[&[u8]],
        method: AskedMethod,
    ) -> Option<u32> {
        self.by_host(tree, host, |root| self.walk(root, path, method))
    }

    /// The set of this one method. It is empty when no route names it.
    pub(super) fn method(&self, name: &[u8]) -> Methods {
        let number = self
            .methods
            .iter()
            .position(|known| known.as_bytes() == name);
        number.map_or(Methods::NONE, Methods::numbered)
    }

    /// What `walk` finds from the most specific host on.
    fn by_host(&self, tree: Tree, host: &[u8], walk: impl Fn(u32) -> Option<u32>) -> Option<u32> {
        self.in_named_host(tree.scope, host, &walk)
            .or_else(|| walk(tree.any_host))
    }

    fn in_named_host(
        &self,
        scope: u32,
        authority: &[u8],
        walk: impl Fn(u32) -> Option<u32>,
    ) -> Option<u32> {
        if self.exact_hosts.is_empty() && self.below_hosts.is_empty() {
            return None;
        }
        let mut lower = ArrayVec::<u8, MAX_HOST>::new();
        lower.try_extend_from_slice(bare_host(authority)).ok()?;
        lower.make_ascii_lowercase();
        // Envoy adds `-shadow` to the host of a request that it mirrors. Such a copy is decided like its original,
        // unless a route names its host.
        let copied = lower.strip_suffix(b"-shadow");
        self.by_name(scope, &lower, &walk)
            .or_else(|| self.by_name(scope, copied?, &walk))
    }

    fn by_name(
        &self,
        scope: u32,
        mut name: &[u8],
        walk: impl Fn(u32) -> Option<u32>,
    ) -> Option<u32> {
        let exact = self.exact_hosts.find(&self.text, scope, name);
        if let Some(route) = exact.and_then(&walk) {
            return Some(route);
        }
        while let Some(dot) = name.iter().position(|byte| *byte == b'.') {
            name = name.get(dot.saturating_add(1)..).unwrap_or_default();
            let root = self.below_hosts.find(&self.text, scope, name);
            if let Some(route) = root.and_then(&walk) {
                return Some(route);
            }
        }
        None
    }

    /// Visits every node at most once, because each has one parent. The longest template limits the depth.
    fn walk(&self, number: u32, path: &[&[u8]], method: AskedMethod) -> Option<u32> {
        let node = self.node(number)?;
        let Some((segment, after)) = path.split_first() else {
            return end(node.ends, method).or_else(|| end(node.rest, method));
        };
        self.statics
            .find(&self.text, number, segment)
            .and_then(|child| self.walk(child, after, method))
            .or_else(|| self.walk_patterns(node.patterns, segment, after, method))
            .or_else(|| {
                let is_param = node.param != 0 && !segment.is_empty();
                is_param.then(|| self.walk(node.param, after, method))?
            })
            .or_else(|| end(node.rest, method))
    }

    fn walk_patterns(
        &self,
        edges: &[PatternEdge],
        segment: &[u8],
        after: &[&[u8]],
        method: AskedMethod,
    ) -> Option<u32> {
        edges.iter().find_map(|edge| {
            let pattern = self.patterns.get(edge.pattern as usize)?;
            let is_match = pattern.matches(segment);
            is_match.then(|| self.walk(edge.node, after, method))?
        })
    }

    fn node(&self, number: u32) -> Option<PathNode<'_>> {
        let [node, next] = self.nodes.get(number as usize..)?.first_chunk()?;
        let ([patterns, param, ends, rest], [patterns_end, _, rest_end, _]) = (*node, *next);
        Some(PathNode {
            patterns: run(&self.pattern_edges, patterns, patterns_end),
            param,
            ends: run(&self.ends, ends, rest),
            rest: run(&self.ends, rest, rest_end),
        })
    }
}

fn end(ends: &[End], method: AskedMethod) -> Option<u32> {
    let first = |method| {
        let mut ends = ends.iter();
        ends.find(|end| end.methods == Methods::ANY || end.methods.overlaps(method))
    };
    let found = first(method.own);
    let found = match method.instead {
        Methods::NONE => found,
        // Routes for all methods come last, so this finds a named one if there is any.
        instead => found
            .filter(|end| end.methods != Methods::ANY)
            .or_else(|| first(instead)),
    };
    found.map(|end| end.route)
}

fn run<T>(list: &[T], start: u32, end: u32) -> &[T] {
    list.get(start as usize..end as usize).unwrap_or_default()
}

/// The host of an authority. A host name may end with a dot; it is the same name.
pub(crate) fn bare_host(authority: &[u8]) -> &[u8] {
    let host = without_port(authority);
    host.strip_suffix(b".").unwrap_or(host)
}

/// `shop.example.com:8080` without its port. An IPv6 literal ends with `]` and keeps its colons.
fn without_port(authority: &[u8]) -> &[u8] {
    let colon = authority.iter().rposition(|byte| *byte == b':');
    let split = colon.and_then(|colon| authority.split_at_checked(colon));
    match split {
        Some((host, port)) if port.iter().skip(1).all(u8::is_ascii_digit) => host,
        _ => authority,
    }
}
