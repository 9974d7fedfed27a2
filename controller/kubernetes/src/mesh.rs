//! The objects of a mesh, as far as they are known. ombre only reads them.

use std::collections::BTreeMap;

use serde_json::Value;
use tokio::sync::watch::Sender;

use crate::endpoints::Directory;
use crate::objects::{Listing, Objects};
use crate::settings::Settings;

/// A kind of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    /// Its API group. That of Services and pods is empty.
    pub group: &'static str,
    /// The version in which it is watched and written. Files may have any.
    pub version: &'static str,
    /// Its `kind`.
    pub name: &'static str,
}

/// The objects of the watched kinds, as JSON. Each has only the fields that routing depends on.
pub type MeshObjects = BTreeMap<Kind, Listing<Value>>;

/// The consumers of the mirror, which watches each kind once for all of them.
#[derive(Default)]
pub struct Subscribers {
    /// Notified only of changes that may change a policy document.
    pub documents: Option<Sender<Objects>>,
    /// Gets these kinds of a mesh.
    pub routing: Option<(Vec<Kind>, Sender<MeshObjects>)>,
    /// Gets what the workloads of the managed namespaces depend on.
    pub workloads: Option<(Settings, Sender<MeshObjects>)>,
    /// Gets the pods behind all Services.
    pub directory: Option<Sender<Directory>>,
}

impl Kind {
    /// The kind `name` of `group/version`.
    pub const fn new(group: &'static str, version: &'static str, name: &'static str) -> Self {
        Self {
            group,
            version,
            name,
        }
    }

    /// Its `apiVersion`.
    pub fn api_version(self) -> String {
        match self.group {
            "" => self.version.to_owned(),
            group => format!("{group}/{}", self.version),
        }
    }
}
