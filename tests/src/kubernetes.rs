//! A real Kubernetes control plane on the loopback, and the Helm chart installed in it. The chart's pods run as local
//! processes. A [`Kubelet`] runs other pods, or a test says when they are ready.

mod admission;
mod api;
mod chart;
mod cluster;
mod controller_pod;
mod envoy_gateway;
mod istio;
mod kubelet;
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
pub use kubelet::Kubelet;
pub use mesh::{MeshCluster, Workload};
pub use pod::{Pod, Probe};
pub use rollout::{finish_rollout, mark_pods_ready};
pub use service::serve;
pub use tools::{Tools, run};
