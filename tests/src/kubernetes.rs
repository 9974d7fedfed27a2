//! A real Kubernetes control plane on the loopback, and the Helm chart installed in it. There is no node: the chart's
//! pods run as local processes, and a test says when other pods are ready.

mod api;
mod chart;
mod cluster;
mod controller_pod;
mod envoy_gateway;
mod istio;
mod mesh;
mod pod;
mod relay;
mod rollout;
mod servers;
mod service;
mod tools;
mod volumes;

pub use api::{Api, Kind};
pub use chart::{Installation, NAMESPACE, RELEASE, chart};
pub use cluster::{Cluster, Options};
pub use controller_pod::ControllerPod;
pub use envoy_gateway::EnvoyGateway;
pub use istio::{Istio, IstioProxy};
pub use mesh::{MeshCluster, Workload};
pub use pod::{Pod, Probe};
pub use rollout::{finish_rollout, mark_pods_ready};
pub use service::serve;
pub use tools::{Tools, run};
