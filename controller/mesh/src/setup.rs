//! What is known of a cluster: its mesh, its objects and its Releases.

use std::collections::BTreeMap;

use ombre_kubernetes::binding::Binding;
use ombre_kubernetes::names::{ANY_PORT, ServiceRef};
use serde_json::Value;

use crate::args::Mesh;
use crate::catalog::{Catalog, SERVICE};
use crate::manifest::{items, text};

/// The name of ombre's own objects, of its Service, and of its entry in a list of plugins.
pub(crate) const NAME: &str = "ombre";
pub(crate) const DELIVERY_PORT: u16 = 8601;
pub(crate) const TOKEN_VARIABLE: &str = "OMBRE_ENVOY_TOKEN";
/// The Secret of the Helm chart.
pub(crate) const TOKEN_SECRET: &str = "ombre-envoy";

/// The protocols, as Istio reads them from a port, on which it has no HTTP routes.
const NOT_HTTP: [&str; 8] = [
    "tcp", "tls", "https", "udp", "sctp", "mongo", "mysql", "redis",
];

pub(crate) struct Setup<'a> {
    pub(crate) mesh: Mesh,
    pub(crate) domain: &'a str,
    pub(crate) catalog: &'a Catalog<'a>,
    pub(crate) releases: Vec<Binding>,
    /// The ports that the operator has named for Services that the catalog lacks.
    pub(crate) ports: BTreeMap<&'a str, u16>,
}

/// The port of a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Fixed(u16),
    /// Istio takes the one of these on which a sidecar has received the request.
    OfRequest(Vec<u16>),
    /// Istio takes it from a Service that the catalog lacks.
    Unknown,
}

impl Setup<'_> {
    /// The name of a Service's cluster in policies.
    pub(crate) fn cluster(&self, namespace: &str, service: &ServiceRef) -> String {
        self.mesh.proxy().cluster(service, namespace, self.domain)
    }

    pub(crate) fn releases_in(&self, namespace: &str) -> impl Iterator<Item = &Binding> + Clone {
        self.releases
            .iter()
            .filter(move |release| release.key.namespace == namespace)
    }

    /// The port that Istio infers for a destination without one. `None` if the Service has no HTTP port.
    pub(crate) fn inferred_port(&self, namespace: &str, name: &str) -> Option<Port> {
        let Some(service) = self.catalog.find(SERVICE, namespace, name) else {
            // A Release's port proves nothing: the Service may have others, whose requests a patch would redirect.
            return Some(
                self.ports
                    .get(name)
                    .copied()
                    .map_or(Port::Unknown, Port::Fixed),
            );
        };
        match items(service, "/spec/ports") {
            [only] => number(only).map(Port::Fixed),
            _ => Some(http_ports(service))
                .filter(|ports| !ports.is_empty())
                .map(Port::OfRequest),
        }
    }
}

impl Port {
    pub(crate) fn numbers(&self) -> &[u16] {
        match self {
            Self::Fixed(number) => std::slice::from_ref(number),
            Self::OfRequest(numbers) => numbers,
            Self::Unknown => &[ANY_PORT],
        }
    }
}

/// The Services of a Release's versions, and then those that it is bound to.
pub(crate) fn services_of(release: &Binding) -> impl Iterator<Item = &ServiceRef> {
    release
        .versions
        .iter()
        .map(|(_, service)| service)
        .chain(&release.bound)
}

pub(crate) fn is_external(service: &Value) -> bool {
    text(service, "/spec/type") == Some("ExternalName")
}

pub(crate) fn http_ports(service: &Value) -> Vec<u16> {
    let is_http = |port: &&Value| {
        let named = text(port, "/appProtocol").or_else(|| text(port, "/name")?.split('-').next());
        let mut protocols = named
            .into_iter()
            .chain(text(port, "/protocol").filter(|protocol| *protocol != "TCP"));
        !protocols.any(|protocol| NOT_HTTP.contains(&protocol.to_ascii_lowercase().as_str()))
    };
    items(service, "/spec/ports")
        .iter()
        .filter(is_http)
        .filter_map(number)
        .collect()
}

fn number(port: &Value) -> Option<u16> {
    port.get("port")?.as_u64()?.try_into().ok()
}
