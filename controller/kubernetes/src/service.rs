//! What ombre keeps of a Service, for the Envoys that get their clusters from ombre.

use std::net::{IpAddr, SocketAddr};

use serde::Deserialize;
use serde_json::{Value, json};

use crate::json::Labels;
use crate::selector::Selector;

/// The `spec` of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Service {
    #[serde(rename = "clusterIP")]
    cluster_ip: String,
    ports: Vec<Port>,
    selector: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    port: u16,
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
    #[error("is headless, and its `targetPort` is a name: write the number there")]
    NamedTarget,
}

impl Service {
    pub(crate) fn selects(&self, pod: &Labels) -> bool {
        let selector = Selector::of_labels(&self.selector);
        selector.pairs().next().is_some() && selector.matches(pod)
    }

    /// The fields of a policy's cluster that lead to a port. `host` is the Service's DNS name.
    pub(crate) fn cluster(&self, host: &str, number: u16) -> Result<Value, Unusable> {
        if self.cluster_ip.is_empty() {
            return Err(Unusable::ExternalName);
        }
        let port = self.ports.iter().find(|it| it.port == number);
        let port = port.ok_or(Unusable::NoPort(number))?;
        let http2 = matches!(&*port.app_protocol, "kubernetes.io/h2c" | "http2" | "grpc");
        if let Ok(ip) = self.cluster_ip.parse::<IpAddr>() {
            let address = SocketAddr::new(ip, number);
            return Ok(json!({ "endpoints": [address.to_string()], "http2": http2 }));
        }
        let target = port.target_port.as_u64().ok_or(Unusable::NamedTarget)?;
        Ok(json!({ "dns": format!("{host}:{target}"), "http2": http2 }))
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
            ("None", 81, Err(Unusable::NamedTarget)),
            ("10.0.0.1", 8080, Err(Unusable::NoPort(8080))),
            ("", 80, Err(Unusable::ExternalName)),
        ] {
            let service = Service::deserialize(json!({ "clusterIP": ip, "ports": ports }));
            assert_eq!(
                service.unwrap().cluster("a.b.svc", port),
                expected,
                "{ip}:{port}"
            );
        }
    }
}
