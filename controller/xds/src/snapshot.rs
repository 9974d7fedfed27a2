//! The resources of an Envoy. Each version is a hash of the content, so that two controllers, or one before
//! and after a restart, use the same versions.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use envoy_types::pb::google::protobuf::Any;
use ombre_plan::document::Revision;
use xxhash_rust::xxh64::xxh64;

use crate::proto;

/// A resource type, in the order in which Envoy has to receive them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Type {
    /// CDS.
    Cluster,
    /// EDS. The name is that of the cluster.
    Endpoint,
    /// ECDS.
    Extension,
    /// LDS.
    Listener,
    /// RDS.
    Route,
}

/// The hash of a resource's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(u64);

/// One encoded resource.
#[derive(Debug, Eq)]
pub struct Resource {
    name: String,
    version: Version,
    body: Vec<u8>,
    revisions: Revisions,
}

/// The resources of one type, by name.
pub type Resources = BTreeMap<String, Arc<Resource>>;

/// All resources of one group of Envoys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    resources: BTreeMap<Type, Resources>,
    revisions: Revisions,
}

/// The policy and the decisions of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    /// The policy's revision.
    pub policy: Revision,
    /// The decisions' revision.
    pub decisions: Revision,
}

impl Type {
    /// All types, in order.
    pub const ALL: [Self; 5] = [
        Self::Cluster,
        Self::Endpoint,
        Self::Extension,
        Self::Listener,
        Self::Route,
    ];

    /// The type URL.
    pub const fn url(self) -> &'static str {
        match self {
            Self::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Self::Endpoint => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Extension => "type.googleapis.com/envoy.config.core.v3.TypedExtensionConfig",
            Self::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Self::Route => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
        }
    }

    /// The type with this URL.
    pub fn from_url(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.url() == url)
    }

    /// The short name in logs, metrics and the API.
    pub const fn short(self) -> &'static str {
        match self {
            Self::Cluster => "cds",
            Self::Endpoint => "eds",
            Self::Extension => "ecds",
            Self::Listener => "lds",
            Self::Route => "rds",
        }
    }

    /// Whether a state-of-the-world response contains all resources, so that absent ones are deleted. Only
    /// these types support wildcard subscriptions.
    pub const fn is_whole(self) -> bool {
        matches!(self, Self::Cluster | Self::Listener)
    }
}

impl Version {
    /// The hash of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        Self(xxh64(bytes, 0))
    }

    /// The hash of a set of resources.
    pub fn of_all<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> Self {
        let mut text = Vec::new();
        for resource in resources {
            text.extend_from_slice(resource.name.as_bytes());
            text.push(0);
            text.extend_from_slice(&resource.version.0.to_le_bytes());
        }
        Self::of(&text)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Version {
    type Err = std::num::ParseIntError;

    /// The version that a client reports. Any hexadecimal number is valid, and an unknown one equals no
    /// other.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

impl Resource {
    /// A resource of an encoded message.
    pub fn new(name: impl Into<String>, body: Vec<u8>) -> Self {
        Self {
            name: name.into(),
            version: Version::of(&body),
            body,
            revisions: Revisions::default(),
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The hash of its body.
    pub const fn version(&self) -> Version {
        self.version
    }

    /// The encoded message: the value of the `Any` that carries it.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The message as an `Any` of this type.
    pub(crate) fn to_any(&self, kind: Type) -> Any {
        proto!(Any {
            type_url: kind.url().to_owned(),
            value: self.body.clone(),
        })
    }

    /// The policy and the decisions of the snapshot that it was added to.
    pub const fn revisions(&self) -> Revisions {
        self.revisions
    }
}

/// Whether an Envoy could see no difference: the same content may come from several policies.
impl PartialEq for Resource {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.body) == (&other.name, &other.body)
    }
}

impl Snapshot {
    /// An empty snapshot.
    pub fn new(revisions: Revisions) -> Self {
        Self {
            revisions,
            ..Self::default()
        }
    }

    /// Adds a resource. Replaces one with the same type and name.
    pub fn insert(&mut self, kind: Type, mut resource: Resource) {
        resource.revisions = self.revisions;
        let resources = self.resources.entry(kind).or_default();
        resources.insert(resource.name.clone(), Arc::new(resource));
    }

    /// The resources of a type.
    pub fn of(&self, kind: Type) -> &Resources {
        static NONE: Resources = Resources::new();
        self.resources.get(&kind).unwrap_or(&NONE)
    }

    /// The policy and the decisions that it was made from.
    pub const fn revisions(&self) -> Revisions {
        self.revisions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_found_by_url() {
        for kind in Type::ALL {
            assert_eq!(Type::from_url(kind.url()), Some(kind));
        }
        assert_eq!(Type::from_url("type.googleapis.com/none"), None);
    }

    #[test]
    fn version_depends_only_on_content() {
        let one = Resource::new("a", b"one".to_vec());
        let same = Resource::new("b", b"one".to_vec());
        let other = Resource::new("a", b"two".to_vec());
        assert_eq!(one.version(), same.version());
        assert_ne!(one.version(), other.version());
        assert_eq!(one.version().to_string().parse(), Ok(one.version()));
        assert_ne!(Version::of_all([&one]), Version::of_all([&same]));
        assert_ne!(Version::of_all([&one]), Version::of_all([&one, &same]));
    }
}
