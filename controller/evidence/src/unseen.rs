//! The Envoys that serve and whose counters are not read. What they do to a candidate is not known, so while there are
//! any, no release takes a step.

use std::collections::BTreeMap;

use ombre_delivery::envoys::Envoy;

/// The Envoys whose counters are read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenEnvoys {
    /// How many have each `node.id`: it should be one.
    nodes: BTreeMap<String, usize>,
    /// The number of those whose `node.id` is not known.
    nameless: usize,
}

impl SeenEnvoys {
    /// Adds an Envoy.
    pub fn add(&mut self, node: Option<&str>) {
        match node {
            Some(node) => *self.nodes.entry(node.to_owned()).or_default() += 1,
            None => self.nameless += 1,
        }
    }

    /// Adds those of another source.
    pub fn merge(&mut self, other: Self) {
        for (node, number) in other.nodes {
            *self.nodes.entry(node).or_default() += number;
        }
        self.nameless += other.nameless;
    }

    /// Adds those of a source that may have the same Envoys.
    pub fn include(&mut self, other: &Self) {
        for (node, number) in &other.nodes {
            let known = self.nodes.entry(node.clone()).or_default();
            *known = (*known).max(*number);
        }
    }

    /// The `node.id`s that are known.
    pub fn names(&self) -> Vec<String> {
        self.nodes.keys().cloned().collect()
    }

    /// Their number.
    pub(crate) fn len(&self) -> usize {
        self.nodes.values().sum::<usize>() + self.nameless
    }

    /// The names of those of the `serving` Envoys that are not among these.
    pub fn lacks<'e>(mut self, serving: impl Iterator<Item = &'e Envoy>) -> Vec<String> {
        let unseen = serving.filter(|envoy| {
            let by_name = self.nodes.get_mut(envoy.id.name.as_str());
            let left = match by_name {
                Some(left) if *left > 0 => left,
                _ => &mut self.nameless,
            };
            let is_seen = *left > 0;
            *left = left.saturating_sub(1);
            !is_seen
        });
        unseen.map(|envoy| envoy.id.to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serving_envoys_are_compared_with_those_that_are_seen() {
        let serving = ["a", "b", "b"].map(Envoy::named);
        for (case, nodes, expected) in [
            ("none", &[][..], &["a", "b", "b"][..]),
            ("one of two", &[Some("a")], &["b", "b"]),
            (
                "one of two with the same name",
                &[Some("a"), Some("b")],
                &["b"],
            ),
            ("all by number", &[None, None, None], &[]),
            ("two by number", &[None, None], &["b"]),
            ("by name and number", &[Some("b"), None, Some("b")], &[]),
            (
                "others",
                &[Some("c"), Some("d"), Some("e")],
                &["a", "b", "b"],
            ),
        ] {
            let mut seen = SeenEnvoys::default();
            for node in nodes {
                seen.add(*node);
            }
            assert_eq!(seen.lacks(serving.iter()), expected, "{case}");
        }
    }
}
