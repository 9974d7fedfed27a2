//! A Service with an upstream behind it. The cluster's ClusterIPs are loopback addresses, so it needs no proxy.

use anyhow::Result;
use serde_json::json;

use super::api::{Api, text};
use crate::ports::Port;
use crate::upstream::Upstream;

/// Creates a namespace and a Service, and starts an upstream of the Service's name at its address.
///
/// # Errors
/// When the API server refuses.
pub async fn serve(api: &Api, namespace: &str, name: &str) -> Result<Upstream> {
    api.namespace(namespace).await?;
    let port = Port::free()?;
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": name, "namespace": namespace },
        "spec": { "selector": { "track": name }, "ports": [{ "port": port.number() }] },
    });
    let ip = text(&api.apply(&service).await?, "/spec/clusterIP")?.parse()?;
    Upstream::start(name, std::net::SocketAddr::new(ip, port.number())).await
}
