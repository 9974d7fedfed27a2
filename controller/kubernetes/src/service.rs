//! What ombre keeps of a Service, for the Envoys that get their clusters from ombre.

use std::net::{IpAddr, SocketAddr};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::settings::Balance;

/// The `spec` of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Service {
    #[serde(rename = "clusterIP")]
    cluster_ip: String,
    ports: Vec<Port>,
    ip_families: Vec<String>,
    session_affinity: String,
    internal_traffic_policy: String,
    traffic_distribution: String,
    /// Whether an annotation asks for topology-aware routing.
    #[serde(skip)]
    pub(crate) has_topology_mode: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    name: String,
    port: u16,
    protocol: String,
    target_port: Value,
    app_protocol: String,
}

/// Why a Service cannot serve a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unusable {
    #[error("does not exist: create it in this namespace")]
    Missing,
    #[error("is of type ExternalName, which could lead to any address: use one with a selector")]
    ExternalName,
    #[error("has no port {0}: name one of its `ports`")]
    NoPort(u16),
    #[error(
        "is headless, and its `targetPort` is a name, which needs `balance: pods`: write the number there"
    )]
    NamedTarget,
}

impl Service {
    /// The fields of a policy's cluster that lead to a port. `host` is the Service's DNS name.
    pub(crate) fn cluster(
        &self,
        host: &str,
        number: u16,
        balance: Balance,
    ) -> Result<Value, Unusable> {
        if self.cluster_ip.is_empty() {
            return Err(Unusable::ExternalName);
        }
        let port = self.tcp_port(number).ok_or(Unusable::NoPort(number))?;
        let http2 = matches!(&*port.app_protocol, "kubernetes.io/h2c" | "http2" | "grpc");
        if let Ok(ip) = self.cluster_ip.parse::<IpAddr>() {
            let address = SocketAddr::new(ip, number);
            return Ok(json!({ "endpoints": [address.to_string()], "http2": http2 }));
        }
        let dns = match (port.target_port.as_u64(), balance) {
            (Some(target), _) => format!("{host}:{target}"),
            // Only the EndpointSlices have the number, and any other port could belong to something else.
            (None, Balance::Pods) => format!("{host}.invalid:{number}"),
            (None, Balance::Services) => return Err(Unusable::NamedTarget),
        };
        Ok(json!({ "dns": dns, "http2": http2 }))
    }

    fn tcp_port(&self, number: u16) -> Option<&Port> {
        let mut ports = self.ports.iter();
        ports.find(|it| it.port == number && matches!(&*it.protocol, "" | "TCP"))
    }

    fn is_headless(&self) -> bool {
        self.cluster_ip == "None"
    }

    /// The name of a port in the EndpointSlices. `None` if its requests do not go to pods directly.
    pub(crate) fn pod_port(&self, number: u16) -> Option<&str> {
        let needs_kube_proxy = self.session_affinity == "ClientIP"
            || self.internal_traffic_policy == "Local"
            || !self.traffic_distribution.is_empty()
            || self.has_topology_mode;
        let is_direct = self.is_headless() || !self.cluster_ip.is_empty() && !needs_kube_proxy;
        let port = self.tcp_port(number)?;
        is_direct.then_some(&port.name)
    }

    /// Whether an address is of the primary family. A dual-stack Service lists each pod twice.
    pub(crate) fn has_family_of(&self, ip: IpAddr) -> bool {
        ip.is_ipv6() == self.ip_families.first().is_some_and(|it| it == "IPv6")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_leads_to_the_cluster_ip_or_to_the_pods() {
        let ports = json!([
            { "port": 80, "targetPort": 8080 },
            { "port": 81, "targetPort": "rpc", "appProtocol": "kubernetes.io/h2c" },
        ]);
        for (ip, port, expected) in [
            (
                "10.0.0.1",
                80,
                Ok(json!({ "endpoints": ["10.0.0.1:80"], "http2": false })),
            ),
            (
                "fd00::1",
                81,
                Ok(json!({ "endpoints": ["[fd00::1]:81"], "http2": true })),
            ),
            (
                "None",
                80,
                Ok(json!({ "dns": "a.b.svc:8080", "http2": false })),
            ),
            (
                "None",
                81,
                Ok(json!({ "dns": "a.b.svc.invalid:81", "http2": true })),
            ),
            ("10.0.0.1", 8080, Err(Unusable::NoPort(8080))),
            ("", 80, Err(Unusable::ExternalName)),
        ] {
            let service = Service::deserialize(json!({ "clusterIP": ip, "ports": ports }));
            assert_eq!(
                service.unwrap().cluster("a.b.svc", port, Balance::Pods),
                expected,
                "{ip}:{port}"
            );
        }
        let headless = Service::deserialize(json!({ "clusterIP": "None", "ports": ports }));
        let refused = headless.unwrap().cluster("a.b.svc", 81, Balance::Services);
        assert_eq!(refused, Err(Unusable::NamedTarget));
    }
}
