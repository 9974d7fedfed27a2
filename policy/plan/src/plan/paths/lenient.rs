//! Finds the route that a server may see that ignores case, blanks, last dots and a last slash. It is slower than the
//! walk for every request, and runs only while a route is disabled.

use super::{AskedMethod, FOLDED, Paths, Tree, end};
use crate::path::folded;

impl Paths {
    /// The most specific route; of two that differ only in what servers ignore, the one that is closer to the path.
    pub(in crate::plan) fn find_leniently(
        &self,
        tree: Tree,
        host: &[u8],
        path: &[&[u8]],
        method: AskedMethod,
    ) -> Option<u32> {
        self.by_host(tree, host, |root| self.walk_leniently(root, path, method))
    }

    /// Visits every node at most once, as the other walk.
    fn walk_leniently(&self, number: u32, path: &[&[u8]], method: AskedMethod) -> Option<u32> {
        let node = self.node(number)?;
        let here = || end(node.ends, method);
        let slash = || {
            let child = self.statics.find(&self.text, number, b"")?;
            end(self.node(child)?.ends, method)
        };
        let found = match path {
            [] => here().or_else(slash),
            [b""] => slash().or_else(here),
            [segment, after @ ..] => {
                let walk = |child| self.walk_leniently(child, after, method);
                let children = self.static_children(number, segment);
                let patterns = || {
                    let mut edges = node.patterns.iter();
                    edges.find_map(|edge| {
                        let is_match = self.matches_leniently(edge.pattern, segment);
                        is_match.then(|| walk(edge.node))?
                    })
                };
                let param = || (node.param != 0).then(|| walk(node.param))?;
                let mut children = children.into_iter().flatten();
                children.find_map(walk).or_else(patterns).or_else(param)
            }
        };
        found.or_else(|| end(node.rest, method))
    }

    /// The child for the segment as it is, the one in folded form, and one whose own folded form is the same.
    fn static_children(&self, number: u32, segment: &[u8]) -> [Option<u32>; 3] {
        let folded = folded(segment);
        let find = |scope, label| self.statics.find(&self.text, scope, label);
        let exact = find(number, segment);
        if folded.is_empty() {
            return [exact, None, None];
        }
        let lower = find(number, &folded).filter(|child| Some(*child) != exact);
        let other = find(number | FOLDED, &folded).filter(|child| Some(*child) != exact);
        [exact, lower, other]
    }

    fn matches_leniently(&self, pattern: u32, segment: &[u8]) -> bool {
        let pattern = self.patterns.get(pattern as usize);
        pattern.is_some_and(|pattern| pattern.matches(segment) || pattern.matches(&folded(segment)))
    }
}
