//! Which clusters were sent under which version. An Envoy that reconnects on a state-of-the-world stream
//! names only the version of what it has, and deletes what the first response leaves out. The clusters that
//! its routes refer to must therefore be known, also after a restart of the controller.

use std::collections::VecDeque;
use std::sync::Arc;

use envoy_types::pb::envoy::service::discovery::v3 as pb;
use parking_lot::Mutex;
use prost::Message;
use tracing::warn;

use crate::proto;
use crate::snapshot::{Resource, Resources, Type, Version};

/// A change of clusters needs two. An Envoy that missed more than this loses requests for a moment.
const MOST: usize = 32;

/// The last states of the clusters that were sent, by version.
#[derive(Default)]
pub struct Archive {
    states: Mutex<VecDeque<State>>,
    save: Option<Box<Save>>,
}

/// Stores the encoded archive. May block.
type Save = dyn Fn(&[u8]) + Send + Sync;

#[derive(Clone, Debug)]
struct State {
    version: Version,
    clusters: Vec<Arc<Resource>>,
}

impl Archive {
    /// An archive that outlives the process: it begins with `stored` and calls `save` after each change. What
    /// cannot be read is dropped.
    pub fn new(stored: &[u8], save: impl Fn(&[u8]) + Send + Sync + 'static) -> Self {
        let states = decode(stored).unwrap_or_else(|error| {
            warn!(%error, "the clusters that Envoys have are unknown: an Envoy that reconnects may lose requests for a moment");
            VecDeque::new()
        });
        Self {
            states: Mutex::new(states),
            save: Some(Box::new(save)),
        }
    }

    /// The clusters of this version.
    pub fn find(&self, version: Version) -> Option<Resources> {
        let states = self.states.lock();
        let state = states.iter().find(|state| state.version == version)?;
        let clusters = state.clusters.iter().cloned();
        Some(clusters.map(|one| (one.name().to_owned(), one)).collect())
    }

    /// Whether this version is stored. It becomes the last to be removed.
    pub(crate) fn has(&self, version: Version) -> bool {
        let mut states = self.states.lock();
        let at = states.iter().position(|state| state.version == version);
        let found = at.and_then(|at| states.remove(at));
        let has = found.is_some();
        states.extend(found);
        has
    }

    /// Adds what is about to be sent. Blocks until it is saved.
    pub(crate) fn keep(&self, version: Version, clusters: Vec<Arc<Resource>>) {
        let mut states = self.states.lock();
        states.retain(|state| state.version != version);
        states.push_back(State { version, clusters });
        while states.len() > MOST {
            states.pop_front();
        }
        // Under the lock, so that an older state never replaces a newer one.
        if let Some(save) = &self.save {
            save(&encode(&states));
        }
    }
}

/// Length-delimited messages of the protocol.
fn encode(states: &VecDeque<State>) -> Vec<u8> {
    let messages = states.iter().map(|state| {
        let resources = state.clusters.iter().map(|one| {
            proto!(pb::Resource {
                name: one.name().to_owned(),
                resource: Some(one.to_any(Type::Cluster)),
            })
        });
        let message = proto!(pb::DeltaDiscoveryResponse {
            system_version_info: state.version.to_string(),
            resources: resources.collect(),
        });
        message.encode_length_delimited_to_vec()
    });
    messages.flatten().collect()
}

fn decode(mut bytes: &[u8]) -> Result<VecDeque<State>, prost::DecodeError> {
    let mut states = VecDeque::new();
    while !bytes.is_empty() {
        let message = pb::DeltaDiscoveryResponse::decode_length_delimited(&mut bytes)?;
        let clusters = message.resources.into_iter().map(|one| {
            let body = one.resource.unwrap_or_default().value;
            Arc::new(Resource::new(one.name, body))
        });
        let clusters: Vec<Arc<Resource>> = clusters.collect();
        // Damaged clusters have another hash than their version.
        let version = Version::of_all(clusters.iter().map(AsRef::as_ref));
        if message.system_version_info == version.to_string() {
            states.push_back(State { version, clusters });
        }
    }
    Ok(states)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn state(names: &[&str]) -> (Version, Vec<Arc<Resource>>) {
        let resources = names
            .iter()
            .map(|name| Resource::new(*name, name.as_bytes().to_vec()));
        let resources: Vec<Arc<Resource>> = resources.map(Arc::new).collect();
        (
            Version::of_all(resources.iter().map(AsRef::as_ref)),
            resources,
        )
    }

    #[test]
    fn what_was_sent_is_found_by_its_version_also_after_a_restart() {
        let saved = Arc::new(Mutex::new(Vec::new()));
        let stored = Arc::clone(&saved);
        let archive = Archive::new(&[], move |bytes| *stored.lock() = bytes.to_vec());
        let (one, clusters) = state(&["a", "b"]);
        let (other, _) = state(&["a"]);
        archive.keep(one, clusters);
        let restarted = Archive::new(&saved.lock(), |_| {});
        for archive in [archive, restarted] {
            let found = archive.find(one).unwrap();
            assert_eq!(found.keys().collect::<Vec<_>>(), ["a", "b"]);
            assert_eq!(found["b"].body(), b"b");
            assert!(archive.find(other).is_none());
        }
        assert!(Archive::new(b"\x05ab", |_| {}).find(one).is_none());
    }

    #[test]
    fn least_recently_used_version_is_removed() {
        let archive = Archive::default();
        let (first, clusters) = state(&["first"]);
        let (second, others) = state(&["second"]);
        archive.keep(first, clusters);
        archive.keep(second, others);
        assert!(archive.has(first));
        for number in 0..MOST - 1 {
            let (version, clusters) = state(&[&number.to_string()]);
            archive.keep(version, clusters);
        }
        assert!(archive.find(second).is_none());
        assert!(archive.find(first).is_some());
    }

    proptest! {
        #[test]
        fn any_file_is_read_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&bytes);
        }
    }
}
