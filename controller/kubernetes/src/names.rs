//! The names that a `Release` and its Services have in a policy. Each contains the namespace, so no namespace can choose
//! a name of another.

use std::fmt;
use std::num::NonZeroU16;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The API group of `Release`.
pub const GROUP: &str = "ombre.dev";
/// Its `apiVersion`.
pub const API_VERSION: &str = "ombre.dev/v1";
/// The default DNS domain of a cluster.
pub const CLUSTER_DOMAIN: &str = "cluster.local";
/// The `port` of a [`ServiceRef`] that has none: the version serves each rule on that rule's port.
pub const ANY_PORT: u16 = 0;
/// The name of the document that all Releases share, and the prefix of their own.
pub const DOCUMENTS: &str = "kubernetes:";

/// What the names of a candidate's Deployment and Service add to that of the user's Deployment.
pub(crate) const CANDIDATE_SUFFIX: &str = "-ombre";

/// Identifies an object among those of its kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

/// What configures the Envoys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proxy {
    /// ombre, over xDS.
    Gateway,
    /// Istio.
    Istio,
    /// Envoy Gateway.
    EnvoyGateway,
}

/// The Service that serves the version, in the namespace of the Release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServiceRef {
    /// Its name.
    pub name: String,
    /// One of its ports. With Istio, a bound Release may omit it.
    #[serde(default, skip_serializing_if = "is_any_port")]
    #[schemars(with = "NonZeroU16")]
    pub port: u16,
    /// With Istio: a subset of its DestinationRule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subset: Option<String>,
}

const fn is_any_port(port: &u16) -> bool {
    *port == ANY_PORT
}

/// The name of a Release's service. A namespace has no dot.
pub fn service_name(namespace: &str, name: &str) -> String {
    format!("{namespace}.{name}")
}

/// The name of the Deployment and the Service that ombre runs beside a Deployment.
pub(crate) fn candidate_name(deployment: &str) -> String {
    format!("{deployment}{CANDIDATE_SUFFIX}")
}

/// Whether this is a DNS label, as the names of namespaces, Services and subsets are.
pub fn is_label(name: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=63).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Key {
    /// The object with this name.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// The Release that a policy document stands for.
    pub fn of_document(document: &str) -> Option<Self> {
        let (namespace, name) = document.strip_prefix(DOCUMENTS)?.split_once('/')?;
        Some(Self::new(namespace, name))
    }

    /// Another object in the same namespace.
    pub(crate) fn sibling(&self, name: &str) -> Self {
        Self::new(&self.namespace, name)
    }

    /// The name of a Release's policy document.
    pub fn document(&self) -> String {
        format!("{DOCUMENTS}{self}")
    }

    /// The name of a Release's service.
    pub fn service(&self) -> String {
        service_name(&self.namespace, &self.name)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl Proxy {
    /// The cluster of a version that this Service serves.
    pub fn cluster(self, service: &ServiceRef, namespace: &str, cluster_domain: &str) -> String {
        let ServiceRef { name, port, subset } = service;
        match self {
            Self::Istio => {
                let subset = subset.as_deref().unwrap_or_default();
                format!("outbound|{port}|{subset}|{name}.{namespace}.svc.{cluster_domain}")
            }
            Self::Gateway | Self::EnvoyGateway => format!("{name}.{namespace}.svc:{port}"),
        }
    }
}
