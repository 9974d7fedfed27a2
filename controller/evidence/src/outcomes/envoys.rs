//! Keeps something for each Envoy, in bounded memory.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The most Envoys that have rows of their own.
pub(super) const MOST: usize = 1024;

/// Of more Envoys it keeps those with the lowest hash of their name: the same ones in each tick, from all zones.
#[derive(Clone, Debug, Default)]
pub(super) struct ByEnvoy<T>(BTreeMap<(u64, String), T>);

impl<T: Default> ByEnvoy<T> {
    /// `None` when there is no room for this Envoy.
    pub(super) fn entry(&mut self, node: &str) -> Option<&mut T> {
        let mut hasher = DefaultHasher::new();
        node.hash(&mut hasher);
        let key = (hasher.finish(), node.to_owned());
        self.0.entry(key.clone()).or_default();
        if self.0.len() > MOST {
            self.0.pop_last();
        }
        self.0.get_mut(&key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.0.iter().map(|((_, node), kept)| (node.as_str(), kept))
    }
}
